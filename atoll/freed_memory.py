"""Keeps some freed memory in the process, which saves a tenth of the CPU time of a PUT of 1 MiB.

The C library returns a large buffer to the system as soon as it is free. The next one then consists
of new pages again, and the kernel has to fill each of them with zeros first.
"""

from __future__ import annotations

import ctypes
from typing import Final

KEPT_BYTES_MAX: Final = 64 * 1024 * 1024
"""More free memory than this at the end of the heap is returned to the system."""
BUFFER_BYTES_MAX: Final = 8 * 1024 * 1024
"""Larger buffers are returned at once: no request needs one."""

_TRIM_THRESHOLD: Final = -1
_MMAP_THRESHOLD: Final = -3
_ARENA_MAX: Final = -8


def keep_freed_memory() -> bool:
    """Set the limits above (mallopt(3)); return False if the C library has no such limits."""
    return _set_options({_TRIM_THRESHOLD: KEPT_BYTES_MAX, _MMAP_THRESHOLD: BUFFER_BYTES_MAX})


def share_one_heap() -> None:
    """Give new threads no heaps of their own, each of which would keep up to `KEPT_BYTES_MAX`."""
    _set_options({_ARENA_MAX: 1})


def _set_options(options: dict[int, int]) -> bool:
    set_option = getattr(ctypes.CDLL(None), "mallopt", None)
    if set_option is None:
        return False  # musl
    return all(set_option(option, value) for option, value in options.items())
