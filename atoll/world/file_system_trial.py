"""Finds out what a file system lacks, by trying each feature on a file of one page.

Only an error that means "not supported" counts. After any other, such as that of a full or failing
disk, the feature is assumed to be there, and its real use reports the error.
"""

from __future__ import annotations

import errno
import fcntl
import mmap
import os
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Final

from atoll.linux import exchange_paths
from atoll.world.file_lock import FLOCK, try_lock
from atoll.world.interface import FileFeature
from atoll.world.temporary_names import create_hidden, delete_hidden

_PAGE: Final = b"o" * 4096
_UNSUPPORTED: Final = frozenset(
    (
        *(errno.EOPNOTSUPP, errno.ENOSYS, errno.EINVAL, errno.EISDIR, errno.ENODEV, errno.EPERM),
        *(errno.ENOLCK, errno.EBADF, errno.EXDEV, errno.ESPIPE, errno.ESTALE),
    )
)


class _NoSampleError(OSError):
    """A trial could not create its file, which says nothing about its own feature."""


def missing_features(folder: Path) -> dict[FileFeature, str]:
    """Return what the file system of an existing folder lacks, each with the evidence. Blocks."""
    try:
        with _opened(folder) as fd:
            try_lock(fd)
    except OSError as error:
        if error.errno in _UNSUPPORTED:  # every trial would fail to lock its file
            return {FileFeature.LOCKS: str(error.strerror)}
    missing = {}
    for feature, trial in _TRIALS.items():
        try:
            trial(folder)
        except OSError as error:
            if error.errno in _UNSUPPORTED:
                cause = FileFeature.NEW_FILES if isinstance(error, _NoSampleError) else feature
                missing[cause] = str(error.strerror)
    return missing


def _require(condition: bool, evidence: str) -> None:
    if not condition:
        raise OSError(errno.EOPNOTSUPP, evidence)


@contextmanager
def _sample(folder: Path, content: bytes = _PAGE) -> Iterator[tuple[int, Path]]:
    with ExitStack() as stack:
        try:
            fd, path = create_hidden(folder, os.O_RDWR)
        except OSError as error:
            raise _NoSampleError(error.errno, error.strerror) from error
        stack.callback(delete_hidden, path)
        stack.callback(os.close, fd)
        if os.write(fd, content) < len(content):
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        yield fd, path


@contextmanager
def _opened(path: Path, flags: int = os.O_RDONLY) -> Iterator[int]:
    fd = os.open(path, flags | os.O_CLOEXEC, 0o600)
    try:
        yield fd
    finally:
        os.close(fd)


def _try_locks(folder: Path) -> None:
    with _sample(folder) as (_, path), _opened(path) as reader:
        _require(not try_lock(reader), "a lock does not exclude others")


def _try_range_locks(folder: Path) -> None:
    with _sample(folder) as (fd, path), _opened(path) as reader:
        fcntl.lockf(fd, fcntl.LOCK_EX | fcntl.LOCK_NB, 1)  # as LMDB does
        fcntl.fcntl(reader, fcntl.F_OFD_SETLK, FLOCK.pack(fcntl.F_RDLCK, os.SEEK_SET, 1, 1, 0))
        answer = fcntl.fcntl(fd, fcntl.F_OFD_GETLK, FLOCK.pack(fcntl.F_WRLCK, os.SEEK_SET, 1, 1, 0))
        _require(FLOCK.unpack(answer)[0] != fcntl.F_UNLCK, "others do not see a lock")


def _try_overwriting(folder: Path) -> None:
    with _sample(folder) as (fd, path), _opened(path, os.O_RDWR) as writer:
        os.pwrite(writer, b"n", 1)
        _require(os.pread(fd, 3, 0) == b"ono", "a read does not see an earlier write")
        os.ftruncate(writer, 1)


def _try_reserving(folder: Path) -> None:
    with _sample(folder, b"") as (fd, _):
        os.posix_fallocate(fd, 0, len(_PAGE))


def _try_syncing_files(folder: Path) -> None:
    with _sample(folder) as (fd, _):
        os.fdatasync(fd)


def _try_syncing_folders(folder: Path) -> None:
    with _opened(folder) as fd:
        os.fsync(fd)


def _try_renaming(folder: Path) -> None:
    with _sample(folder) as (_, source), _sample(folder, b"") as (_, target):
        source.rename(target)


def _try_reading_deleted(folder: Path) -> None:
    with _sample(folder) as (_, path), _opened(path) as reader:
        path.unlink()
        try:
            os.fstat(reader)
            _require(os.pread(reader, len(_PAGE), 0) == _PAGE, "their content is gone")
        except FileNotFoundError as error:
            raise OSError(errno.ESTALE, error.strerror) from error


def _try_mapping(folder: Path) -> None:
    # The map is only read: on a full disk, a write to it could raise SIGBUS.
    with (
        _sample(folder) as (fd, path),
        _opened(path, os.O_RDWR) as other,
        mmap.mmap(other, len(_PAGE)) as mapping,
    ):
        before = mapping[:1]
        os.pwrite(fd, b"n", 0)
        _require(before + mapping[:1] == b"on", "a map does not show a later write")


def _try_measuring(folder: Path) -> None:
    _require(os.statvfs(folder).f_blocks > 0, "it reports a size of 0")


def _try_unnamed(folder: Path) -> None:
    with _opened(folder, os.O_TMPFILE | os.O_WRONLY):
        pass


def _try_linking(folder: Path) -> None:
    with _sample(folder, b"") as (_, path), ExitStack() as stack:
        try:
            fd = stack.enter_context(_opened(folder, os.O_TMPFILE | os.O_WRONLY))
        except OSError:
            return  # hidden names need no links
        path.unlink()
        os.link(f"/proc/self/fd/{fd}", path, src_dir_fd=fd)


def _try_exchanging(folder: Path) -> None:
    with _sample(folder, b"") as (_, first), _sample(folder, b"") as (_, second):
        exchange_paths(first, second)


_TRIALS: Final[Mapping[FileFeature, Callable[[Path], None]]] = {
    FileFeature.LOCKS: _try_locks,
    FileFeature.RANGE_LOCKS: _try_range_locks,
    FileFeature.OVERWRITING: _try_overwriting,
    FileFeature.RESERVING: _try_reserving,
    FileFeature.FILE_SYNC: _try_syncing_files,
    FileFeature.FOLDER_SYNC: _try_syncing_folders,
    FileFeature.RENAMING: _try_renaming,
    FileFeature.DELETED_FILES: _try_reading_deleted,
    FileFeature.SHARED_MAPS: _try_mapping,
    FileFeature.SIZE: _try_measuring,
    FileFeature.UNNAMED_FILES: _try_unnamed,
    FileFeature.LINKING: _try_linking,
    FileFeature.EXCHANGING: _try_exchanging,
}
