"""Accepts connections to the bus, and authenticates them."""

from __future__ import annotations

import errno
from collections.abc import Awaitable, Callable, Collection
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial

import trio

from atoll.bus.credentials import Credential, issue
from atoll.bus.handshake import HANDSHAKE_S, HELLO_BYTES_MAX, HandshakeError, authenticate
from atoll.bus.wire import Wire
from atoll.crypto.cluster_secret import Secret, versions_of, watch_retirements
from atoll.log import get_logger
from atoll.world import Listener, Stream, World
from atoll.world.real import peer_uid
from atoll.world.tls import TlsContext, secure

CONNECTIONS_MAX = 4096
ACCEPT_BACK_OFF_S = 0.1
LISTENER_SHUT = (errno.EINVAL, errno.EBADF)

log = get_logger()


@dataclass(frozen=True, slots=True)
class BusPeer:
    """A connection that has proved its identity, and waits for `welcome`.

    Attributes:
        stream: carries the wire.
        raw: the same stream, or the one below its TLS.
        exempt: for a client's connection, which has its own limit and credentials. It does not
            count towards `CONNECTIONS_MAX`, and outlasts a rotation of the secret.
    """

    credential: Credential
    wire: Wire
    stream: Stream
    raw: Stream
    exempt: Callable[[], None]


class Entrance:
    """Passes each authenticated connection to a handler, and closes it when that returns.

    Args:
        secret: the cluster's secret, from which credentials are derived.
        roles: those that may connect.
    """

    def __init__(
        self,
        world: World,
        secret: Secret,
        roles: Collection[str],
        handler: Callable[[BusPeer], Awaitable[None]],
    ) -> None:
        self._world = world
        self._secret = secret
        self._roles = roles
        self._handler = handler
        self._capacity = trio.Semaphore(CONNECTIONS_MAX)
        self._connected: dict[trio.CancelScope, Credential] = {}

    async def serve(
        self,
        listener: Listener,
        *,
        tls: TlsContext | None = None,
        uids: Collection[int] | None = None,
    ) -> None:
        """Serve those that connect, for ever.

        Args:
            listener: accepts the connections.
            tls: if given, connections use TLS.
            uids: for a Unix socket, the ids of the users that may connect.
        """
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(watch_retirements, self._secret, self._disconnect_retired)
                while True:
                    try:
                        stream = await listener.accept()
                    except OSError as error:
                        if error.errno in LISTENER_SHUT:
                            raise
                        log.warning("cannot accept an agent's connection", reason=str(error))
                        await trio.sleep(ACCEPT_BACK_OFF_S)  # errors such as EMFILE are temporary
                        continue
                    nursery.start_soon(self._serve, stream, tls, uids)
        finally:
            with trio.CancelScope(shield=True):
                await listener.aclose()

    async def _serve(
        self, raw: Stream, tls: TlsContext | None, uids: Collection[int] | None
    ) -> None:
        """Serve one connection until it ends."""
        stream = raw
        try:
            if not self._capacity.value:
                log.warning("an agent was refused", reason=f"{CONNECTIONS_MAX} are connected")
                return
            with ExitStack() as counting:
                self._capacity.acquire_nowait()
                counting.callback(self._capacity.release)
                uid = peer_uid(stream)
                find = partial(self._find, "" if uids is None or uid in uids else f"user {uid}")
                with trio.move_on_after(HANDSHAKE_S) as patience:
                    if tls is not None:
                        stream = await secure(stream, tls, server_side=True)
                    wire = Wire(stream, HELLO_BYTES_MAX)
                    credential = await authenticate(wire, find, self._world.random)
                if patience.cancelled_caught:
                    raise TimeoutError(f"no handshake within {HANDSHAKE_S:g} s")
                if not self._is_valid(credential):
                    raise HandshakeError("its key was retired during the handshake")
                with trio.CancelScope() as scope:
                    self._connected[scope] = credential
                    counting.callback(self._connected.pop, scope)
                    await self._handler(BusPeer(credential, wire, stream, raw, counting.close))
        except OSError as error:
            log.warning("an agent was refused", reason=str(error) or type(error).__name__)
        finally:
            with trio.CancelScope(shield=True):
                await stream.aclose()

    def _find(self, intruder: str, role: str, host: str) -> list[Credential]:
        if intruder:
            raise HandshakeError(f"{intruder} may not use the bus")
        if role not in self._roles:
            raise HandshakeError(f"there are no {role} agents")
        return [issue(version, role, host) for version in versions_of(self._secret).accepted]

    def _is_valid(self, credential: Credential) -> bool:
        return credential in self._find("", credential.role, credential.host)

    def _disconnect_retired(self) -> None:
        for scope, credential in self._connected.items():
            if not self._is_valid(credential):
                scope.cancel()
