"""Asks the disk for a large value of LMDB in one request, before the value is read.

The index is mapped without read-ahead, so a value of 64 KiB that is not in memory would take 17
page faults, one after the other. py-lmdb touches all pages of a value before it returns its
address. So the value's location is taken from its node, in the leaf page that holds its key
(LMDB 0.9, 64 bits). With another layout, or a damaged node, the request is merely useless.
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

_PAGE_HEADER_BYTES = 16
_BIG_VALUE = 1
_VALUE_BYTES_MAX = 4 * 1024 * 1024  # a larger size comes from a damaged node
_NODE_HEADER = "=IHH"  # value size, flags, key size; the key and the value's first page follow
_NODE_HEADER_BYTES = struct.calcsize(_NODE_HEADER)


def locate(env: Any, db: Any, key: bytes) -> tuple[int, int] | None:
    """Return the offset and size of a value in the file, if it has pages of its own."""
    layout = f"{_NODE_HEADER}{len(key)}sQ"
    with env.begin(db=db, buffers=True) as txn:
        cursor = txn.cursor()
        if not cursor.set_key(key):
            return None
        node = _copy(ffi.from_buffer(cursor.key()) - _NODE_HEADER_BYTES, struct.calcsize(layout))
    size_bytes, flags, key_size, stored_key, page = struct.unpack(layout, node)
    if (flags, key_size, stored_key) != (_BIG_VALUE, len(key), key):
        return None
    return page * env.stat()["psize"] + _PAGE_HEADER_BYTES, size_bytes


def _copy(address: Any, size_bytes: int) -> bytes:
    """Copy memory through a pipe, so that an invalid address is an `OSError` and not a crash.

    Another thread may close the index at any moment, which unmaps it.
    """
    reading, writing = os.pipe()
    try:
        return os.read(reading, os.write(writing, ffi.buffer(address, size_bytes)))
    finally:
        os.close(reading)
        os.close(writing)


def prefetch(env: Any, db: Any, file: Path, key: bytes) -> None:
    """Start to read a value into the page cache. Errors are left to the read that follows."""
    with suppress(lmdb.Error, OSError, OverflowError, struct.error):
        location = locate(env, db, key)
        if location is not None and PAGESIZE < location[1] <= _VALUE_BYTES_MAX:
            with file.open("rb", buffering=0) as opened:
                os.posix_fadvise(opened.fileno(), *location, os.POSIX_FADV_WILLNEED)
