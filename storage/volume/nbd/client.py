"""An NBD client: the negotiation, and for commands, one request after the other."""

from __future__ import annotations

import struct
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import Final
from urllib.parse import parse_qs, unquote, urlsplit

import trio
from typing_extensions import Buffer

from atoll.world import Network, Stream
from atoll.world.tls import TlsContext, secure
from storage.volume.export import Extent
from storage.volume.nbd.wire import (
    ALLOCATION,
    CHUNK_MAGIC,
    GREETING,
    OPTION,
    OPTION_MAGIC,
    REQUEST,
    REQUEST_MAGIC,
    SIMPLE_REPLY,
    Answer,
    Chunk,
    Command,
    Handshake,
    Info,
    Option,
)

SILENCE_S_MAX: Final = 660.0
"""Longer than the server waits for its devices, so that it can tell its reason first."""
_OPTION_REPLY: Final = struct.Struct(">QIII")
_CHUNK: Final = struct.Struct(">IHHQI")


class ExportError(Exception):
    """The server refuses something, or is gone; the message says why."""


@contextmanager
def _waiting() -> Iterator[None]:
    """Raise ExportError if the server is silent or gone."""
    try:
        with trio.fail_after(SILENCE_S_MAX):
            yield
    except trio.TooSlowError as error:
        raise ExportError(f"the server was silent for {SILENCE_S_MAX:g} s") from error
    except ConnectionError as error:
        raise ExportError(f"nobody serves volumes: {error}") from error


def _encode_name(export: str) -> bytes:
    return struct.pack(">I", len(export)) + export.encode()


class ExportClient:
    """An open export."""

    def __init__(self, stream: Stream) -> None:
        self._stream = stream
        self._data = bytearray()

    async def _send(self, data: Buffer) -> None:
        with _waiting():
            await self._stream.send(data)

    async def _receive(self) -> bytes | memoryview:
        with _waiting():
            return await self._stream.receive()

    async def _take(self, size_bytes: int) -> bytearray:
        while len(self._data) < size_bytes:
            received = await self._receive()
            if not received:
                raise ExportError("the server closed the connection")
            self._data += received
        taken = self._data[:size_bytes]
        del self._data[:size_bytes]
        return taken

    async def greet(self) -> None:
        """Wait for the server's greeting, and answer it."""
        await self._take(len(GREETING) + 2)
        await self._send(struct.pack(">I", Handshake.FIXED_NEWSTYLE | Handshake.NO_ZEROES))

    async def start_tls(self, tls: TlsContext, hostname: str) -> Stream:
        """Continue with TLS, and return the encrypted stream."""
        await self._negotiate(Option.STARTTLS, b"")
        if self._data:
            raise ExportError("the server sent plain text after it agreed to TLS")
        self._stream = await secure(self._stream, tls, hostname=hostname)
        return self._stream

    async def go(self, export: str) -> int:
        """End the negotiation by opening an export, and return its size in bytes."""
        for reply in await self._negotiate(Option.GO, _encode_name(export) + bytes(2)):
            if reply.startswith(struct.pack(">H", Info.EXPORT)):
                return int.from_bytes(reply[2:10], "big")
        raise ExportError("the server did not report the export's size")

    async def choose(self, export: str) -> None:
        """Negotiate structured replies, status and the export."""
        await self.greet()
        status = struct.pack(">II", 1, len(ALLOCATION)) + ALLOCATION
        await self._negotiate(Option.STRUCTURED_REPLY, b"")
        await self._negotiate(Option.SET_META_CONTEXT, _encode_name(export) + status)
        await self.go(export)

    async def _negotiate(self, option: Option, data: bytes) -> list[bytearray]:
        await self._send(OPTION.pack(OPTION_MAGIC, option, len(data)) + data)
        kind, replies = 0, []
        while kind != Answer.ACK:
            _, _, kind, length = _OPTION_REPLY.unpack(await self._take(_OPTION_REPLY.size))
            replies.append(await self._take(length))
            if kind >= Answer.ERR_UNSUP:
                raise ExportError(replies[-1].decode(errors="replace"))
        return replies

    async def _do(self, command: Command, offset: int = 0, length: int = 0) -> None:
        await self._send(REQUEST.pack(REQUEST_MAGIC, 0, command, 0, offset, length))

    async def _chunk(self) -> bytearray:
        _, _, kind, _, length = _CHUNK.unpack(await self._take(_CHUNK.size))
        data = await self._take(length)
        if kind == Chunk.ERROR:
            raise ExportError(data[6:].decode(errors="replace"))
        return data

    async def read(self, offset: int, size_bytes: int) -> memoryview:
        """Return bytes.

        Raises:
            ExportError: they cannot be read.
        """
        await self._do(Command.READ, offset, size_bytes)
        return memoryview(await self._chunk())[8:]

    async def extents(self, offset: int, size_bytes: int) -> list[Extent]:
        """Tell of some bytes which of them are holes; raises as `read`."""
        await self._do(Command.BLOCK_STATUS, offset, size_bytes)
        pairs = struct.iter_unpack(">II", (await self._chunk())[4:])
        return [Extent(length, bool(state)) for length, state in pairs]

    async def write(self, offset: int, data: Buffer) -> None:
        """Write bytes; raises as `read`."""
        await self._do(Command.WRITE, offset, len(memoryview(data)))
        await self._send(data)
        await self._finish()

    async def flush(self) -> None:
        """Have everything last that was written; raises as `read`."""
        await self._do(Command.FLUSH)
        await self._finish()

    async def leave(self) -> None:
        """Say goodbye; when this returns, the export is not in use any more."""
        await self._do(Command.DISC)
        while await self._receive():
            pass

    async def _finish(self) -> None:
        """Wait for the end of a command that returns nothing."""
        head = await self._take(SIMPLE_REPLY.size)
        if int.from_bytes(head[:4], "big") == CHUNK_MAGIC:  # it failed, and the server says why
            self._data[:0] = head
            await self._chunk()
        elif code := SIMPLE_REPLY.unpack(head)[1]:
            raise ExportError(f"the server answers with error {code}")


@asynccontextmanager
async def open_export(network: Network, uri: str) -> AsyncIterator[ExportClient]:
    """Open an export on a Unix socket.

    Raises:
        ExportError: there is none.
    """
    parts = urlsplit(uri)
    with _waiting():
        stream = await network.connect(parse_qs(parts.query)["socket"][0])
    try:
        client = ExportClient(stream)
        await client.choose(unquote(parts.path[1:]))
        yield client
        await client.leave()
    finally:
        await stream.aclose()
