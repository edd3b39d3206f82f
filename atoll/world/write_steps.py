"""Makes this process's bulk writes durable in short steps, one at a time on each file system.

A disk that flushes megabytes from its cache answers nothing else meanwhile, and no I/O scheduler
can split a flush. Steps cost throughput and CPU time, so they are used only on request.
"""

from __future__ import annotations

import ctypes
import math
import mmap
import os
import threading
import time
from collections.abc import Callable
from typing import Final

from atoll.buffers import address_of

STEP_BYTES_MIN: Final = 256 * 1024
STEP_BYTES_MAX: Final = 8 * 1024 * 1024
BYTES_PER_S_MIN: Final = 150e6
"""Steps grow until the disk writes this fast, because some disks take milliseconds for any sync."""
_GROWTH: Final = 1.1
_MS_SYNC: Final = 4
_libc = ctypes.CDLL(None, use_errno=True)
_libc.msync.argtypes = (ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int)


class _Queue:
    """The steps on one file system."""

    def __init__(self) -> None:
        self._step_bytes = float(STEP_BYTES_MIN)
        self._unsynced_bytes, self._busy_s = 0, 0.0
        self.turn = threading.Lock()
        self.next_in_line = threading.Lock()  # or a thread would take all its turns in a row

    @property
    def remaining_bytes(self) -> int:
        """Of the current step, which several short writes may share."""
        return int(self._step_bytes // STEP_BYTES_MIN) * STEP_BYTES_MIN - self._unsynced_bytes

    def record(self, size_bytes: int, duration_s: float) -> None:
        """Count a turn. If it completes a step, adapt the size of the next one."""
        self._unsynced_bytes += size_bytes
        self._busy_s += duration_s
        if not self.remaining_bytes:
            is_slow = self._unsynced_bytes < self._busy_s * BYTES_PER_S_MIN
            step_bytes = self._step_bytes * (_GROWTH if is_slow else 1 / _GROWTH)
            self._step_bytes = min(STEP_BYTES_MAX, max(STEP_BYTES_MIN, step_bytes))
            self._unsynced_bytes, self._busy_s = 0, 0.0


class WriteSteps:
    """Splits work. Its methods block, and may be called from any thread."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._until_s = -math.inf
        self._queues: dict[int, _Queue] = {}

    def request(self, duration_s: float) -> None:
        """Use steps for some time."""
        self._until_s = self._clock() + duration_s

    @property
    def is_requested(self) -> bool:
        """Whether steps are in use."""
        return self._clock() < self._until_s

    def piece_bytes_max(self) -> int:
        """Return how much bulk data the event loop should copy or hash at once."""
        return STEP_BYTES_MIN if self.is_requested else STEP_BYTES_MAX

    def run(self, descriptor: int, size_bytes: int, step: Callable[[int, int, bool], None]) -> int:
        """Call `step(start, stop, must_sync)` while steps are requested and enough remains.

        Returns:
            The number of bytes that are done. The rest is up to the caller.
        """
        done = 0
        if not self._applies(size_bytes):
            return done
        queue = self._queues.setdefault(os.fstat(descriptor).st_dev, _Queue())
        size_bytes -= size_bytes % STEP_BYTES_MIN
        while self._applies(size_bytes - done):
            with queue.next_in_line:
                queue.turn.acquire()
            try:
                start_s, count = self._clock(), min(queue.remaining_bytes, size_bytes - done)
                step(done, done + count, count == queue.remaining_bytes)
                queue.record(count, self._clock() - start_s)
            finally:
                queue.turn.release()
            done += count
        return done

    def _applies(self, size_bytes: int) -> bool:
        return size_bytes >= STEP_BYTES_MIN and self.is_requested

    def write(self, descriptor: int, data: memoryview) -> int:
        """Write the start of some data at the file's position, which advances; raises OSError."""

        def step(start: int, stop: int, must_sync: bool) -> None:
            flags = os.RWF_DSYNC if must_sync else 0
            while start < stop:
                start += os.pwritev(descriptor, [data[start:stop]], -1, flags)

        return self.run(descriptor, len(data), step)

    def sync(self, descriptor: int, offset: int, size_bytes: int) -> None:
        """Sync the start of a range; raises OSError, which a later sync does not report again."""
        if not self._applies(size_bytes):
            return
        try:  # only a mapping lets Linux sync a part of a file
            mapping = mmap.mmap(descriptor, size_bytes, offset=offset - offset % mmap.PAGESIZE)
        except (OSError, ValueError):
            return

        def step(start: int, stop: int, _: bool) -> None:
            if _libc.msync(address + start, stop - start, _MS_SYNC):  # `mmap.flush` keeps the GIL
                raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))

        with mapping:
            address = address_of(memoryview(mapping))
            self.run(descriptor, size_bytes, step)


WRITE_STEPS: Final = WriteSteps()
