"""Asks the disk for a large value of LMDB in one request, before the value is read.

The index is mapped without read-ahead, so a value of 64 KiB that is not in memory would take 17
page faults, one after the other. py-lmdb touches all pages of a value before it returns its
address. So the value's location is taken from its node, in the leaf page that holds its key
(LMDB 0.9, 64 bits).
"""

from __future__ import annotations

import os
import struct
from contextlib import suppress
from mmap import PAGESIZE
from pathlib import Path
from typing import Any

import lmdb

from native._kernels import ffi

_NODE = struct.Struct("=IHH")  # value size, flags, key size; then the key, then its first page
_PAGE_NUMBER = struct.Struct("=Q")
_PAGE_HEADER_BYTES = 16
_BIG_VALUE = 1
_VALUE_BYTES_MAX = 4 * 1024 * 1024  # a larger size comes from a damaged node


def locate(env: Any, db: Any, key: bytes) -> tuple[int, int] | None:
    """Return the offset and size of a value in the file, if it has pages of its own."""
    with env.begin(db=db, buffers=True) as txn:
        cursor = txn.cursor()
        if not cursor.set_key(key):
            return None
        start = ffi.from_buffer(cursor.key()) - _NODE.size
        size_bytes, flags, key_size = _NODE.unpack(ffi.buffer(start, _NODE.size)[:])
        if flags != _BIG_VALUE or key_size != len(key):
            return None
        after_key = start + _NODE.size + key_size
        (page,) = _PAGE_NUMBER.unpack(ffi.buffer(after_key, _PAGE_NUMBER.size)[:])
        return page * PAGESIZE + _PAGE_HEADER_BYTES, size_bytes


def prefetch(env: Any, db: Any, file: Path, key: bytes) -> None:
    """Start to read a value into the page cache. Errors are left to the read that follows."""
    with suppress(lmdb.Error, OSError, OverflowError):
        location = locate(env, db, key)
        if location is not None and PAGESIZE < location[1] <= _VALUE_BYTES_MAX:
            with file.open("rb", buffering=0) as opened:
                os.posix_fadvise(opened.fileno(), *location, os.POSIX_FADV_WILLNEED)
