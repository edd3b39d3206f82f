"""The real world: Linux files, the system's clock and randomness, Unix and TCP sockets."""

from __future__ import annotations

import ctypes
import errno
import fcntl
import os
import random
import resource
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path

from typing_extensions import Buffer

from atoll.linux import read_cached
from atoll.world.early_sync import EarlySync
from atoll.world.file_lock import FLOCK, lock_folder, lock_path
from atoll.world.file_system_trial import missing_features
from atoll.world.interface import (
    BlockFile,
    DiskError,
    DiskFullError,
    ExhaustedError,
    FileFeature,
    UnreadableError,
    World,
)
from atoll.world.ownership import open_shared, share, share_descriptor
from atoll.world.proxies import Proxies
from atoll.world.real_network import LISTEN_BACKLOG as LISTEN_BACKLOG
from atoll.world.real_network import RECEIVE_SIZE_BYTES as RECEIVE_SIZE_BYTES
from atoll.world.real_network import RealNetwork as RealNetwork
from atoll.world.real_network import SocketListener as SocketListener
from atoll.world.real_network import SocketStream as SocketStream
from atoll.world.real_network import peer_uid as peer_uid
from atoll.world.temporary_names import create_hidden, delete_hidden, list_folder, publish
from atoll.world.threads import TrioThreads
from atoll.world.write_steps import WRITE_STEPS

LOCK_WAIT_MS_MAX = 60_000
FLAG_FOLDER = Path("/dev/shm")
_SYNC_FILE_RANGE_WRITE = 2
_KEEP_SIZE, _PUNCH_HOLE = 1, 2  # of fallocate(2)
_PIECES_MAX = 1024  # of pwritev(2)
_STAT_BLOCK_BYTES = 512
_READ_AHEAD_BYTES = 128 * 1024
_NO_TMPFILE = (errno.EOPNOTSUPP, errno.EISDIR, errno.EINVAL, errno.ENOSYS)
_libc = ctypes.CDLL(None, use_errno=True)
_libc.sync_file_range.argtypes = (ctypes.c_int, ctypes.c_int64, ctypes.c_int64, ctypes.c_uint)
_libc.fallocate.argtypes = (ctypes.c_int, ctypes.c_int, ctypes.c_int64, ctypes.c_int64)
_KINDS: dict[int | None, type[DiskError]] = {
    errno.ENOSPC: DiskFullError,
    errno.EDQUOT: DiskFullError,
    errno.EMFILE: ExhaustedError,
    errno.ENFILE: ExhaustedError,
    errno.EIO: UnreadableError,
    errno.ENODATA: UnreadableError,  # what some drivers report for a bad sector
    errno.EBADMSG: UnreadableError,  # a checksum error of the file system
    errno.EUCLEAN: UnreadableError,
}


def disk_error(operation: str, path: Path, error: OSError) -> DiskError:
    """Return the error of a disk for one of the system."""
    kind = _KINDS.get(error.errno, DiskError)
    return kind(operation, path, error.strerror or str(error))


class SystemClock:
    """The machine's clocks. The monotonic one is trio's, if trio runs.

    Every request reads them several times, so the methods are the functions of `time` themselves.
    """

    wall_ns = staticmethod(time.time_ns)
    monotonic_s = staticmethod(time.monotonic)


def _disk_reads() -> int:
    usage = resource.getrusage(resource.RUSAGE_THREAD)
    return usage.ru_majflt + usage.ru_inblock


class _ReadAhead(threading.local):
    """Counts the I/O that non-blocking reads start. Linux charges it to the thread like a miss."""

    disk_reads = 0

    def read_cached(self, fd: int, buffer: memoryview, offset: int) -> int:
        before = _disk_reads()
        try:
            return read_cached(fd, buffer, offset)
        finally:
            self.disk_reads += _disk_reads() - before


_read_ahead = _ReadAhead()


def discount_read_ahead(disk_reads: int) -> None:
    """Exclude from `misses` the I/O that native code has started in this thread without waiting."""
    _read_ahead.disk_reads += disk_reads


