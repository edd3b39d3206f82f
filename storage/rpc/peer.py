"""The connections of this process to another node, which are made again when they end."""

from __future__ import annotations

from contextvars import copy_context
from typing import Any
from weakref import WeakKeyDictionary

import trio
from typing_extensions import Buffer

from atoll.fairness.priority import Priority
from atoll.log import get_logger
from atoll.world import Stream, World
from atoll.world.real import SocketStream
from storage.rpc.connection import Connection, Reply
from storage.rpc.errors import NotSentError, PeerRefusedError, ProtocolError
from storage.rpc.handshake import HANDSHAKE_BYTES_MAX, Handshake, Identity
from storage.rpc.hello import Hello
from storage.rpc.settings import RpcSettings
from storage.rpc.tls import RpcTls, secure
from storage.rpc.wire import Wire

log = get_logger()


class Peer:
    """A node at one address.

    Small calls and commits share one connection. Large bodies use other connections, so that small
    calls do not wait behind them. Requests with priority get a further one during an overload.

    Args:
        world: network and random numbers.
        address: "host:port", or the path of a Unix socket.
        settings: limits.
        node_id: the id that the other side must have, if any.
        tls: if given, connections use TLS.

    Attributes:
        round_trip_s: the shortest recent one, if the owner measures it. Load does not raise it.
    """

    def __init__(
        self,
        world: World,
        identity: Identity,
        address: str,
        settings: RpcSettings,
        node_id: str | None = None,
        tls: RpcTls | None = None,
    ) -> None:
        self.address = address
        self.round_trip_s = 0.0
        dial = _Dial(world, identity, address, settings, node_id, tls)
        self._small = _Link(dial, is_lazy=False)
        self._bulk = [_Link(dial, is_lazy=True) for _ in range(settings.bulk_connections)]
        self._dial = dial
        self._express: _Link | None = None
        self._routes: WeakKeyDictionary[Priority, Connection | None] = WeakKeyDictionary()
        self._nursery: trio.Nursery | None = None
        self._context = copy_context()

    @property
    def is_up(self) -> bool:
        """Whether a small call would be sent immediately."""
        connection = self._small.connection
        return connection is not None and connection.is_open

    @property
    def has_mail(self) -> bool:
        """Whether small calls are queued and will be sent together."""
        connection = self._small.connection
        return connection is not None and connection.has_mail

    @property
    def ready(self) -> Connection | None:
        """The connection for small calls, if one more can start without waiting."""
        connection = self._small.connection
        if connection is None or not connection.is_open or connection.is_full:
            return None
        return connection

    @property
    def hello(self) -> Hello | None:
        """The last hello of the other side; None before the first connection."""
        return self._small.hello

    @property
    def trouble(self) -> str:
        """Why there is no connection; empty if there is one."""
        return "" if self.is_up else self._small.trouble or "not connected yet"

    @property
    def has_failed(self) -> bool:
        """Whether the last connection, or attempt to connect, has failed."""
        return bool(self._small.trouble) and not self.is_up

    @property
    def refusal(self) -> str:
        """Why one side refused the last attempt to connect; empty if none did."""
        return self._small.refusal

    async def run(self) -> None:
        """Keep the connections up until cancelled.

        On cancel: calls that were sent have an unknown outcome.
        """
        async with trio.open_nursery() as nursery:
            for link in (self._small, *self._bulk):
                nursery.start_soon(link.run)
            self._nursery, self._express = nursery, None

    def express(self, priority: Priority) -> Connection | None:
        """Return the connection for a request with priority; None if it must use the usual one.

        No request waits for this connection to be made. A request keeps its first route even after
        it has lost its priority, because its calls could otherwise overtake each other.
        """
        if priority not in self._routes:
            self._routes[priority] = self._open_express() if priority.is_active else None
        connection = self._routes[priority]
        return connection if connection is not None and connection.is_open else None

    def _open_express(self) -> Connection | None:
        if self._nursery is None or not self._nursery.child_tasks:  # it is not running
            return None
        if self._express is None:
            self._express = _Link(self._dial, is_lazy=True)
            # The task outlives the current request, so it must not inherit its context.
            self._context.run(self._nursery.start_soon, self._express.run)
        self._express.request()
        return self._express.connection

    async def call(
        self, method: str, arguments: tuple[Any, ...], deadline_s: float, data: Buffer = b""
    ) -> Reply:
        """Call a method. On cancel: the other side is told to stop; the outcome is unknown.

        Raises:
            NotSentError: there is no connection, or no room for the call.
            BrokenError: the connection broke after the call was sent.
            TimedOutError: the deadline passed before the answer came.
            RpcError: the other side answered with this error.
        """
        connection = self._small.connection
        if connection is None or not connection.is_open:
            deadline = trio.current_time() + deadline_s
            connection = await self._small.connected(deadline)
            deadline_s = deadline - trio.current_time()
        return await connection.call(method, arguments, deadline_s, data)

    async def probe(self, method: str, arguments: tuple[Any, ...], deadline_s: float) -> Reply:
        """Like `call`, but never wait for other calls; for a method that is answered at once."""
        deadline = trio.current_time() + deadline_s
        connection = await self._small.connected(deadline)
        return await connection.start(method, arguments, deadline).wait()

    async def meet(self, deadline_s: float) -> Hello:
        """Wait for a connection, and return the other side's hello; raises NotSentError."""
        return (await self._small.connected(trio.current_time() + deadline_s)).hello

    async def bulk(self, deadline_s: float) -> Connection:
        """Return the least used connection for large bodies.

        A caller that keeps it must count itself in `Connection.users`.

        Raises:
            NotSentError: no connection was ready in time.
        """
        link = min(self._bulk, key=_users)
        return await link.connected(trio.current_time() + deadline_s)


