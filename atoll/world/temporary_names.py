"""Stands in for unnamed files on file systems without O_TMPFILE, such as FUSE and older overlayfs.

A new file has a hidden name until it is renamed. Its creator holds a lock on it, which the kernel
releases if the process dies. So anybody may delete such a file if it is not locked, and no clock is
needed. Older releases do not hide these names, but none of them is a valid name for their data.

Functions block, and raise OSError.
"""

from __future__ import annotations

import errno
import os
import random
import re
from contextlib import ExitStack, suppress
from functools import lru_cache, partial
from hashlib import blake2b
from pathlib import Path
from typing import Final

from atoll.world.file_lock import is_at, lock_path, try_lock
from atoll.world.ownership import open_shared

_PREFIX: Final = ".unfinished-"
_OURS: Final = re.compile(rf"{re.escape(_PREFIX)}[0-9a-f]{{32}}")
_DELETED: Final = re.compile(r"\.(fuse_hidden|nfs)[0-9a-f]{16,}")
"""The names under which FUSE and NFS keep a deleted file until it is closed."""
_ATTEMPTS_MAX: Final = 16
_LOCK_WAIT_MS: Final = 60_000


def create_hidden(folder: Path, flags: int) -> tuple[int, Path]:
    """Create a file that stays as long as it is open; return its descriptor and its path."""
    _clean_once(folder)
    for _ in range(_ATTEMPTS_MAX):
        path = folder / f"{_PREFIX}{random.SystemRandom().randbytes(16).hex()}"
        with ExitStack() as undo:
            fd = os.open(path, flags | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
            undo.callback(delete_hidden, path)
            undo.callback(os.close, fd)
            if try_lock(fd) and is_at(fd, path):  # otherwise a listing took it for abandoned
                undo.pop_all()
                return fd, path
    raise OSError(errno.ESTALE, "new files cannot be locked, or change their inode")


def publish(hidden: Path, path: Path) -> None:
    """Rename a hidden file; raises FileExistsError instead of replacing another one.

    These file systems often lack RENAME_NOREPLACE and hard links, or cache each link separately.
    So processes that want the same name take turns, by a lock file.
    """
    turn = path.with_name(_PREFIX + blake2b(os.fsencode(path.name), digest_size=16).hexdigest())
    opener = partial(open_shared, turn, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o600)
    with lock_path(turn, opener, _LOCK_WAIT_MS):
        try:
            os.lstat(path)
        except FileNotFoundError:
            hidden.rename(path)
        else:
            raise FileExistsError(errno.EEXIST, os.strerror(errno.EEXIST), str(path))
        finally:
            delete_hidden(turn)


def delete_hidden(path: Path) -> None:
    """Delete a hidden file. If that fails, a later listing of its folder does it."""
    with suppress(OSError):
        path.unlink()


def list_folder(folder: Path) -> list[str]:
    """Return the names in a folder, except for hidden files; delete those that are abandoned."""
    names = []
    for name in os.listdir(folder):  # noqa: PTH208 - paths would be slow
        if name[0] != ".":
            names.append(name)
        elif _OURS.fullmatch(name):
            _delete_if_abandoned(folder / name)
        elif not _DELETED.fullmatch(name):
            names.append(name)
    return names


@lru_cache(maxsize=4096)
def _clean_once(folder: Path) -> None:
    """Delete what an earlier process has left: some folders are never listed otherwise."""
    list_folder(folder)


def _delete_if_abandoned(path: Path) -> None:
    with suppress(OSError):  # it is gone already, or this process may only read
        fd = os.open(path, os.O_WRONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC)
        try:
            if try_lock(fd) and is_at(fd, path):
                path.unlink()
        finally:
            os.close(fd)
