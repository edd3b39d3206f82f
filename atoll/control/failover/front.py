"""Accepts clients and agents on every node of a cluster, and passes them to the active node.

Connections are relayed as bytes, so WebSockets and large bodies need nothing special. A client's
TLS ends on the node that it connected to. While no node is active, connections wait.
"""

from __future__ import annotations

import json
import math
import os
import socket
from collections.abc import Awaitable, Callable, Sequence
from contextlib import ExitStack, aclosing, suppress
from dataclasses import dataclass, field, fields
from functools import partial
from typing import Any, Final, TypeVar
from urllib.parse import urlsplit

import trio

from atoll.bus.conversation import Conversation
from atoll.bus.entrance import ACCEPT_BACK_OFF_S, CONNECTIONS_MAX, LISTENER_SHUT, BusPeer, Entrance
from atoll.bus.handshake import HANDSHAKE_S, receive_step, send_step, welcome
from atoll.bus.hub import Hub
from atoll.catalog import NodeUrls
from atoll.config import ServerSettings
from atoll.control.agents import ROOT
from atoll.control.failover.splice import LINGER_S, End, splice
from atoll.control.failover.uplink import NODE_ROLE, Client, Presence, Uplink, refuse_request
from atoll.control.tls import terminate
from atoll.crypto.cluster_secret import ClusterSecret
from atoll.crypto.node_tls import NodesSettings
from atoll.data_folder import DataFolder
from atoll.guest_access import client_address
from atoll.http import Arrival, Limits
from atoll.log import get_logger
from atoll.registry import AGENTS
from atoll.roles import RoleContext
from atoll.world.real import SocketListener, SocketStream

WAIT_S: Final = 30.0
"""Clients wait this long for a takeover. If there is none by then, they get 503 at once."""
START_WAIT_S: Final = 8.0
"""The same for a process that has not found the services since it started."""
RETRY_S: Final = 0.05
_MESSAGE: Final = "No node runs the services at the moment; try again."
_ERROR: Final = json.dumps(
    {"error": {"code": 503, "title": "Service Unavailable", "message": _MESSAGE}}
).encode()
_UNAVAILABLE: Final = (
    b"HTTP/1.1 503 Service Unavailable\r\ncontent-type: application/json\r\nretry-after: 5\r\n"
    b"connection: close\r\ncontent-length: %d\r\n\r\n%b" % (len(_ERROR), _ERROR)
)

T = TypeVar("T", Client, Presence)

log = get_logger(part="failover")


@dataclass(slots=True, eq=False)
class LocalServices:
    """The services, while they run in this process.

    Attributes:
        nursery: is cancelled together with them.
        doors: take clients' connections: the public door, and then the administrators', if any.
        hub: None if agents use a broker.
        peers: the other nodes that are connected.
    """

    nursery: trio.Nursery
    doors: Sequence[trio.MemorySendChannel[Arrival]]
    hub: Hub | None
    peers: list[Presence] = field(default_factory=list)

    async def run(self, task: Callable[[], Awaitable[object]]) -> None:
        """Run a connection's task so that it cannot outlast the lease. On cancel: it ends too."""
        done, scope = trio.Event(), trio.CancelScope()

        async def run_task() -> None:
            try:
                with suppress(OSError), scope:
                    await task()
            finally:
                done.set()

        self.nursery.start_soon(run_task)
        try:
            await done.wait()
        finally:
            scope.cancel()


