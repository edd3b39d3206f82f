"""Relays bytes between two connections."""

from __future__ import annotations

import socket
from contextlib import suppress
from typing import Final, NamedTuple

import trio

from atoll.world import Stream
from atoll.world.real import SocketStream

LINGER_S: Final = 2.0
"""After one direction has ended, the other is drained, or a reset would destroy unread data."""
STALL_S: Final = 120.0
IDLE_S: Final = 0.25


class End(NamedTuple):
    """A connection: the stream of its plain text, and the socket below."""

    stream: Stream
    raw: Stream

    def send_eof(self) -> None:
        """Let the other side read to the end."""
        if isinstance(self.raw, SocketStream):
            with suppress(OSError), socket.socket(fileno=socket.dup(self.raw.descriptor())) as sock:
                sock.shutdown(socket.SHUT_WR)


async def splice(client: End, server: End, stopping: trio.Event | None = None) -> None:
    """Pass bytes both ways until the connections end. The caller closes them.

    Once `stopping` is set, it also returns as soon as no request seems to be in progress.
    """
    is_waiting, moved_s = False, trio.current_time()

    async def pump(source: End, target: End) -> None:
        nonlocal is_waiting, moved_s
        with suppress(OSError, trio.TooSlowError):
            while data := await source.stream.receive():
                with suppress(OSError), trio.fail_after(STALL_S):
                    await target.stream.send(data)
                is_waiting, moved_s = source is client, trio.current_time()
        target.send_eof()
        scope.deadline = min(scope.deadline, trio.current_time() + LINGER_S)

    async def stop_when_idle(stopping: trio.Event) -> None:
        await stopping.wait()
        while is_waiting or trio.current_time() - moved_s < IDLE_S:
            await trio.sleep(IDLE_S)
        scope.cancel()

    async with trio.open_nursery() as watching:
        scope = watching.cancel_scope
        if stopping is not None:
            watching.start_soon(stop_when_idle, stopping)
        async with trio.open_nursery() as pumps:
            pumps.start_soon(pump, client, server)
            pumps.start_soon(pump, server, client)
        scope.cancel()
