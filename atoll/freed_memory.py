"""Keeps some freed memory in the process, which saves a tenth of the CPU time of a PUT of 1 MiB.

The C library returns a large buffer to the system as soon as it is free. The next one then consists
of new pages again, and the kernel has to fill each of them with zeros first. A process that is
no longer busy returns that memory, or it would stay as large as it was in its worst burst.
"""

from __future__ import annotations

import ctypes
import resource
from collections.abc import Callable
from typing import Final

from atoll.ticking import rest

KEPT_BYTES_MAX: Final = 64 * 1024 * 1024
"""More free memory than this at the end of the heap is returned to the system."""
BUFFER_BYTES_MAX: Final = 8 * 1024 * 1024
"""Larger buffers are returned at once: no request needs one."""
RELEASE_INTERVAL_S: Final = 30.0
BUSY_CORES: Final = 0.25
"""A process that uses more keeps its free memory, also because a release splits large pages."""

_TRIM_THRESHOLD: Final = -1
_MMAP_THRESHOLD: Final = -3
_ARENA_MAX: Final = -8


def keep_freed_memory() -> bool:
    """Set the limits above (mallopt(3)); return False if the C library has no such limits."""
    return _set_options({_TRIM_THRESHOLD: KEPT_BYTES_MAX, _MMAP_THRESHOLD: BUFFER_BYTES_MAX})


def share_one_heap() -> None:
    """Give new threads no heaps of their own, each of which would keep up to `KEPT_BYTES_MAX`."""
    _set_options({_ARENA_MAX: 1})


def cpu_time_s() -> float:
    """Return the CPU time that this process has used."""
    usage = resource.getrusage(resource.RUSAGE_SELF)
    return usage.ru_utime + usage.ru_stime


async def release_freed_memory(cpu_time_s: Callable[[], float] = cpu_time_s) -> None:
    """Return the heap's free pages to the system after each interval with little work."""
    if (trim := getattr(ctypes.CDLL(None), "malloc_trim", None)) is None:
        return  # musl
    while True:
        before_s = cpu_time_s()
        await rest(RELEASE_INTERVAL_S)
        if cpu_time_s() - before_s < BUSY_CORES * RELEASE_INTERVAL_S:
            trim(ctypes.c_size_t(0))


def _set_options(options: dict[int, int]) -> bool:
    set_option = getattr(ctypes.CDLL(None), "mallopt", None)
    if set_option is None:
        return False  # musl
    return all(set_option(option, value) for option, value in options.items())
