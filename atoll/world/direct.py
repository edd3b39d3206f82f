"""A disk that writes long files, and crowds of new files, past the page cache (O_DIRECT).

New pages and their write-back cost CPU time, and push the index out of the cache. But a file's
first read is far quicker there. So a few short files stay in the cache, and others do while memory
is free. After `avoid_cache`, a file bypasses the cache in any case.
"""

from __future__ import annotations

import errno
import fcntl
import math
import mmap
import os
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Final

from typing_extensions import Buffer

from atoll.buffers import ALIGNMENT_BYTES, address_of
from atoll.world.cgroups import spare_memory_share
from atoll.world.interface import Clock
from atoll.world.real import RealDisk, RealFile, disk_error
from atoll.world.write_steps import WRITE_STEPS

CROWD_MIN: Final = 8
CACHED_BYTES_MAX: Final = 4 * 1024 * 1024
"""A file that grows beyond this size is long."""
SPARE_SHARE_MIN: Final = 0.25
MEASURE_INTERVAL_S: Final = 1.0
DIRECT_BYTES_MIN: Final = 256 * 1024
"""Smaller writes go through the cache, which joins them."""
BUFFER_BYTES: Final = 512 * 1024
"""Each thread that writes has one, so larger pieces that are not aligned take several writes."""


class _Aligned(threading.local):
    """Memory that the kernel takes for direct writes; a thread has it until it ends."""

    def __init__(self) -> None:
        self.buffer = memoryview(mmap.mmap(-1, BUFFER_BYTES, mmap.MAP_PRIVATE))


_aligned: Final = _Aligned()


def _never() -> bool:
    return False


class DirectFile(RealFile):
    """A new file. While it has no name, the bytes after its last whole block may wait in memory."""

    __slots__ = (
        "_crowd",
        "_crowd_min",
        "_has_memory",
        "_is_direct",
        "_may_be_direct",
        "_waiting",
        "_written_bytes",
    )

    def __init__(
        self,
        fd: int,
        path: Path,
        hidden: Path | None,
        crowd: set[DirectFile],
        crowd_min: int,
        has_memory: Callable[[], bool],
    ) -> None:
        super().__init__(fd, path, hidden)
        crowd.add(self)
        self._crowd = crowd
        self._crowd_min = crowd_min
        self._has_memory = has_memory
        self._may_be_direct = True
        self._is_direct = False
        self._waiting = b""
        self._written_bytes = 0

    def write(self, data: Buffer, /) -> None:
        """Append all of the data."""
        view = memoryview(data).cast("B")
        is_long = self._written_bytes + len(view) > CACHED_BYTES_MAX
        is_bulk = is_long or len(self._crowd) >= self._crowd_min
        is_worth_it = len(view) >= DIRECT_BYTES_MIN and (
            WRITE_STEPS.is_requested or (is_bulk and not self._has_memory())
        )
        if is_worth_it and self._may_be_direct:
            if gap := -self._written_bytes % ALIGNMENT_BYTES:
                self._write_cached(view[:gap])
                view = view[gap:]
            while view and self._may_be_direct:
                view = self._write_direct(view)
        if view:
            self._write_cached(view)

    def avoid_cache(self) -> None:
        """Write directly, however few files are open, and however much memory is free."""
        self._crowd_min, self._has_memory = 0, _never

    def _write_direct(self, view: memoryview) -> memoryview:
        """Write aligned data, or what waits and as much as the buffer takes; return the rest."""
        buffer, start, end = view, len(self._waiting), len(view)
        if start or view.readonly or address_of(view) % ALIGNMENT_BYTES:
            buffer, end = _aligned.buffer, min(start + end, BUFFER_BYTES)
            buffer[:start], buffer[start:end] = self._waiting, view[: end - start]
        done, whole = 0, end - end % ALIGNMENT_BYTES
        try:
            self._switch(is_direct=True)
            done = WRITE_STEPS.write(self._fd, buffer[:whole])
            while done < whole:
                done += os.write(self._fd, buffer[done:whole])
        except OSError as error:
            if error.errno != errno.EINVAL:
                raise disk_error("write", self._path, error) from error
            self._may_be_direct = False  # not on this file system, or not with this alignment
            done = os.lseek(self._fd, 0, os.SEEK_CUR) - self._written_bytes
        self._written_bytes += done
        self._waiting = bytes(buffer[done:end])
        return view[end - start :]

    def _write_cached(self, data: bytes | memoryview = b"") -> None:
        """Write what waits, and then the data."""
        self._switch(is_direct=False)
        for piece in (self._waiting, data):
            super().write(piece)
            self._waiting = b""
            self._written_bytes += len(piece)

    def _switch(self, *, is_direct: bool) -> None:
        if is_direct != self._is_direct:
            fcntl.fcntl(self._fd, fcntl.F_SETFL, os.O_DIRECT if is_direct else 0)
            self._is_direct = is_direct

    def flush_soon(self) -> None:
        """Begin a sync, unless the disk has the bytes already."""
        if not (self._is_direct and self._may_be_direct):
            super().flush_soon()

    def sync(self) -> None:
        """Make all writes durable."""
        self._write_cached()
        super().sync()

    def link(self, path: Path) -> None:
        """Give the file its name. Others can read it from now on, so no byte waits any more."""
        self._write_cached()
        self._may_be_direct = False
        super().link(path)

    def size(self) -> int:
        """Return the size in bytes."""
        return super().size() + len(self._waiting)

    def close(self) -> None:
        """Close the descriptor."""
        self._crowd.discard(self)
        super().close()


class SpareMemory:
    """Tells whether the page cache can take new files without evicting anything that is in use."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._valid_until_s = -math.inf
        self._is_ample = False

    def is_ample(self) -> bool:
        """Return the result of a recent measurement. Blocks."""
        now_s = self._clock.monotonic_s()
        if now_s >= self._valid_until_s:
            self._is_ample = spare_memory_share() >= SPARE_SHARE_MIN
            self._valid_until_s = now_s + MEASURE_INTERVAL_S
        return self._is_ample


class DirectDisk(RealDisk):
    """The file system, for a process that takes in uploads.

    Args:
        crowd_min: while fewer new files are open, short ones are written as on any disk.
        has_memory: returns whether the cache has room for long files and crowds too.
    """

    def __init__(self, crowd_min: int = CROWD_MIN, has_memory: Callable[[], bool] = _never) -> None:
        self._has_memory = has_memory
        self._crowd_min = crowd_min
        self._crowd: set[DirectFile] = set()

    def _new_file(self, fd: int, folder: Path, hidden: Path | None) -> RealFile:
        return DirectFile(fd, folder, hidden, self._crowd, self._crowd_min, self._has_memory)
