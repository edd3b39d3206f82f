"""The connections between the `nbd` processes of all nodes.

Each listens on a port of its own, with the store's handshake and TLS. Its node tells the port to
who asks, and that wakes a process that had no volumes so far.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import Any, Final
from weakref import WeakSet

import trio
from typing_extensions import Buffer

from atoll.crypto.cluster_secret import (
    watch_retirements,
)
from atoll.crypto.node_tls import NodesSettings
from atoll.log import get_logger
from atoll.ticking import note_activity, rest
from atoll.world import Listener, Stream, World
from atoll.world.real import SocketStream
from native.connection import NativeStream, NativeTls
from storage.model.features import VOLUME_CHANNELS
from storage.node.node import Node
from storage.node.peers import VOLUME_PORT
from storage.rpc.connection import Reply
from storage.rpc.errors import CallRefusedError, RpcError
from storage.rpc.peer import Peer
from storage.rpc.server import Handler, RpcServer
from storage.rpc.session import Session
from storage.rpc.settings import RpcSettings
from storage.rpc.tls import native_tls
from storage.rpc.trust import RETIRED_KEY
from storage.volume.channels import GREETING, HANDSHAKE_S, TICKET, Channels, connect
from storage.volume.cluster import Method
from storage.volume.errors import ERRORS, UnreachableError, error_named

LOOK_S: Final = 0.5
COPY_DEADLINE_S: Final = 20.0
DEADLINE_S: Final = 60.0
MEETING_S: Final = 3.0
_SETTINGS: Final = RpcSettings(patience_s=0.1, reconnect_s_max=0.5, bulk_connections=0)
CONNECTIONS_MAX: Final = 8192
"""Of channels, and of connections that have said nothing yet."""
_PERIODIC_CALLS: Final = ("copy.room", "copy.read")
"""Idle nodes make these too, to watch the free space and to audit open segments."""

log = get_logger()


class Links:
    """Two connections to each node: a forwarded write must not wait in front of its own copy."""

    def __init__(self, world: World, node: Node, tls: NodesSettings) -> None:
        self._addresses: dict[str, str] = {}
        self._world = world
        self._node = node
        self._tls = native_tls(tls, world.clock)
        self._peers: dict[str, tuple[Peer, Peer]] = {}
        self._streams: WeakSet[NativeStream | SocketStream] = WeakSet()

    def up(self) -> list[str]:
        """Return the other nodes that answer."""
        return [node for node, (one, other) in self._peers.items() if one.is_up and other.is_up]

    async def meet_all(self) -> None:
        """Give the nodes that run a moment to answer."""
        await self._node.peers.meet_all()
        known = self._node.peers.known
        with trio.move_on_after(MEETING_S):
            for _ in range(100):
                if all(node in self.up() for node, one in known.items() if one.is_met):
                    return
                await trio.sleep(MEETING_S / 100)

    async def call(self, node: str, method: str, arguments: tuple[Any, ...], data: Buffer) -> Reply:
        """See `storage.volume.cluster.Cluster.call`."""
        if node not in self._peers:
            raise UnreachableError(f"node {node} does not answer")
        is_copy = method.startswith("copy.")
        peer, deadline_s = self._peers[node][is_copy], COPY_DEADLINE_S if is_copy else DEADLINE_S
        try:
            (kind, value), answer, _ = await peer.call(method, arguments, deadline_s, data)
        except RpcError as error:
            raise UnreachableError(f"node {node} does not answer: {error}") from error
        if kind:
            raise error_named(kind, value)
        return Reply(value, answer)

    def _native_tls(self) -> NativeTls | None:
        return self._tls() if self._tls else None

    async def connect(self, node: str) -> NativeStream | None:
        """See `storage.volume.cluster.Cluster.connect`."""
        hello = self._peers[node][0].hello if node in self._peers else None
        if hello is None or VOLUME_CHANNELS.name not in hello.features:
            return None
        stream = await connect(self._world.network, self._addresses[node], self._native_tls())
        self._streams.add(stream)
        return stream

    async def _serve_channel(self, channels: Channels, stream: SocketStream) -> None:
        self._streams.add(stream)
        await channels.serve(stream, self._native_tls())

    def _break_channels(self, channels: Channels) -> None:
        """End what a retired key may have opened. Members open new channels when they need them."""
        channels.revoke_tickets()
        for stream in list(self._streams):
            with suppress(OSError):
                stream.shut_down()

    async def run(
        self, listener: Listener, methods: Mapping[str, Method], channels: Channels
    ) -> None:
        """Answer other nodes, and stay connected to them, until cancelled."""
        handlers = {
            name: Handler(partial(_answer, name, method)) for name, method in methods.items()
        }
        peers, tls = self._node.peers, self._tls
        server = RpcServer(self._world, peers.identity, handlers, _SETTINGS, tls)
        followed: set[str] = set()
        async with trio.open_nursery() as nursery:
            calls = _Calls(listener, partial(self._serve_channel, channels), nursery)
            on_retired = partial(self._break_channels, channels)
            nursery.start_soon(watch_retirements, peers.secret, on_retired)
            nursery.start_soon(server.serve, calls, trio.Event())
            while True:
                for node in peers.known.keys() - followed:
                    followed.add(node)
                    nursery.start_soon(self._follow, node, followed)
                await rest(LOOK_S)

    async def _follow(self, node: str, followed: set[str]) -> None:
        """Stay connected to a node as long as the rings have it."""
        while node in self._node.peers.known:
            if address := await self._ask_address(node):
                await self._connect(node, address)
            else:
                await trio.sleep(LOOK_S)
        followed.discard(node)

    async def _connect(self, node: str, address: str) -> None:
        peers, tls = self._node.peers, self._tls
        known = peers.known.get(node)
        node_id = known.peer.hello.node_id if known and known.peer.hello else None
        dial = partial(Peer, self._world, peers.identity, address, _SETTINGS, node_id, tls)
        self._peers[node] = dial(), dial()
        self._addresses[node] = address
        async with trio.open_nursery() as nursery:
            for peer in self._peers[node]:
                nursery.start_soon(peer.run)
            misses = 0
            while node in peers.known and misses * LOOK_S < _SETTINGS.handshake_s:
                await rest(LOOK_S)
                misses = 0 if node in self.up() else misses + 1
            del self._peers[node], self._addresses[node]
            nursery.cancel_scope.cancel()

    async def _ask_address(self, node: str) -> str | None:
        with suppress(RpcError):  # also a node of a release without volumes
            reply = await self._node.peers.known[node].peer.call(VOLUME_PORT, (), COPY_DEADLINE_S)
            return f"{node.rpartition(':')[0]}:{reply.value}"
        return None


class _Calls:
    """A listener without its channels, which are recognized by their first byte."""

    def __init__(
        self,
        listener: Listener,
        serve_channel: Callable[[SocketStream], Awaitable[None]],
        nursery: trio.Nursery,
    ) -> None:
        self._listener = listener
        self._serve_channel = serve_channel
        self._room = trio.Semaphore(CONNECTIONS_MAX)
        self._sorted, self._calls = trio.open_memory_channel[Stream](0)
        nursery.start_soon(self._accept_all, nursery)

    async def accept(self) -> Stream:
        return await self._calls.receive()

    async def aclose(self) -> None:
        await self._listener.aclose()

    async def _accept_all(self, nursery: trio.Nursery) -> None:
        while True:
            await self._room.acquire()
            try:
                nursery.start_soon(self._sort, await self._listener.accept())
            except OSError as error:
                log.warning("cannot accept a connection", reason=str(error))
                self._room.release()
                await trio.sleep(LOOK_S)

    async def _sort(self, stream: Stream) -> None:
        first = b""
        with suppress(OSError), trio.move_on_after(HANDSHAKE_S):
            first = await stream.peek() if isinstance(stream, SocketStream) else b""
        if isinstance(stream, SocketStream) and first == GREETING[:1]:
            await self._serve_channel(stream)
        else:
            await self._sorted.send(stream)
        self._room.release()


async def _answer(
    name: str,
    method: Method,
    session: Session,
    arguments: tuple[Any, ...],
    data: bytes | memoryview,
) -> Reply:
    if name not in _PERIODIC_CALLS:
        note_activity()
    if name == TICKET and not session.trust.is_valid:  # a channel outlasts this connection
        raise CallRefusedError(RETIRED_KEY)
    try:
        reply = await method(data, *arguments)
    except ERRORS as error:
        return Reply((type(error).__name__, str(error)))
    return Reply(("", reply.value), reply.data)