class RealFile:
    """A file descriptor.

    Args:
        hidden: the temporary name of an unnamed file; see `atoll.world.temporary_names`.
    """

    __slots__ = ("_early", "_fd", "_hidden", "_path")

    def __init__(self, fd: int, path: Path, hidden: Path | None = None) -> None:
        self._fd = fd
        self._hidden = hidden
        self._path = path
        self._early: EarlySync | None = None

    def write(self, data: Buffer, /) -> None:
        """Append all of the data."""
        view = memoryview(data).cast("B")
        try:
            while view:
                view = view[os.write(self._fd, view) :]
        except OSError as error:
            raise disk_error("write", self._path, error) from error

    def avoid_cache(self) -> None:
        """Do nothing; see `atoll.world.direct`."""

    def flush_soon(self) -> None:
        """Begin a sync; while another is under way, only the write-back (sync_file_range(2))."""
        self._early = self._early or EarlySync()
        if not self._early.begin(self._fd):
            _libc.sync_file_range(self._fd, 0, 0, _SYNC_FILE_RANGE_WRITE)

    def sync(self) -> None:
        """Make all writes durable."""
        try:
            if self._early is not None:
                self._early.finish()
            os.fdatasync(self._fd)
        except OSError as error:
            raise disk_error("sync", self._path, error) from error

    def link(self, path: Path) -> None:
        """Give an unnamed file its name."""
        try:
            if self._hidden is None:
                # Python follows the link only if a folder is given. An absolute path ignores the
                # folder.
                os.link(f"/proc/self/fd/{self._fd}", path, src_dir_fd=self._fd)
            else:
                publish(self._hidden, path)
                self._hidden = None
                fcntl.flock(self._fd, fcntl.LOCK_UN)  # a journal's lock has another meaning
        except FileExistsError:
            raise
        except OSError as error:
            raise disk_error("link", path, error) from error

    def read_into(self, buffer: Buffer, offset: int, *, wait: bool = True) -> int:
        """Fill the buffer from the offset."""
        view = memoryview(buffer).cast("B")
        done = 0
        try:
            while done < len(view):
                if wait:
                    count = os.preadv(self._fd, [view[done:]], offset + done)
                else:
                    count = _read_ahead.read_cached(self._fd, view[done:], offset + done)
                if not count:
                    break
                done += count
        except BlockingIOError:
            raise
        except OSError as error:
            if not wait and error.errno == errno.EOPNOTSUPP:  # no NOWAIT in this file system
                raise BlockingIOError from error
            raise disk_error("read", self._path, error) from error
        return done

    def pin(self, offset: int, size_bytes: int) -> None:
        """Take a read lock. Nobody takes write locks, so it is always granted."""
        self._lock(fcntl.F_OFD_SETLK, fcntl.F_RDLCK, offset, size_bytes)

    def _lock(self, command: int, kind: int, offset: int, size_bytes: int) -> int:
        request = FLOCK.pack(kind, os.SEEK_SET, offset, size_bytes, 0)
        try:
            return int(FLOCK.unpack(fcntl.fcntl(self._fd, command, request))[0])
        except OSError as error:
            raise disk_error("lock", self._path, error) from error

    def size(self) -> int:
        """Return the size in bytes."""
        return os.fstat(self._fd).st_size

    def close(self) -> None:
        """Close the descriptor."""
        fd, self._fd = self._fd, -1
        if fd < 0:
            return
        if self._hidden is None:
            os.close(fd)
        else:
            with suppress(OSError):  # FUSE may report a failed write, which no longer matters
                os.close(fd)
            delete_hidden(self._hidden)


