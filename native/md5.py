"""MD5 of several streams side by side. This file calls C, so it checks what memory safety needs."""

from __future__ import annotations

import struct
from collections.abc import Sequence
from typing import Final

from atoll.invariant import invariant
from native._kernels import ffi, lib
from native.dispatch import LEVEL

LANES: Final = 8
_BLOCK_BYTES: Final = 64
_START: Final = (0x67452301, 0xEFCDAB89, 0x98BADCFE, 0x10325476)
_BYTES: Final = ffi.typeof("uint8_t[]")


class Md5:
    """An MD5 (RFC 1321) that is being computed, by one thread at a time."""

    __slots__ = ("_rest", "_size_bytes", "_state")

    def __init__(self) -> None:
        self._state = ffi.new("uint32_t[4]", _START)
        self._rest = b""
        self._size_bytes = 0

    def update(self, data: bytes) -> None:
        """Add data."""
        update_together([(self, data)])

    def hexdigest(self) -> str:
        """Return the hash of all data so far."""
        last = Md5()
        ffi.memmove(last._state, self._state, ffi.sizeof(self._state))
        zeros = bytes(-(self._size_bytes + 9) % _BLOCK_BYTES)
        last.update(self._rest + b"\x80" + zeros + struct.pack("<Q", 8 * self._size_bytes))
        return struct.pack("<4I", *last._state).hex()

    def _whole_blocks(self, data: bytes) -> memoryview:
        """Count data in; return its whole blocks, which the caller has to hash next."""
        self._size_bytes += len(data)
        view = memoryview(data)
        missing = -len(self._rest) % _BLOCK_BYTES
        self._rest += view[:missing]
        if len(self._rest) == _BLOCK_BYTES:
            lib.md5_blocks(LEVEL, 1, [self._state], [ffi.from_buffer(_BYTES, self._rest)], 1)
            self._rest = b""
        view = view[missing:]
        whole = len(view) - len(view) % _BLOCK_BYTES
        self._rest += view[whole:]
        return view[:whole]


def update_together(pairs: Sequence[tuple[Md5, bytes]]) -> None:
    """Add data to each of up to `LANES` different hashes; the GIL is released meanwhile."""
    invariant(len(pairs) <= LANES, "each hash has a lane", hashes=len(pairs))
    lanes = [(digest._state, digest._whole_blocks(data)) for digest, data in pairs]
    while lanes := [(state, view) for state, view in lanes if view]:
        common = min(len(view) for _, view in lanes)
        states = [state for state, _ in lanes]
        buffers = [ffi.from_buffer(_BYTES, view) for _, view in lanes]
        lib.md5_blocks(LEVEL, len(lanes), states, buffers, common // _BLOCK_BYTES)
        lanes = [(state, view[common:]) for state, view in lanes]
