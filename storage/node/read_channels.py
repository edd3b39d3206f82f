"""Opens the connections over which the native readers of two nodes exchange records and payloads.

1. The client connects to the port for nodes, and sends `GREETING`, which has the version.
2. If nodes use TLS, both sides verify each other's certificate.
3. Both make the handshake of calls, and so prove that they have the cluster's key.
4. C takes the connection over; native/src/store/wire.h has its messages.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import aclosing
from dataclasses import dataclass
from typing import Any, Final

import trio

from atoll.crypto.certificates import Certificates
from atoll.log import get_logger
from atoll.ticking import rest
from atoll.world import Stream, World
from atoll.world.real import SocketStream
from native.connection import NativeStream, NativeTls
from native.store import NO_CHANNEL, Channel, Reader, Traffic
from storage.model.features import READ_CHANNELS
from storage.node.peers import Peers
from storage.rpc.errors import PeerRefusedError, ProtocolError
from storage.rpc.handshake import HANDSHAKE_BYTES_MAX, Handshake
from storage.rpc.trust import Trust
from storage.rpc.wire import Wire

GREETING: Final = b"READCHAN\x01\0\0\0"
"""No other protocol of the port starts with its first byte."""
HANDSHAKE_S: Final = 5.0
CHECK_INTERVAL_S: Final = 0.5
RETRY_S_MAX: Final = 30.0
SERVED_MAX: Final = 1024
SILENCE_S: Final = 20
"""Channels have no heartbeat, so the kernel has to notice that a link or firewall drops one."""
IDLE_S_MAX: Final = 900.0
"""A server closes an unused channel, which frees its buffers and any payloads that are open."""
log = get_logger()


@dataclass(slots=True)
class _Open:
    """An open channel, and when its count of messages last changed."""

    channel: Channel
    trust: Trust
    heard_at: float
    messages: int = 0


class ReadChannels:
    """The channels of one process, to and from other nodes.

    Attributes:
        on_change: is called when a channel to another node has opened.
    """

    def __init__(
        self, world: World, peers: Peers, reader: Reader, tls: Certificates[NativeTls] | None
    ) -> None:
        self._world = world
        self._peers = peers
        self._reader = reader
        self._tls = tls
        self._clients: dict[tuple[str, Traffic], _Open] = {}
        self._served: list[_Open] = []
        self._connecting: set[tuple[str, Traffic]] = set()
        self._is_running = False
        self.on_change: Callable[[], None] = lambda: None

    def pointers(self, address: str) -> list[Any]:
        """Return the `struct store_channel *` to a node for each kind of traffic."""
        opened = (self._clients.get((address, kind)) for kind in Traffic)
        return [NO_CHANNEL if one is None else one.channel.pointer for one in opened]

    async def run(self) -> None:
        """Stay connected to all nodes that accept channels, until cancelled; then close all."""
        self._is_running = True
        try:
            async with trio.open_nursery() as nursery:
                while True:
                    self.close_ended()
                    for address in filter(self._accepts, self._peers.known):
                        wanted = {(address, kind) for kind in Traffic}
                        for key in wanted - self._clients.keys() - self._connecting:
                            self._connecting.add(key)
                            nursery.start_soon(self._keep_trying, key)
                    await rest(CHECK_INTERVAL_S)
        finally:
            self._is_running = False
            for one in (*self._clients.values(), *self._served):
                self._reader.close_channel(one.channel)

    def _accepts(self, address: str) -> bool:
        known = self._peers.known.get(address)
        hello = known.peer.hello if known is not None and known.peer.is_up else None
        return hello is not None and READ_CHANNELS.name in hello.features

    def close_ended(self) -> None:
        """Close the channels that are broken or abandoned, or whose key was retired."""
        now = trio.current_time()
        for key, one in list(self._clients.items()):
            if one.channel.messages < 0 or not one.trust.is_valid or not self._accepts(key[0]):
                self._reader.close_channel(self._clients.pop(key).channel)
        for one in list(self._served):
            if one.channel.messages != one.messages:
                one.messages, one.heard_at = one.channel.messages, now
            if one.messages < 0 or not one.trust.is_valid or now - one.heard_at > IDLE_S_MAX:
                self._served.remove(one)
                self._reader.close_channel(one.channel)

    async def _keep_trying(self, key: tuple[str, Traffic]) -> None:
        """Connect, with growing pauses: a node whose native reads are off refuses each attempt."""
        pause_s = CHECK_INTERVAL_S
        while self._accepts(key[0]):
            try:
                with trio.fail_after(HANDSHAKE_S):
                    await self._connect(key)
                break
            except (OSError, ProtocolError, PeerRefusedError, trio.TooSlowError) as error:
                log.debug("cannot open a read channel; will retry", node=key[0], reason=str(error))
            await trio.sleep(pause_s)
            pause_s = min(2 * pause_s, RETRY_S_MAX)
        self._connecting.discard(key)

    async def _connect(self, key: tuple[str, Traffic]) -> None:
        async with aclosing(await self._world.network.connect(key[0])) as socket:
            if not isinstance(socket, SocketStream):
                raise ConnectionRefusedError("a channel needs a real socket")
            socket.detect_silence(SILENCE_S)
            await (stream := NativeStream(socket)).send(GREETING)
            handshake = await self._prepare(stream, key[0], is_server=False)
            await handshake.call(None, HANDSHAKE_BYTES_MAX)
            channel = self._reader.open_channel(stream, is_server=False)
            self._clients[key] = _Open(channel, handshake.trust, trio.current_time())
            self.on_change()

    async def _prepare(self, stream: NativeStream, address: str, *, is_server: bool) -> Handshake:
        if self._tls is not None:
            await stream.secure(self._tls(), server_side=is_server)
        wire = Wire(stream, HANDSHAKE_BYTES_MAX)
        return Handshake(wire, self._peers.identity, self._world.random, address)

    async def accept(self, socket: SocketStream) -> None:
        """Take over a new connection. The caller sets a deadline, and closes it.

        Raises:
            OSError, ProtocolError, PeerRefusedError: the handshake failed.
        """
        self._check_capacity()  # a client backs off only if its handshake fails
        socket.allow_unsent()
        socket.detect_silence(SILENCE_S)
        stream = NativeStream(socket)
        if await stream.receive_exactly(len(GREETING)) != GREETING:
            raise ProtocolError("a read channel of an unknown version")
        handshake = await self._prepare(stream, "a node", is_server=True)
        await handshake.serve(HANDSHAKE_BYTES_MAX)
        self._check_capacity()
        channel = self._reader.open_channel(stream, is_server=True)
        self._served.append(_Open(channel, handshake.trust, trio.current_time()))

    def _check_capacity(self) -> None:
        if not self._is_running or len(self._served) >= SERVED_MAX:
            raise ConnectionRefusedError("no further read channel can be served")


async def divert_read_channel(channels: ReadChannels | None, stream: Stream) -> bool:
    """Take a new connection if it is a read channel; return whether it is. See `RpcServer`.

    Args:
        channels: None if native reads are off; then the connection is dropped.
    """
    if not isinstance(stream, SocketStream) or await stream.peek() != GREETING[:1]:
        return False
    if channels is not None:
        await channels.accept(stream)
    return True