class Front:
    """The listening sockets of a node.

    Attributes:
        local: set while the services run here.
        is_opening: whether they are about to.
        node_urls: `Host` header → addresses of the other nodes that have forwarded to this one.
    """

    def __init__(self, context: RoleContext, uplink: Uplink) -> None:
        self.local: LocalServices | None = None
        self.is_opening = False
        self.node_urls: dict[str, NodeUrls] = {}
        self._context = context
        self._uplink = uplink
        self._waits_until_s = trio.current_time() + START_WAIT_S
        self._server = context.sockets[0].getsockname()[:2]

    @property
    def has_given_up(self) -> bool:
        """Whether the services have been away for longer than clients wait."""
        return trio.current_time() > self._waits_until_s

    async def serve_clients(self, sockets: Sequence[socket.socket]) -> None:
        """Serve the public socket, and then the administrators', until the role has stopped."""
        async with trio.open_nursery() as clients:
            async with trio.open_nursery() as accepting:
                for index, listener in enumerate(sockets):
                    accepting.start_soon(self._accept, listener, index > 0, clients)
                while not self._context.stopping.is_set():
                    if self.local or self.is_opening or self._uplink.is_up:
                        self._waits_until_s = trio.current_time() + WAIT_S
                    with trio.move_on_after(1):
                        await self._context.stopping.wait()
                accepting.cancel_scope.cancel()
            for listener in sockets:
                listener.close()

    async def serve_bus(self, sockets: Sequence[socket.socket]) -> None:
        """Serve this machine's agents, and other machines on `sockets`, for ever."""
        world, data = self._context.world, self._context.data
        entrance = Entrance(
            world, ClusterSecret(data, world), (*AGENTS, NODE_ROLE), self._serve_peer
        )
        here = await world.network.listen(str(DataFolder(data).bus))
        tls = self._context.config[NodesSettings].server(world.clock)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(partial(entrance.serve, here, uids={ROOT, os.geteuid()}))
            for sock in sockets:
                nursery.start_soon(partial(entrance.serve, SocketListener(sock), tls=tls))

    async def _accept(
        self, listener: socket.socket, is_administrator: bool, clients: trio.Nursery
    ) -> None:
        """Accept clients. Each door has its own limit, so a crowd keeps no administrator out."""
        capacity = trio.Semaphore(
            min(self._context.config[Limits].connections_max, CONNECTIONS_MAX)
        )

        async def serve(sock: socket.socket, address: Any) -> None:
            try:
                await self._serve_client(sock, address, is_administrator)
            finally:
                capacity.release()

        while True:
            await trio.lowlevel.wait_readable(listener)
            await capacity.acquire()
            try:
                sock, address = listener.accept()
            except OSError as error:
                capacity.release()
                if error.errno in LISTENER_SHUT:
                    raise
                if not isinstance(error, (BlockingIOError, ConnectionAbortedError)):
                    log.warning("cannot accept a client's connection", reason=str(error))
                    await trio.sleep(ACCEPT_BACK_OFF_S)
            else:
                clients.start_soon(serve, sock, address)

    async def _serve_client(
        self, sock: socket.socket, address: Any, is_administrator: bool
    ) -> None:
        config, tls_version = self._context.config, 0
        with suppress(OSError, trio.TooSlowError), ExitStack() as stack:
            stack.enter_context(sock)
            if config[ServerSettings].tls_certificate:
                with sock as encrypted, trio.fail_after(config[Limits].tls_handshake_timeout_s):
                    sock, tls_version = await terminate(self._context.data, encrypted)
                stack.enter_context(sock)
            client = Client(client_address(address[0]), address[1], tls_version, is_administrator)
            if not await self._route(sock, client):
                await _refuse(SocketStream(sock))

    async def _route(self, sock: socket.socket, client: Client) -> bool:
        """Pass a client to the services; return False if there are none in time."""
        stopping = self._context.stopping
        with trio.move_on_after(WAIT_S) as waiting:
            while not await self._hand_in(sock, client):
                if self._uplink.is_up and not self.local:
                    with suppress(OSError), self._uplink.during_term():
                        async with self._uplink.forward(client) as upstream:
                            waiting.deadline = math.inf
                            stream = SocketStream(sock)
                            await splice(End(stream, stream), upstream, stopping)
                    if waiting.deadline == math.inf:
                        break
                elif stopping.is_set() or (self.has_given_up and not self.is_opening):
                    return False
                await trio.sleep(RETRY_S)
        return not waiting.cancelled_caught

    async def _hand_in(self, sock: socket.socket, client: Client) -> bool:
        """Give a connection to this process's HTTP server, if that accepts any."""
        if self.local is None:
            return False
        door = self.local.doors[-1 if client.is_administrator else 0]
        with ExitStack() as undo, suppress(trio.BrokenResourceError):
            copy, peer = undo.enter_context(sock.dup()), (client.host, client.port)
            await door.send(Arrival(copy, peer, self._server, client.tls_version))
            undo.pop_all()
            return True
        return False

    async def _serve_peer(self, peer: BusPeer) -> None:
        with suppress(OSError, trio.TooSlowError):
            if peer.credential.role == NODE_ROLE:
                await self._serve_node(peer)
            else:
                await self._serve_agent(peer)

    async def _serve_agent(self, peer: BusPeer) -> None:
        """Keep an agent waiting for its welcome, which it then gets the moment a node is active."""
        with trio.fail_after(HANDSHAKE_S):
            while not (self.local or self._uplink.is_up):
                await trio.sleep(RETRY_S)
        if self.local is None:
            with self._uplink.during_term(flush_s=0):
                async with self._uplink.connect(peer.credential) as (upstream, _):
                    await welcome(peer.wire)
                    await splice(End(peer.stream, peer.raw), upstream)
        elif self.local.hub is not None:
            await self.local.run(partial(self.local.hub.converse, peer))

    async def _serve_node(self, peer: BusPeer) -> None:
        with trio.fail_after(HANDSHAKE_S):
            await welcome(peer.wire)
            request = await receive_step(peer.wire)
            while self.is_opening:
                await trio.sleep(RETRY_S)
        match request:
            case ["forward", dict(body)]:
                await self._serve_forwarded(peer, _parse(Client, body))
            case ["watch", dict(body)] if local := self.local:
                await local.run(partial(self._serve_watcher, local, peer, _parse(Presence, body)))

    async def _serve_forwarded(self, peer: BusPeer, client: Client) -> None:
        """Relay through a pair of sockets, so that the server can lend the connection."""
        peer.exempt()  # the other node limits its clients; they must not keep agents out
        ours, theirs = socket.socketpair()
        async with aclosing(SocketStream(ours)) as stream:
            with theirs, trio.fail_after(HANDSHAKE_S):
                if not await self._hand_in(theirs, client):
                    return
            await send_step(peer.wire, "ok")
            await splice(End(peer.stream, peer.raw), End(stream, stream))

    async def _serve_watcher(self, local: LocalServices, peer: BusPeer, node: Presence) -> None:
        self.node_urls[urlsplit(node.services_url).netloc] = NodeUrls(
            node.services_url, node.store_url
        )
        local.peers.append(node)
        try:
            await send_step(peer.wire, "ok")
            await Conversation(peer.wire, refuse_request).run()
        finally:
            local.peers.remove(node)


def _parse(kind: type[T], body: dict[str, Any]) -> T:
    """Return a node's request without the fields that only a newer version knows."""
    try:
        return kind(**{one.name: body[one.name] for one in fields(kind)})
    except KeyError as error:
        raise ConnectionAbortedError(f"a node's request lacks the field {error}") from error


async def _refuse(stream: SocketStream) -> None:
    with trio.move_on_after(LINGER_S):
        request = await stream.receive()
        has_body = not request.startswith(b"HEAD ")
        await stream.send(_UNAVAILABLE if has_body else _UNAVAILABLE.removesuffix(_ERROR))
        End(stream, stream).send_eof()
        while await stream.receive():
            pass
