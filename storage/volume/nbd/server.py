"""Accepts clients, and serves each until it leaves."""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import AsyncExitStack
from functools import partial
from typing import Final

import trio

from atoll.log import get_logger
from atoll.world import Listener, Stream
from atoll.world.real import peer_uid
from atoll.world.tls import TlsContext
from storage.volume.nbd.exports import Exports, Trust
from storage.volume.nbd.negotiation import Incoming, Negotiation, Offer, ProtocolError
from storage.volume.nbd.transmission import Connection

NEGOTIATION_S_MAX: Final = 30.0
CONNECTIONS_MAX: Final = 1024

log = get_logger()


async def serve(listener: Listener, exports: Exports, tls: TlsContext | None = None) -> None:
    """Serve all who connect, for ever. On cancel: all connections are closed.

    Args:
        listener: where they do.
        exports: what is served.
        tls: if given, they are on other machines, and have to use it.
    """
    free = trio.Semaphore(CONNECTIONS_MAX)

    async def serve_and_release(stream: Stream) -> None:
        with trio.CancelScope() as scope:
            await _serve_client(stream, exports, tls, scope.cancel)
        free.release()

    try:
        async with trio.open_nursery() as nursery:
            while True:
                await free.acquire()
                nursery.start_soon(serve_and_release, await listener.accept())
    finally:
        with trio.CancelScope(shield=True):
            await listener.aclose()


async def _serve_client(
    stream: Stream, exports: Exports, tls: TlsContext | None, disconnect: Callable[[], None]
) -> None:
    is_owner = peer_uid(stream) in (None, 0, os.geteuid())
    trust = Trust.REMOTE if tls else Trust.OWNER if is_owner else Trust.LOCAL
    incoming = Incoming(stream)
    try:
        async with AsyncExitStack() as held:
            offer = Offer(
                partial(exports.open, trust=trust, disconnect=disconnect),
                exports.names if trust == Trust.OWNER else None,
                tls,
            )
            with trio.fail_after(NEGOTIATION_S_MAX):
                agreement = await Negotiation(incoming, offer, held).run()
            if agreement:
                await Connection(incoming.stream, incoming, agreement).run()
    except* (EOFError, ConnectionError):
        pass  # it is gone
    except* (ProtocolError, trio.TooSlowError) as errors:
        log.warning("a client of volumes is cut off", reason=str(errors.exceptions[0]))
    except* Exception as errors:
        log.error("serving a client of volumes failed", errors)  # others are served on
    finally:
        with trio.CancelScope(shield=True):
            await stream.aclose()
