"""Streams of bytes to and from guests: read by length, in frames, or joined to each other."""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable
from contextlib import aclosing, suppress

import trio
from typing_extensions import Buffer

from atoll.errors import RefusedError
from atoll.log import get_logger
from atoll.world import Stream, World

PIECE_SIZE_BYTES = 256 * 1024
FRAME_SIZE_BYTES_MAX = 16 * 2**20
CONNECTIONS_MAX = 512
_LENGTH_SIZE_BYTES = 4
_ACCEPT_BACK_OFF_S = 0.1

log = get_logger()


class SocketEnd:
    """One of trio's sockets as a `Stream`."""

    def __init__(self, socket: trio.socket.SocketType) -> None:
        self._socket = socket

    async def send(self, data: Buffer, /) -> None:
        """Send all of the data."""
        rest = memoryview(data)
        while rest:
            rest = rest[await self._socket.send(rest) :]

    async def receive(self) -> bytes:
        """Return some bytes, none at the end."""
        return await self._socket.recv(PIECE_SIZE_BYTES)

    async def aclose(self) -> None:
        """Close at once."""
        self._socket.close()
        await trio.lowlevel.checkpoint()


class Buffered:
    """A `Stream` that can be read by length, too. All of it may raise `OSError`."""

    def __init__(self, stream: Stream) -> None:
        self._stream = stream
        self._early = bytearray()

    async def send(self, data: Buffer, /) -> None:
        """Send all of the data."""
        await self._stream.send(data)

    async def receive(self) -> bytes:
        """Return some bytes, none at the end."""
        if self._early:
            return await self.exactly(len(self._early))
        return await self._stream.receive()

    async def aclose(self) -> None:
        """Close at once."""
        await self._stream.aclose()

    async def exactly(self, size_bytes: int) -> bytes:
        """Return so many bytes. On cancel: none are lost."""
        await trio.lowlevel.checkpoint()
        while len(self._early) < size_bytes:
            data = await self._stream.receive()
            if not data:
                raise ConnectionResetError("the other side ended the connection")
            self._early += data
        taken = bytes(self._early[:size_bytes])
        del self._early[:size_bytes]
        return taken

    async def send_frame(self, data: bytes) -> None:
        """Send bytes behind their length."""
        await self.send(len(data).to_bytes(_LENGTH_SIZE_BYTES) + data)

    async def receive_frame(self) -> bytes:
        """Return what `send_frame` sent. On cancel: the stream cannot be used any more."""
        size_bytes = int.from_bytes(await self.exactly(_LENGTH_SIZE_BYTES))
        if size_bytes > FRAME_SIZE_BYTES_MAX:
            raise ConnectionAbortedError(f"the other side sends a frame of {size_bytes} bytes")
        return await self.exactly(size_bytes)


async def pour(source: Stream, target: Stream, silence_s_max: float = math.inf) -> None:
    """Send all that one stream has to another.

    Raises:
        OSError: one of them broke, or nothing moved for so long.
    """
    while True:
        with trio.move_on_after(silence_s_max) as waited:
            if not (data := await source.receive()):
                return
            await target.send(data)
        if waited.cancelled_caught:
            raise TimeoutError(f"nothing moved for {silence_s_max:g} s")


async def splice(one: Stream, other: Stream) -> None:
    """Pass bytes in both directions, until either stream ends or breaks."""
    async with trio.open_nursery() as nursery:

        async def carry(source: Stream, target: Stream) -> None:
            with suppress(OSError):
                await pour(source, target)
            nursery.cancel_scope.cancel()

        nursery.start_soon(carry, one, other)
        nursery.start_soon(carry, other, one)


async def serve_streams(
    world: World,
    address: str,
    handle: Callable[[Stream], Awaitable[None]],
    task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Have each connection to an address handled and closed, for ever. On cancel: all of them end.

    Raises:
        RefusedError: the address cannot be used.
    """

    async def serve(stream: Stream) -> None:
        async with aclosing(stream):
            try:
                await handle(stream)
            except Exception as error:
                log.error("a connection failed", error, address=address)

    try:
        listener = await world.network.listen(address)
    except OSError as error:
        raise RefusedError(f"cannot listen on {address}: {error.strerror}") from error
    async with aclosing(listener), trio.open_nursery() as nursery:
        task_status.started()
        while True:
            try:
                stream = await listener.accept()
            except OSError as error:
                log.warning("no connection can be accepted", address=address, reason=str(error))
                await trio.sleep(_ACCEPT_BACK_OFF_S)
                continue
            if len(nursery.child_tasks) < CONNECTIONS_MAX:
                nursery.start_soon(serve, stream)
            else:
                await stream.aclose()
