"""A node's connections to the bus port of the active node.

A node authenticates as agents do, with the role `NODE_ROLE`, and sends one request:

    ["watch", {…}]     stays open while the services run there; see `Presence`
    ["forward", {…}]   a client's plain bytes follow; see `Client`

The active node answers ["ok"]. Any other node closes the connection.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from contextlib import aclosing, asynccontextmanager, contextmanager, suppress
from dataclasses import asdict, dataclass
from typing import Any, Final

import trio

from atoll.bus.conversation import Conversation
from atoll.bus.credentials import Credential
from atoll.bus.handshake import HANDSHAKE_S, greet, receive_step, send_step
from atoll.bus.interface import Body
from atoll.bus.wire import Wire
from atoll.control.failover.election import HURRY_S, Election
from atoll.control.failover.splice import End
from atoll.failures import InvalidError
from atoll.world import World
from atoll.world.tls import TlsContext, secure

NODE_ROLE: Final = "node"
RETRY_S_MIN: Final = 0.1
RETRY_S_MAX: Final = 1.0
FLUSH_S: Final = 1.0
"""Connections outlive their term by this much, for responses that are still on their way."""


@dataclass(frozen=True, slots=True)
class Presence:
    """How a node introduces itself to the active one.

    Attributes:
        is_standby: whether it could take over now.
        services_url: where its clients reach the services.
        store_url: where its clients reach the store.
    """

    node_id: str
    name: str
    is_standby: bool
    services_url: str
    store_url: str


@dataclass(frozen=True, slots=True)
class Client:
    """A client, as the node that accepted its connection saw it.

    Attributes:
        tls_version: 0 without TLS.
        is_administrator: whether it came to `control.admin_listen`.
    """

    host: str
    port: int
    tls_version: int
    is_administrator: bool


async def refuse_request(_request: Mapping[str, Any]) -> Body:
    """Answer a request on a connection that carries only heartbeats."""
    await trio.lowlevel.checkpoint()
    raise InvalidError("This connection takes no requests.")


class Uplink:
    """Finds the active node, and connects to it.

    Attributes:
        is_up: whether the holder of the lease is reachable and runs the services.
        problem: why the last attempt to reach it failed.
    """

    def __init__(
        self,
        world: World,
        election: Election,
        credential: Callable[[], Credential],
        tls: TlsContext | None,
    ) -> None:
        self.is_up = False
        self.problem = ""
        self._world = world
        self._election = election
        self._credential = credential
        self._tls = tls
        self._term = 0
        self._scopes: dict[trio.CancelScope, float] = {}

    async def run(self, presence: Callable[[], Presence], on_up: Callable[[], None]) -> None:
        """Stay connected to whichever other node is active, for ever."""
        while True:
            lease, introduction = self._election.lease, presence()
            if self._term_read() != self._term:
                self._term = self._term_read()
                for scope, flush_s in self._scopes.items():
                    scope.deadline = min(scope.deadline, trio.current_time() + flush_s)
            async with trio.open_nursery() as nursery:
                if lease and lease.address and lease.holder != introduction.node_id:
                    nursery.start_soon(self._watch, introduction, on_up)
                while self._term_read() == self._term and presence() == introduction:
                    with trio.move_on_after(RETRY_S_MAX):
                        await self._election.update.wait()
                nursery.cancel_scope.cancel()

    def _term_read(self) -> int:
        return self._election.lease.term if self._election.lease else 0

    async def _watch(self, presence: Presence, on_up: Callable[[], None]) -> None:
        since_s = trio.current_time()
        while True:
            try:
                async with self._request("watch", asdict(presence)) as (_, wire):
                    self.is_up, self.problem = True, ""
                    on_up()
                    await Conversation(wire, refuse_request).run()
                self._election.hurry()
                since_s = trio.current_time()
            except OSError as error:
                self.problem = str(error) or type(error).__name__
            finally:
                self.is_up = False
            is_recent = trio.current_time() - since_s < HURRY_S
            await trio.sleep(RETRY_S_MIN if is_recent else RETRY_S_MAX)

    @contextmanager
    def during_term(self, flush_s: float = FLUSH_S) -> Iterator[None]:
        """Cancel the block once another term has begun, so that the old one commands nobody."""
        with trio.CancelScope() as scope:
            self._scopes[scope] = flush_s
            try:
                yield
            finally:
                del self._scopes[scope]

    @asynccontextmanager
    async def forward(self, client: Client) -> AsyncIterator[End]:
        """Open a connection for a client; raises OSError unless the active node accepts it."""
        async with self._request("forward", asdict(client)) as (end, _):
            yield end

    @asynccontextmanager
    async def connect(self, credential: Credential) -> AsyncIterator[tuple[End, Wire]]:
        """Open a connection as an agent or a node; raises OSError unless it is accepted."""
        lease = self._election.lease
        if lease is None or not lease.address:
            raise ConnectionRefusedError("no node runs the services")
        with _within_handshake():
            raw = await self._world.network.connect(lease.address)
        async with aclosing(raw):
            with _within_handshake():
                stream = raw if self._tls is None else await secure(raw, self._tls)
                wire = Wire(stream)
                await greet(wire, credential, self._world.random)
            yield End(stream, raw), wire

    @asynccontextmanager
    async def _request(self, verb: str, body: Body) -> AsyncIterator[tuple[End, Wire]]:
        async with self.connect(self._credential()) as (end, wire):
            with _within_handshake():
                await send_step(wire, verb, body)
                if await receive_step(wire) != ["ok"]:
                    raise ConnectionRefusedError("it does not run the services")
            yield end, wire


@contextmanager
def _within_handshake() -> Iterator[None]:
    with suppress(trio.TooSlowError), trio.fail_after(HANDSHAKE_S):
        yield
        return
    raise TimeoutError(f"no handshake within {HANDSHAKE_S:g} s")