def _users(link: _Link) -> int:
    return 0 if link.connection is None else link.connection.users


class _Dial:
    """How to make a connection."""

    def __init__(
        self,
        world: World,
        identity: Identity,
        address: str,
        settings: RpcSettings,
        node_id: str | None,
        tls: RpcTls | None,
    ) -> None:
        self.world = world
        self.address = address
        self.settings = settings
        self._identity = identity
        self._node_id = node_id
        self._tls = tls

    async def connect(self) -> Connection:
        """Connect and shake hands.

        Raises:
            PeerRefusedError: one side refused the other.
            ProtocolError: the other side is no node.
            OSError: the other side does not answer, or not in time.
        """
        with trio.move_on_after(self.settings.handshake_s):
            stream: Stream = await self.world.network.connect(self.address)
            try:
                if isinstance(stream, SocketStream):
                    stream.allow_unsent()  # or a large frame takes a system call for each segment
                if self._tls is not None:
                    stream = await secure(stream, self._tls)
                wire = Wire(stream, HANDSHAKE_BYTES_MAX)
                shake = Handshake(wire, self._identity, self.world.random, self.address)
                hello = await shake.call(self._node_id, self.settings.message_bytes_max)
            except BaseException:
                with trio.CancelScope(shield=True):
                    await stream.aclose()
                raise
            return Connection(wire, hello, shake.trust, self.address, self.settings)
        raise TimeoutError(f"no handshake within {self.settings.handshake_s:g} s")


class _Link:
    """One of a peer's connections, which is replaced when it ends.

    A lazy one is made on demand, and closed when it was not used for a while.
    """

    def __init__(self, dial: _Dial, *, is_lazy: bool) -> None:
        self._dial = dial
        self._settings = dial.settings
        self._is_lazy = is_lazy
        self._wanted = trio.Event()
        self._changed = trio.Event()
        self._lost_at = trio.current_time()
        self.refusal = ""
        self.connection: Connection | None = None
        self.hello: Hello | None = None
        self.trouble = ""
        if not is_lazy:
            self._wanted.set()

    def request(self) -> None:
        """Start to connect, if the link is idle."""
        if not self._wanted.is_set():
            self._wanted.set()
            self._lost_at = trio.current_time()

    async def connected(self, deadline: float) -> Connection:
        """Return the connection; wait for it unless an attempt was refused or it takes too long.

        Raises:
            PeerRefusedError: one side refuses the other.
            NotSentError: there was no connection in time.
        """
        address = self._dial.address
        if self.connection is None or not self.connection.is_open:
            self.request()
        while True:
            connection = self.connection
            if connection is not None and connection.is_open:
                return connection
            if self.refusal:
                raise PeerRefusedError(address, self.refusal, by_peer=False)
            patience = min(deadline, self._lost_at + self._settings.patience_s)
            if trio.current_time() >= patience:
                reason = self.trouble or "no connection yet"
                raise NotSentError(f"{address} cannot be reached: {reason}")
            with trio.move_on_at(patience):
                await self._changed.wait()

    async def run(self) -> None:
        """Make connections until cancelled. An old one stays until its last call is answered."""
        self._lost_at = trio.current_time()
        async with trio.open_nursery() as nursery:
            while True:
                await self._wanted.wait()
                connection = await self._connect()
                self.connection, self.hello = connection, connection.hello
                self.trouble = self.refusal = ""
                self._tell()
                nursery.start_soon(self._carry, connection)
                if self._is_lazy:
                    nursery.start_soon(self._close_idle, connection)
                await connection.closing.wait()
                self.connection = None
                self._lost_at = trio.current_time()

    async def _connect(self) -> Connection:
        delay_s = self._settings.reconnect_s_min
        while True:
            try:
                return await self._dial.connect()
            except PeerRefusedError as error:
                self.refusal = error.reason
                self._note(str(error))
                delay_s = self._settings.reconnect_s_max  # only an operator can solve this
            except (OSError, ProtocolError) as error:
                self.refusal = ""
                self._note(str(error) or type(error).__name__)
            self._tell()
            await trio.sleep(delay_s * (0.5 + self._dial.world.random.random()))
            delay_s = min(2 * delay_s, self._settings.reconnect_s_max)

    def _note(self, trouble: str) -> None:
        """Log why we cannot connect, once for each reason."""
        if trouble != self.trouble:
            self.trouble = trouble
            log.warning("no connection to a node", address=self._dial.address, reason=trouble)

    def _tell(self) -> None:
        self._changed.set()
        self._changed = trio.Event()

    async def _carry(self, connection: Connection) -> None:
        reason = await connection.run()
        if reason:
            self.trouble = reason
            log.warning(
                "connection to a node ended",
                address=self._dial.address,
                node=connection.hello.node_id,
                reason=reason,
            )

    async def _close_idle(self, connection: Connection) -> None:
        idle_s_max = self._settings.bulk_idle_s_max
        while connection.is_open:
            with trio.move_on_after(idle_s_max):
                await connection.closing.wait()
            is_unused = trio.current_time() - connection.used_at >= idle_s_max
            # After a break, `run` may be waiting for the event that this would replace.
            if connection.is_open and connection.is_idle and is_unused:
                self._wanted = trio.Event()
                connection.retire()
