"""What a process may use of the outside world.

It is small, because each world implements it all.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path
from typing import Protocol, TypeVar

from typing_extensions import Buffer

from atoll.world.proxies import DIRECT, Proxies

T = TypeVar("T")


class DiskError(Exception):
    """The disk failed an operation; the disk is at fault.

    Attributes:
        operation: the failed operation.
        path: the file or folder.
    """

    def __init__(self, operation: str, path: Path, reason: str) -> None:
        self.operation = operation
        self.path = path
        super().__init__(f"{operation} {path}: {reason}")


class DiskFullError(DiskError):
    """The disk has no room for a write. No existing data was lost."""


class UnreadableError(DiskError):
    """The disk has lost the data there. Reading again does not help."""


class ExhaustedError(DiskError):
    """This process may open no more files for now. The disk is not at fault."""


class FileFeature(StrEnum):
    """Something that a file system may lack. The values are for messages."""

    NEW_FILES = "new files that can be read, written and locked (open, flock)"
    LOCKS = "locks on files and folders (flock)"
    RANGE_LOCKS = "locks on byte ranges (fcntl)"
    OVERWRITING = "changes to existing files (pwrite, ftruncate)"
    RESERVING = "reserving space (posix_fallocate)"
    FILE_SYNC = "syncing files (fdatasync)"
    FOLDER_SYNC = "syncing folders (fsync)"
    RENAMING = "replacing one file by another (rename)"
    DELETED_FILES = "reading open files after they are deleted (unlink)"
    SHARED_MAPS = "shared memory maps (mmap)"
    SIZE = "reporting its size (statvfs)"
    UNNAMED_FILES = "unnamed files (O_TMPFILE)"
    LINKING = "naming its unnamed files (link)"
    EXCHANGING = "exchanging two paths (RENAME_EXCHANGE)"


class Clock(Protocol):
    """The two clocks of a machine."""

    def wall_ns(self) -> int:
        """Return physical time in nanoseconds since 1970. It may jump in either direction."""

    def monotonic_s(self) -> float:
        """Return seconds on a clock that never goes back. Use it for leases and measurements."""


class Random(Protocol):
    """A source of randomness: the system's, or a seeded one."""

    def randbytes(self, n: int, /) -> bytes:
        """Return n random bytes."""

    def random(self) -> float:
        """Return a float in [0, 1)."""

    def randrange(self, stop: int, /) -> int:
        """Return an integer in [0, stop)."""


class File(Protocol):
    """An open file. All methods block, so transfers of more than 256 KiB belong in a thread."""

    def write(self, data: Buffer, /) -> None:
        """Append all of the data.

        Raises:
            DiskFullError: the disk is full; earlier writes are kept.
            DiskError: the disk failed.
        """

    def avoid_cache(self) -> None:
        """Write past the page cache from now on, if that is possible and saves CPU time."""

    def flush_soon(self) -> None:
        """Begin what `sync` would have to wait for. It promises nothing."""

    def sync(self) -> None:
        """Make all writes durable.

        Raises:
            DiskError: the disk failed; the file's content is then unknown.
        """

    def link(self, path: Path) -> None:
        """Give an unnamed file its name. It is durable after `sync` and `Disk.sync_folder`.

        The folder alone is not enough: ext4 without a journal leaves the file's count of links at
        zero on the disk, and `fsck` then removes it.

        Raises:
            FileExistsError: the name is taken.
        """

    def read_into(self, buffer: Buffer, offset: int, *, wait: bool = True) -> int:
        """Read from the offset into the buffer; return the number of bytes read.

        Args:
            buffer: writable; as many bytes as it has are read, fewer only at the file's end.
            offset: in bytes.
            wait: whether to wait for the disk.

        Raises:
            BlockingIOError: `wait` is false and the bytes are not in memory.
            DiskError: the disk failed.
        """

    def pin(self, offset: int, size_bytes: int) -> None:
        """Announce to all processes that a range is in use until this file is closed."""

    def size(self) -> int:
        """Return the size in bytes."""

    def close(self) -> None:
        """Close the file. An unnamed file is deleted."""


class BlockFile(File, Protocol):
    """An open file of which any part can be written again. A write at its end extends it."""

    def write_at(self, pieces: Sequence[Buffer], offset: int) -> None:
        """Write buffers one behind the other, from the offset on.

        Until a sync, a crash may keep any sectors of it, and lose others.

        Raises:
            DiskFullError: the disk is full; an unknown part was written.
            DiskError: the disk failed; an unknown part was written.
        """

    def write_uncached(self, data: memoryview, offset: int) -> None:
        """Like `write_at`, but bypass the page cache if possible. It waits for the disk."""

    def sync_bulk(self, offset: int, size_bytes: int) -> None:
        """Like `sync`, with most of the new data in this range; see `atoll.world.write_steps`."""

    def start_write_back(self) -> None:
        """Begin to write to the disk, without the sync of `flush_soon`. It promises nothing."""

    def free(self, offset: int, size_bytes: int) -> None:
        """Give room back to the disk; the bytes there are zeroes from now on.

        File systems that cannot do that keep both.

        Raises:
            DiskError: the disk failed.
        """

    def is_pinned(self, offset: int, size_bytes: int) -> bool:
        """Return whether a reader has pinned any byte of a range."""

    def held_bytes(self) -> int:
        """Return how much room the file takes on the disk."""

    def supports_hard_links(self) -> bool:
        """Return whether a file that is still unnamed can be linked more than once."""

    def descriptor(self) -> int | None:
        """Return the file's descriptor for native code; None if the file is not a real one."""


