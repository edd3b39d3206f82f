"""A line: a channel that carries nothing but the appends to one mirror.

A call between two event loops takes longer than a fast disk's sync. On a line, native code sends
the append, syncs the home copy meanwhile, and answers the client (`native/src/volume/flush.c`).
If the home copy has no vote, it uses two lines instead.
Appends that need no sync are not acknowledged, so large writes wait for no round trip.

An append is a `struct volume_append`, its entries, and their blocks. `END` follows the last one.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from typing import Final

import trio

from atoll.buffers import allocate
from atoll.world.direct import DIRECT_BYTES_MIN
from native.connection import NativeStream
from native.crc import crc32c, crc32c_combine
from native.volume import BLOCK_BYTES, ENTRY_BYTES, LineState
from storage.volume.errors import FailedError, UnreachableError
from storage.volume.segments.files import Writable
from storage.volume.segments.layout import PIECE_BLOCKS

ANSWER_S: Final = 20.0
LIFE_S_MAX: Final = 3600.0
"""Longer than a segment is open."""
PATIENCE_S: Final = 0.005
"""For so long native code waits for all mirrors of a flush, and with it the event loop."""
HEAD: Final = struct.Struct("<IIHHII")
END: Final = b"\xff" * HEAD.size
JOINED_BYTES_MAX: Final = 64 * 1024
_CHECK: Final = struct.Struct("<I")


@dataclass(slots=True)
class Append:
    """Entries from an index on, and their data from a block on."""

    index: int
    entries: bytes
    block: int
    data: memoryview
    data_crc: int = field(init=False)

    def __post_init__(self) -> None:
        self.data_crc = crc32c(self.data)

    @property
    def count(self) -> int:
        """The number of entries."""
        return len(self.entries) // ENTRY_BYTES


class Line:
    """The owner's end. Its methods raise UnreachableError. On cancel: it is unusable."""

    def __init__(self, stream: NativeStream) -> None:
        self.stream = stream
        self.state = LineState(stream, 0, 0, round(PATIENCE_S * 1e6))

    @property
    def is_pending(self) -> bool:
        """Whether native code has stopped waiting for an acknowledgement."""
        return self.state.synced < self.state.sent

    async def send(self, append: Append, *, syncs: bool) -> None:
        """Send entries and their blocks. With `syncs`, wait until all so far are durable."""
        data, blocks = append.data, len(append.data) // BLOCK_BYTES
        head = HEAD.pack(0, append.index, append.count, not syncs, append.block, blocks)
        head = head[_CHECK.size :] + append.entries
        check = crc32c_combine(crc32c(head), append.data_crc, len(data))
        head = _CHECK.pack(check) + head
        with _deadline():
            if len(data) <= JOINED_BYTES_MAX:
                await self.stream.send(head + data)
            else:
                await self.stream.send(head)
                await self.stream.send(data)
            await (self._expect(check) if syncs else trio.lowlevel.checkpoint())

    async def wait_pending(self) -> None:
        """Wait for the acknowledgement of native code's last append."""
        with _deadline():
            await self._expect(self.state.check)
        self.state.synced = self.state.sent

    async def end(self) -> bool:
        """End the mirror's service if it is between appends; return whether that succeeded."""
        if not (self.is_pending or self.state.is_broken):
            with suppress(UnreachableError), _deadline():
                await self.stream.send(END)
                return True
        return False

    async def _expect(self, check: int) -> None:
        answer = await self.stream.receive(200)
        answer += await self.stream.receive_exactly(_CHECK.size - len(answer))
        if answer != _CHECK.pack(check):
            raise UnreachableError(f"a mirror refuses: {answer.decode(errors='replace')}")


@contextmanager
def _deadline() -> Iterator[None]:
    try:
        with trio.fail_after(ANSWER_S):
            yield
    except (OSError, trio.TooSlowError) as error:
        raise UnreachableError(f"a mirror does not answer: {error!r}") from error


async def serve_line(stream: NativeStream, copy: Writable, direct_writes: bool = True) -> bool:
    """Serve the mirror's end; return whether `END` came. A refusal is sent as text.

    Raises:
        OSError: the line is closed.
    """
    head = memoryview(bytearray(HEAD.size))
    with trio.move_on_after(LIFE_S_MAX):
        try:
            while True:
                await stream.readable()
                await stream.fill(head)
                if head == END:
                    return True
                if await _append(stream, copy, head, direct_writes):
                    await copy.sync(is_urgent=True)
                    await stream.send(head[: _CHECK.size])
        except FailedError as error:
            await stream.send(str(error).encode())
    return False


async def _append(
    stream: NativeStream, copy: Writable, head: memoryview, direct_writes: bool
) -> bool:
    """Receive and write the rest of an append; return whether it needs a sync."""
    check, index, count, skips_sync, block, blocks = HEAD.unpack(head)
    if not blocks <= count <= PIECE_BLOCKS:
        raise FailedError(f"an append has {count} entries and {blocks} blocks")
    table_bytes = count * ENTRY_BYTES
    body = allocate(table_bytes + blocks * BLOCK_BYTES, table_bytes)
    await stream.fill(body)
    if crc32c(body, crc32c(head[_CHECK.size :])) != check:
        raise FailedError("an append failed its check")
    entries, data = body[:table_bytes], body[table_bytes:]
    if direct_writes and len(data) >= DIRECT_BYTES_MIN:  # hardly anybody reads a mirror
        await copy.write_uncached(index, entries, block, data)
    else:
        copy.write(index, entries, block, [data])
    return not skips_sync