class RealBlockFile(RealFile):
    """A file descriptor that is written to at any place."""

    __slots__ = ()

    def write_at(self, pieces: Sequence[Buffer], offset: int) -> None:
        """Write the buffers one behind the other."""
        views = [memoryview(piece).cast("B") for piece in pieces if len(memoryview(piece))]
        try:
            while views:
                count = os.pwritev(self._fd, views[:_PIECES_MAX], offset)
                offset += count
                whole = 0
                while whole < len(views) and count >= len(views[whole]):
                    count -= len(views[whole])
                    whole += 1
                del views[:whole]
                if count:
                    views[0] = views[0][count:]
        except OSError as error:
            raise disk_error("write", self._path, error) from error

    def write_uncached(self, data: memoryview, offset: int) -> None:
        """Use O_DIRECT, unless the file system or the alignment forbids it."""
        done = 0
        try:
            direct = os.open(f"/proc/self/fd/{self._fd}", os.O_WRONLY | os.O_DIRECT)
            try:
                os.lseek(direct, offset, os.SEEK_SET)
                done = WRITE_STEPS.write(direct, data)
                done += os.write(direct, data[done:])
            finally:
                os.close(direct)
        except OSError as error:
            if error.errno not in (errno.EINVAL, errno.EMFILE, errno.EACCES):
                raise disk_error("write", self._path, error) from error
        self.write_at([data[done:]], offset + done)

    def sync_bulk(self, offset: int, size_bytes: int) -> None:
        """Sync the range in steps if they are requested, and then the whole file."""
        try:
            WRITE_STEPS.sync(self._fd, offset, size_bytes)
        except OSError as error:
            raise disk_error("sync", self._path, error) from error
        self.sync()

    def start_write_back(self) -> None:
        """See sync_file_range(2). An error is reported by the next sync."""
        if not WRITE_STEPS.is_requested:  # the next step's sync would have to flush it all
            _libc.sync_file_range(self._fd, 0, 0, _SYNC_FILE_RANGE_WRITE)

    def free(self, offset: int, size_bytes: int) -> None:
        """Punch a hole."""
        mode = _PUNCH_HOLE | _KEEP_SIZE
        if _libc.fallocate(self._fd, mode, offset, size_bytes):
            number = ctypes.get_errno()
            if number != errno.EOPNOTSUPP:
                raise disk_error("free", self._path, OSError(number, os.strerror(number)))

    def is_pinned(self, offset: int, size_bytes: int) -> bool:
        """Return whether a write lock would be refused."""
        return self._lock(fcntl.F_OFD_GETLK, fcntl.F_WRLCK, offset, size_bytes) != fcntl.F_UNLCK

    def held_bytes(self) -> int:
        """Return the room that the file system counts."""
        return os.fstat(self._fd).st_blocks * _STAT_BLOCK_BYTES

    def supports_hard_links(self) -> bool:
        """Return false without O_TMPFILE: such file systems have no reliable hard links."""
        return self._hidden is None

    def descriptor(self) -> int | None:
        """Return the file descriptor."""
        return self._fd


