"""A line: a channel that carries nothing but the appends to one mirror, each with a sync.

A call between two event loops takes longer than a quick disk's sync. On a line, native code asks
the mirror, syncs the home copy meanwhile, and answers the client (`native/src/volume_flush.c`).

Appends follow as `struct volume_append` describes them, one at a time.
"""

from __future__ import annotations

import struct
from typing import Final

import trio

from atoll.world import Stream
from native.connection import NativeStream
from native.crc import crc32c
from native.volume import BLOCK_BYTES, ENTRY_BYTES, INLINE_SYNC_ENTRIES, LineState
from storage.volume.errors import FailedError, UnreachableError
from storage.volume.segments.files import Writable

ANSWER_S: Final = 20.0
LIFE_S_MAX: Final = 3600.0
"""Longer than a segment is open."""
PATIENCE_S: Final = 0.005
"""For so long native code waits for a mirror, and with it the event loop."""
HEAD: Final = struct.Struct("<4sIIII")
_CHECK_BYTES: Final = 4


class Line:
    """The owner's end. Its methods raise UnreachableError."""

    def __init__(self, stream: NativeStream) -> None:
        self.stream = stream
        self.state = LineState(stream, 0, 0, round(PATIENCE_S * 1e6))

    @property
    def is_owed(self) -> bool:
        """Whether native code has stopped waiting for an answer."""
        return self.state.synced < self.state.sent

    async def settle(self) -> None:
        """Wait for the answer that is owed."""
        await self._exchange(b"", self.state.check.to_bytes(_CHECK_BYTES, "little"), ANSWER_S)
        self.state.synced = self.state.sent

    async def _exchange(self, said: bytes, expected: bytes, deadline_s: float) -> None:
        try:
            with trio.fail_after(deadline_s):
                await self.stream.send(said)
                answer = await _receive(self.stream, len(expected))
        except (OSError, trio.TooSlowError) as error:
            raise UnreachableError(f"a mirror does not answer: {error!r}") from error
        if answer != expected:
            raise UnreachableError(f"a mirror refuses: {answer[:200].decode(errors='replace')}")


async def serve_line(stream: Stream, copy: Writable) -> None:
    """Take appends until the line ends. A refusal is sent as text, and ends it."""
    with trio.move_on_after(LIFE_S_MAX):
        try:
            while True:
                await stream.send(await _append(stream, copy))
        except FailedError as error:
            await stream.send(str(error).encode())


async def _append(stream: Stream, copy: Writable) -> bytes:
    """Do one append; return its answer."""
    data = await _receive(stream, HEAD.size)
    check, index, count, block, blocks = HEAD.unpack_from(data)
    if not blocks <= count <= INLINE_SYNC_ENTRIES:
        raise FailedError(f"an append has {count} entries and {blocks} blocks")
    edge = HEAD.size + count * ENTRY_BYTES
    view = memoryview(await _receive(stream, edge + blocks * BLOCK_BYTES, data))
    if crc32c(view[_CHECK_BYTES:]) != int.from_bytes(check, "little"):
        raise FailedError("an append failed its check")
    copy.write(index, view[HEAD.size : edge], block, [view[edge:]])
    await copy.sync(is_urgent=True)
    return bytes(check)


async def _receive(stream: Stream, size_bytes: int, data: bytes = b"") -> bytes:
    while len(data) < size_bytes:
        if not (more := await stream.receive()):
            raise ConnectionResetError("the line was closed")
        data += more
    return data
