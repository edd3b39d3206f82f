"""Accepts clients, and serves each until it leaves."""

from __future__ import annotations

import os
import select
from collections.abc import Callable
from contextlib import AsyncExitStack
from functools import partial
from typing import Final

import trio

from atoll.log import get_logger
from atoll.world import Listener, Stream
from atoll.world.real import SocketStream, peer_uid
from native.connection import NativeStream, NativeTls
from storage.volume.nbd.exports import Exports, Trust
from storage.volume.nbd.grants import Grants
from storage.volume.nbd.negotiation import Incoming, Negotiation, Offer, ProtocolError
from storage.volume.nbd.rounds import Rounds
from storage.volume.nbd.transmission import Connection

NEGOTIATION_S_MAX: Final = 30.0
CONNECTIONS_MAX: Final = 1024
SEND_BUFFER_BYTES: Final = 4 * 2**20
KEEPALIVE_S: Final = 10

log = get_logger()


async def serve(
    listener: Listener,
    exports: Exports,
    tls: NativeTls | None = None,
    grants: Grants | None = None,
) -> None:
    """Serve all who connect, for ever. On cancel: all connections are closed.

    Args:
        listener: where they do.
        exports: what is served.
        tls: if given, they are on other machines, and have to use it.
        grants: what other users of this machine may open; without it, nothing.
    """
    free, rounds = trio.Semaphore(CONNECTIONS_MAX), exports.rounds

    async def serve_and_release(stream: Stream) -> None:
        with trio.CancelScope() as scope, rounds.joined():
            await _serve_client(stream, exports, tls, grants, scope.cancel, rounds)
        free.release()

    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(rounds.run)
            while True:
                await free.acquire()
                nursery.start_soon(serve_and_release, await listener.accept())
    finally:
        with trio.CancelScope(shield=True):
            await listener.aclose()


async def _serve_client(
    stream: Stream,
    exports: Exports,
    tls: NativeTls | None,
    grants: Grants | None,
    disconnect: Callable[[], None],
    rounds: Rounds,
) -> None:
    def is_granted(export: str) -> bool:
        return grants is not None and uid is not None and grants.allows(uid, export)

    uid = peer_uid(stream)
    is_owner = uid in (None, 0, os.geteuid())
    trust = Trust.REMOTE if tls else Trust.OWNER if is_owner else Trust.LOCAL
    incoming = Incoming(NativeStream(stream) if isinstance(stream, SocketStream) else stream)
    try:
        _tune(stream)
        async with AsyncExitStack() as held:
            offer = Offer(
                partial(
                    exports.open,
                    trust=trust,
                    disconnect=disconnect,
                    has_left=partial(_has_left, stream),
                    is_granted=is_granted,
                ),
                exports.names if trust == Trust.OWNER else None,
                tls,
                exports.bitmaps if trust == Trust.OWNER else None,
            )
            with trio.fail_after(NEGOTIATION_S_MAX):
                agreement = await Negotiation(incoming, offer, held).run()
            if agreement:
                await Connection(incoming.stream, incoming, agreement, rounds).run()
    except* (EOFError, ConnectionError):
        pass  # it is gone
    except* (ProtocolError, trio.TooSlowError) as errors:
        log.warning("disconnecting an NBD client", reason=str(errors.exceptions[0]))
    except* Exception as errors:
        log.error("NBD connection failed", errors)  # others are served on
    finally:
        with trio.CancelScope(shield=True):
            await incoming.stream.aclose()


def _tune(stream: Stream) -> None:
    """Have room for large answers on this machine, and notice when another one has died."""
    if not isinstance(stream, SocketStream):
        return
    socket = trio.socket
    with socket.socket(fileno=os.dup(stream.descriptor())) as same:
        if same.family == socket.AF_UNIX:
            same.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SEND_BUFFER_BYTES)
        else:
            same.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            for option in (socket.TCP_KEEPIDLE, socket.TCP_KEEPINTVL):
                same.setsockopt(socket.IPPROTO_TCP, option, KEEPALIVE_S)


def _has_left(stream: Stream) -> bool:
    """Tell whether a client has closed its socket, even if requests are still unread."""
    if not isinstance(stream, SocketStream):
        return False
    poll = select.poll()
    is_tcp = stream.peer_uid() is None  # where a closed socket looks like one that is half open
    poll.register(stream.descriptor(), select.POLLRDHUP if is_tcp else select.POLLHUP)
    return bool(poll.poll(0))
