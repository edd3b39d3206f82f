"""MD5 and SHA-256 of several streams side by side; with SHA instructions, in one pass.

This file calls C, so it checks what memory safety needs.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from math import isqrt
from typing import Any, ClassVar, Final, TypeVar

from atoll.invariant import invariant
from native._kernels import ffi, lib
from native.dispatch import LEVEL, Level

LANES: Final = 8
CAN_SHA256: Final = LEVEL > Level.PORTABLE and bool(lib.kernels_have_sha256())
_BLOCK_BYTES: Final = 64
_START: Final = (0x67452301, 0xEFCDAB89, 0x98BADCFE, 0x10325476)
_SHA256_START: Final = [isqrt(prime << 64) % 2**32 for prime in (2, 3, 5, 7, 11, 13, 17, 19)]
_BYTES: Final = ffi.typeof("uint8_t[]")


class _Hash:
    """A hash that is being computed, by one thread at a time."""

    __slots__ = ("_rest", "_size_bytes", "_state")
    _kernel: ClassVar[Any]

    def __init__(self) -> None:
        self._state: Any = ffi.new("struct hash_state *", (_START, _SHA256_START))
        self._rest = b""
        self._size_bytes = 0

    def update(self, data: bytes) -> None:
        """Add data."""
        update_together([(self, data)])

    def _padded(self, length_format: str) -> Any:
        """Return a copy of the state after the padding; the two hashes differ in its byte order."""
        last = ffi.new("struct hash_state *", self._state[0])
        zeros = bytes(-(self._size_bytes + 9) % _BLOCK_BYTES)
        tail = self._rest + b"\x80" + zeros + struct.pack(length_format, 8 * self._size_bytes)
        self._kernel(LEVEL, 1, [last], [ffi.from_buffer(_BYTES, tail)], len(tail) // _BLOCK_BYTES)
        return last

    def _whole_blocks(self, data: bytes | memoryview) -> memoryview:
        """Count data in; return its whole blocks, which the caller has to hash next."""
        self._size_bytes += len(data)
        view = memoryview(data)
        if not self._rest and not len(view) % _BLOCK_BYTES:
            return view
        missing = -len(self._rest) % _BLOCK_BYTES
        self._rest += view[:missing]
        if len(self._rest) == _BLOCK_BYTES:
            self._kernel(LEVEL, 1, [self._state], [ffi.from_buffer(_BYTES, self._rest)], 1)
            self._rest = b""
        view = view[missing:]
        whole = len(view) - len(view) % _BLOCK_BYTES
        self._rest += view[whole:]
        return view[:whole]


H = TypeVar("H", bound=_Hash)


class Md5(_Hash):
    """An MD5 (RFC 1321)."""

    __slots__ = ()
    _kernel = lib.md5_blocks

    def hexdigest(self) -> str:
        """Return the hash of all data so far."""
        last = self._padded("<Q")
        return struct.pack("<4I", *last.md5).hex()

    def add_sha256(self) -> Sha256:
        """Have a SHA-256 of the same data computed; only before any, and if `CAN_SHA256`."""
        invariant(CAN_SHA256 and not self._size_bytes, "a SHA-256 can begin", at=self._size_bytes)
        self._state.has_sha256 = True
        return Sha256(self)


class SeparateSha256(_Hash):
    """A SHA-256 that takes a pass of its own, for CPUs without `CAN_SHA256`."""

    __slots__ = ()
    _kernel = lib.sha256_blocks

    def digest(self) -> bytes:
        """Return the hash of all data so far."""
        last = self._padded(">Q")
        return struct.pack(">8I", *last.sha256)


class Sha256:
    """The SHA-256 of what an `Md5` is given."""

    def __init__(self, md5: Md5) -> None:
        self._md5 = md5

    def digest(self) -> bytes:
        """Return the hash of all data so far."""
        last = self._md5._padded(">Q")
        return struct.pack(">8I", *last.sha256)


def update_together(pairs: Sequence[tuple[H, bytes | memoryview]]) -> None:
    """Add data to each of up to `LANES` different hashes of one class, without the GIL."""
    invariant(len(pairs) <= LANES, "each hash has a lane", hashes=len(pairs))
    lanes = [(digest._state, digest._whole_blocks(data)) for digest, data in pairs]
    while lanes := [(state, view) for state, view in lanes if view]:
        common = min(len(view) for _, view in lanes)
        states = [state for state, _ in lanes]
        buffers = [ffi.from_buffer(_BYTES, view) for _, view in lanes]
        pairs[0][0]._kernel(LEVEL, len(lanes), states, buffers, common // _BLOCK_BYTES)
        lanes = [(state, view[common:]) for state, view in lanes]