class Disk(Protocol):
    """The file operations that a storage device needs. All of them block."""

    def make_folder(self, path: Path, inner: Sequence[str] = ()) -> None:
        """Create a folder, its parents and folders in it, durably. They may already exist."""

    def entries(self, folder: Path) -> list[str]:
        """Return the sorted names in a folder; none if there is no such folder.

        Where unnamed files need hidden names, this also deletes those that a crash has left.
        """

    def create(self, folder: Path) -> File:
        """Open a new unnamed file that can later be linked into the folder's file system."""

    def open(self, path: Path) -> File:
        """Open a file for reading.

        Raises:
            FileNotFoundError: there is no such file.
        """

    def read_range(self, path: Path, offset: int, size_bytes: int) -> bytes:
        """Return bytes of a file, fewer at its end. Raises what `open` and `read_into` do."""

    def create_blocks(self, folder: Path, size_bytes: int) -> BlockFile:
        """Open a new unnamed file of zeroes, whose room is reserved; it can be linked.

        Raises:
            DiskFullError: there is not so much room.
        """

    def open_blocks(self, path: Path) -> BlockFile:
        """Open a file for reading and writing at any place.

        Raises:
            FileNotFoundError: there is no such file.
        """

    def unlink(self, path: Path) -> None:
        """Remove a file. It is no error if there is none."""

    def rename(self, source: Path, target: Path) -> None:
        """Move a file within the file system. The caller must sync both folders.

        Raises:
            FileNotFoundError: there is no file `source`.
        """

    def sync_folder(self, folder: Path) -> None:
        """Make the folder's entries durable."""

    def replace(self, path: Path, data: bytes) -> None:
        """Replace a small file durably.

        After a crash it contains either the old or the new bytes.
        """

    def locked(self, folder: Path) -> AbstractContextManager[None]:
        """Exclude other processes and threads that lock the same folder, during a block.

        Raises:
            DiskError: another process did not release the lock in time.
        """

    def set_flag(self, name: str, is_set: bool) -> None:
        """Set or clear a flag in the machine's memory, which works although the disk has failed.

        All processes see it until the machine restarts, so the name must be unique and secret.
        """

    def has_flag(self, name: str) -> bool:
        """Return whether a flag is set."""

    def missing_features(self, path: Path) -> dict[FileFeature, str]:
        """Try the file system of a folder, which need not exist yet; return what it lacks, and why.

        A full or failing disk lacks nothing.
        """

    def total_bytes(self, path: Path) -> int:
        """Return the size of the file system that has the path."""

    def file_system(self, path: Path) -> int:
        """Return a number that is equal for paths of this machine that share their free space."""

    def misses(self) -> int:
        """Return a count that grows whenever the calling thread misses the page cache."""

    def free_bytes(self, path: Path) -> int:
        """Return how many bytes can still be written below the path."""


class Stream(Protocol):
    """A connection between processes."""

    async def send(self, data: Buffer, /) -> None:
        """Send all of the data.

        On cancel: an unknown part was sent, and the stream cannot be used any more.

        Raises:
            ConnectionError: the other side is gone.
        """

    async def receive(self) -> bytes:
        """Return some bytes; empty at the stream's end. On cancel: nothing was lost.

        Raises:
            ConnectionError: the other side is gone.
        """

    async def aclose(self) -> None:
        """Close without waiting."""


class Listener(Protocol):
    """Accepts connections."""

    async def accept(self) -> Stream:
        """Wait for the next connection."""

    async def aclose(self) -> None:
        """Stop listening."""


class Network(Protocol):
    """Connects processes. An address is a Unix socket's path or "host:port"."""

    async def connect(self, address: str) -> Stream:
        """Connect.

        Raises:
            ConnectionError: nobody listens there, or the host is unknown.
        """

    async def listen(self, address: str) -> Listener:
        """Listen on an address. A Unix socket left by a dead process is replaced.

        Raises:
            OSError: the address cannot be used.
        """


class Threads(Protocol):
    """Runs blocking work."""

    async def run(self, function: Callable[..., T], *arguments: object) -> T:
        """Run blocking work in a thread and return its result.

        On cancel: the work finishes first, and its result is lost.
        """

    async def run_apart(self, function: Callable[..., T], *arguments: object) -> T:
        """Run work that may never end, such as that of a disk, and return its result.

        It costs half as much as `run`. The work must not use `trio.from_thread`.

        On cancel: the work goes on without supervision.
        """

    def limited(self, threads_max: int) -> Threads:
        """Return a separate pool of threads, so that endless work blocks no threads of others."""


@dataclass(frozen=True, slots=True)
class World:
    """Everything outside of the program.

    Attributes:
        clock: physical and monotonic time.
        random: source of secrets and ids.
        disk: files.
        network: streams between processes.
        threads: run blocking work.
        proxies: for HTTP requests that leave the cluster.
    """

    clock: Clock
    random: Random
    disk: Disk
    network: Network
    threads: Threads
    proxies: Proxies = DIRECT
