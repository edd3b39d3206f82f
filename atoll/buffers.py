"""Allocates buffers for bulk data, which the caller fills at once."""

from __future__ import annotations

import ctypes
from mmap import PAGESIZE
from typing import Final

ALIGNMENT_BYTES: Final = max(4096, PAGESIZE)
"""What a direct write needs (O_DIRECT, see open(2))."""

_new_bytearray: Final = ctypes.PYFUNCTYPE(ctypes.py_object, ctypes.c_char_p, ctypes.c_ssize_t)(
    ("PyByteArray_FromStringAndSize", ctypes.pythonapi)
)


def allocate(size_bytes: int, aligned_at: int = 0) -> memoryview:
    """Return a buffer that is not zeroed. Pass on only the bytes that were written to it.

    Args:
        aligned_at: the offset that is to lie on a page boundary.
    """
    whole = memoryview(_new_bytearray(None, size_bytes + ALIGNMENT_BYTES))
    start = -(address_of(whole) + aligned_at) % ALIGNMENT_BYTES
    return whole[start : start + size_bytes]


def address_of(buffer: memoryview) -> int:
    """Return the address of a buffer, which must be writable and not empty."""
    return ctypes.addressof(ctypes.c_char.from_buffer(buffer))