class RealDisk:
    """The file system."""

    def make_folder(self, path: Path, inner: Sequence[str] = ()) -> None:
        """Make the folder, its parents and folders in it, durably."""
        missing = [folder for folder in (path, *path.parents) if not folder.exists()]
        try:
            path.mkdir(parents=True, exist_ok=True, mode=0o700)
            for name in inner:
                (path / name).mkdir(exist_ok=True, mode=0o700)
            for folder in (*reversed(missing), *(path / name for name in inner)):
                share(folder)
        except OSError as error:
            raise disk_error("make", path, error) from error
        for folder in missing:
            self.sync_folder(folder.parent)
        if inner or missing:  # ext4 without a journal does not write a folder with its parent
            self.sync_folder(path)

    def entries(self, folder: Path) -> list[str]:
        """Return the sorted names in a folder."""
        try:
            return sorted(list_folder(folder))
        except FileNotFoundError:
            return []
        except OSError as error:
            raise disk_error("list", folder, error) from error

    def create(self, folder: Path) -> RealFile:
        """Open a new unnamed file."""
        fd, hidden = _open_unnamed(folder, os.O_WRONLY)
        return self._new_file(fd, folder, hidden)

    def _new_file(self, fd: int, folder: Path, hidden: Path | None) -> RealFile:
        return RealFile(fd, folder, hidden)

    def open(self, path: Path) -> RealFile:
        """Open a file for reading."""
        try:
            return RealFile(os.open(path, os.O_RDONLY | os.O_CLOEXEC), path)
        except FileNotFoundError:
            raise
        except OSError as error:
            raise disk_error("open", path, error) from error

    def read_range(self, path: Path, offset: int, size_bytes: int) -> bytes:
        """Return bytes of a file, without the cost of a file object and a zeroed buffer."""
        try:
            fd = os.open(path, os.O_RDONLY)
            try:
                if size_bytes > _READ_AHEAD_BYTES:  # the kernel would take it for a stream
                    os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_RANDOM)
                data = more = os.pread(fd, size_bytes, offset)
                while more and len(data) < size_bytes:
                    more = os.pread(fd, size_bytes - len(data), offset + len(data))
                    data += more
                return data
            finally:
                os.close(fd)
        except FileNotFoundError:
            raise
        except OSError as error:
            raise disk_error("read", path, error) from error

    def create_blocks(self, folder: Path, size_bytes: int) -> BlockFile:
        """Open a new unnamed file, and reserve its room."""
        fd, hidden = _open_unnamed(folder, os.O_RDWR)
        file = RealBlockFile(fd, folder, hidden)
        try:
            os.posix_fallocate(fd, 0, size_bytes)
        except OSError as error:
            file.close()
            raise disk_error("reserve room in", folder, error) from error
        return file

    def open_blocks(self, path: Path) -> BlockFile:
        """Open a file for reading and writing."""
        try:
            return RealBlockFile(os.open(path, os.O_RDWR | os.O_CLOEXEC), path)
        except FileNotFoundError:
            raise
        except OSError as error:
            raise disk_error("open", path, error) from error

    def unlink(self, path: Path) -> None:
        """Remove a file."""
        try:
            os.unlink(path)
        except FileNotFoundError:
            return
        except OSError as error:
            raise disk_error("unlink", path, error) from error

    def rename(self, source: Path, target: Path) -> None:
        """Move a file."""
        try:
            os.rename(source, target)
        except FileNotFoundError:
            raise
        except OSError as error:
            raise disk_error("rename", source, error) from error

    def sync_folder(self, folder: Path) -> None:
        """Make the folder's entries durable."""
        try:
            fd = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
            try:
                os.fsync(fd)
            finally:
                os.close(fd)
        except OSError as error:
            raise disk_error("sync", folder, error) from error

    def replace(self, path: Path, data: bytes) -> None:
        """Replace a small file: write and sync a file beside it, then rename it."""
        fresh = path.with_name(path.name + ".new")
        flags = os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC
        try:
            # Processes take turns; a name for each would leave files behind after crashes.
            with lock_path(fresh, lambda: open_shared(fresh, flags, 0o600), LOCK_WAIT_MS_MAX) as fd:
                os.ftruncate(fd, 0)
                with closing(RealFile(os.dup(fd), fresh)) as file:
                    file.write(data)
                    file.sync()
                os.rename(fresh, path)
        except OSError as error:
            raise disk_error("replace", path, error) from error
        self.sync_folder(path.parent)

    @contextmanager
    def locked(self, folder: Path) -> Iterator[None]:
        """Hold a lock on a folder; the kernel releases it if the process dies."""
        with ExitStack() as stack:
            try:
                stack.enter_context(lock_folder(folder, LOCK_WAIT_MS_MAX))
            except OSError as error:
                raise disk_error("lock", folder, error) from error
            yield

    def set_flag(self, name: str, is_set: bool) -> None:
        """Create or delete an empty file in shared memory."""
        path = FLAG_FOLDER / name
        try:
            if is_set:
                path.touch(0o600)
            else:
                path.unlink(missing_ok=True)
        except OSError as error:
            raise disk_error("write", path, error) from error

    def has_flag(self, name: str) -> bool:
        """Return whether a flag is set."""
        return os.path.lexists(FLAG_FOLDER / name)

    def missing_features(self, path: Path) -> dict[FileFeature, str]:
        """Try the file system that has the path, or will have it."""
        return missing_features(next(filter(os.path.exists, (path, *path.absolute().parents))))

    def total_bytes(self, path: Path) -> int:
        """Return the size of the file system that has the path."""
        facts = _measure(path)
        return facts.f_blocks * facts.f_frsize

    def file_system(self, path: Path) -> int:
        """Return the device number of the file system that has the path."""
        try:
            return os.stat(path).st_dev
        except OSError as error:
            raise disk_error("measure", path, error) from error

    def misses(self) -> int:
        """Return a count that grows whenever the calling thread misses the page cache."""
        return _disk_reads() - _read_ahead.disk_reads

    def free_bytes(self, path: Path) -> int:
        """Return how many bytes can still be written below the path."""
        facts = _measure(path)
        return facts.f_bavail * facts.f_frsize


def _open_unnamed(folder: Path, flags: int) -> tuple[int, Path | None]:
    """Create a file; return its descriptor, and its hidden name if it needs one."""
    try:
        try:
            fd, hidden = os.open(folder, os.O_TMPFILE | os.O_CLOEXEC | flags, 0o600), None
        except OSError as error:
            if error.errno not in _NO_TMPFILE:
                raise
            fd, hidden = create_hidden(folder, flags)
        try:
            share_descriptor(fd, folder)
        except OSError:
            RealFile(fd, folder, hidden).close()
            raise
    except OSError as error:
        raise disk_error("create in", folder, error) from error
    return fd, hidden


def _measure(path: Path) -> os.statvfs_result:
    try:
        return os.statvfs(path)
    except OSError as error:
        raise disk_error("measure", path, error) from error


def real_world() -> World:
    """Return the world of a running process."""
    clock, proxies = SystemClock(), Proxies.from_variables(os.environ)
    return World(clock, random.SystemRandom(), RealDisk(), RealNetwork(), TrioThreads(), proxies)
