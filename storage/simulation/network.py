"""The simulated network: connections between machines are slow, break, or go silent.

A connection is a stream, as with TCP: bytes arrive in order and exactly once, or not at all. Each
connection has its own delay, so bytes on two connections may arrive in any order. If the link
between two machines is cut, bytes wait, as TCP repeats them until they get through. When a process
dies, its connections are closed. When a machine dies, it just goes silent.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable

import trio
from typing_extensions import Buffer

from atoll.world import Listener, Random, Stream
from storage.simulation.seeded import current_scheduler

WINDOW_BYTES = 256 * 1024
"""How many bytes one direction may have in transit; the sender has to wait with more."""
BACKLOG = 64
RETRY_S = 1.0
"""How long a machine waits before it repeats the first packet of a connection."""


class Host:
    """A machine on the network.

    Args:
        address: "name:port" at which its processes can listen for other machines.

    Attributes:
        is_up: whether it has power.
        lives: how often it lost power; it no longer knows connections from before.
        listeners: the listeners of its processes, by address.
    """

    def __init__(self, address: str) -> None:
        self.address = address
        self.is_up = True
        self.lives = 0
        self.listeners: dict[str, list[SimulatedListener]] = {}

    def lose_power(self) -> None:
        """Forget all connections and listeners."""
        self.lives += 1
        self.listeners.clear()


class Internet:
    """The network between the machines.

    Args:
        delay_s: the longest time that bytes are in transit.

    Attributes:
        hosts: by address.
        cut: pairs of hosts (from, to) between which nothing passes.
        slow_s: the additional delay between some such pairs.
    """

    def __init__(self, random: Random, delay_s: float) -> None:
        self.random = random
        self.hosts: dict[str, Host] = {}
        self.cut: set[tuple[Host, Host]] = set()
        self.slow_s: dict[tuple[Host, Host], float] = {}
        self._delay_s = delay_s
        self._waiting = trio.lowlevel.ParkingLot()
        self._open: dict[Pipe, None] = {}

    def delay_s(self, source: Host, target: Host) -> float:
        """Return how long the next bytes are in transit."""
        if source is target:
            return 0.0
        return self.random.random() * self._delay_s + self.slow_s.get((source, target), 0.0)

    def is_cut(self, source: Host, target: Host) -> bool:
        """Tell whether the link in this direction is cut."""
        return bool(self.cut) and (source, target) in self.cut

    def change(self, cut: set[tuple[Host, Host]]) -> None:
        """Cut exactly these links, and open all others."""
        self.cut = cut
        for pipe in list(self._open):
            pipe.wake()

    def connections(self) -> list[Pipe]:
        """Return the pipes of all open connections between machines."""
        return [pipe for pipe in self._open if pipe.source is not pipe.target]

    def open(self, pipe: Pipe) -> None:
        """Register a pipe."""
        self._open[pipe] = None

    def forget(self, pipe: Pipe) -> None:
        """Remove a pipe from which nobody receives any more."""
        self._open.pop(pipe, None)


class Pipe:
    """One direction of a connection.

    Attributes:
        source: the sending host.
        target: the receiving host.
        other: the pipe of the other direction.
    """

    other: Pipe

    def __init__(self, internet: Internet, source: Host, target: Host) -> None:
        self._internet = internet
        self.source = source
        self.target = target
        self._target_lives = target.lives
        self._parts: deque[tuple[float, bytes]] = deque()
        self._size_bytes = 0
        self._last_due = 0.0
        self._wakes_at = math.inf
        self._receiver = trio.lowlevel.ParkingLot()
        self._sender = trio.lowlevel.ParkingLot()
        self.has_ended = False
        self.is_broken = False
        self.is_deaf = False
        internet.open(self)

    def wake(self) -> None:
        """Wake both sides, so that they check the state again."""
        self._receiver.unpark_all()
        self._sender.unpark_all()

    def end(self) -> None:
        """Mark the end of the data."""
        self.has_ended = True
        self.wake()

    def stop_receiving(self) -> None:
        """Stop receiving; the sender is told."""
        self.is_deaf = True
        self._internet.forget(self)
        self.wake()

    def break_off(self) -> None:
        """Break the connection: lose what is in transit from some byte on, and tell both sides."""
        keep = self._internet.random.randrange(len(self._parts) + 1)
        while len(self._parts) > keep:
            self._parts.pop()
        self.is_broken = True
        self.wake()

    async def send(self, data: bytes) -> None:
        """Send data; wait only if too much is in transit."""
        while True:
            if self.is_broken or self.is_deaf or self.has_ended:
                raise ConnectionResetError("connection reset by peer")
            is_unknown = self._target_lives != self.target.lives and self.target.is_up
            if is_unknown and not self._internet.is_cut(self.source, self.target):
                self.is_broken = True  # the machine has restarted, and does not know the connection
                continue
            if self._size_bytes < WINDOW_BYTES:
                break
            await self._sender.park()
        now = trio.current_time()
        due = now + self._internet.delay_s(self.source, self.target)
        self._last_due = due = max(due, self._last_due)
        self._parts.append((due, data))
        self._size_bytes += len(data)
        if self._receiver and len(self._parts) == 1:
            self._wake_at(due)

    def _wake_at(self, due: float) -> None:
        """Wake the receiver when bytes arrive."""
        if due <= trio.current_time():
            self._receiver.unpark_all()
        elif due < self._wakes_at:
            self._wakes_at = due
            current_scheduler().call_at(due, self._arrive)

    def _arrive(self) -> None:
        self._wakes_at = math.inf
        self._receiver.unpark_all()

    async def receive(self) -> bytes:
        """Return the data that has arrived, or wait for some; empty at the end of the stream."""
        while True:
            if not self._internet.is_cut(self.source, self.target):
                now = trio.current_time()
                parts = self._parts
                if parts and parts[0][0] <= now:
                    return self._take(now)
                if self.is_broken:
                    raise ConnectionResetError("connection reset by peer")
                if parts:
                    self._wake_at(parts[0][0])
                elif self.has_ended:
                    return b""
            await self._receiver.park()

    def _take(self, now: float) -> bytes:
        parts = self._parts
        taken = [parts.popleft()[1]]
        while parts and parts[0][0] <= now:
            taken.append(parts.popleft()[1])
        data = taken[0] if len(taken) == 1 else b"".join(taken)
        self._size_bytes -= len(data)
        if self._sender:
            self._sender.unpark_all()
        return data


class SimulatedStream:
    """One end of a connection."""

    __slots__ = ("_incoming", "_network", "_outgoing", "_peeked")

    def __init__(self, network: ProcessNetwork, incoming: Pipe, outgoing: Pipe) -> None:
        self._network = network
        self._incoming = incoming
        self._outgoing = outgoing
        self._peeked = b""
        network.streams[self] = None

    async def send(self, data: Buffer, /) -> None:
        """Send all of the data."""
        self._network.check()
        await self._outgoing.send(bytes(data))

    async def receive(self) -> bytes:
        """Return some bytes; none at the end of the stream."""
        await trio.lowlevel.checkpoint_if_cancelled()
        data, self._peeked = self._peeked or await self._incoming.receive(), b""
        self._network.check()
        return data

    async def peek(self) -> bytes:
        """Return the next byte, and leave it to be received."""
        self._peeked = await self.receive()
        return self._peeked[:1]

    async def aclose(self) -> None:
        """Close the connection at once."""
        self.close()
        await trio.lowlevel.checkpoint()

    def close(self) -> None:
        """Close the connection at once."""
        if self._network.streams.pop(self, self) is None:
            self._outgoing.end()
            self._incoming.stop_receiving()

    def vanish(self) -> None:
        """Disappear without telling the other side."""
        self._network.streams.pop(self, None)
        self._incoming._internet.forget(self._incoming)


class SimulatedListener:
    """Accepts connections to a process."""

    def __init__(self, network: ProcessNetwork, address: str) -> None:
        self._network = network
        self._address = address
        self._waiting: deque[SimulatedStream] = deque()
        self._acceptor = trio.lowlevel.ParkingLot()

    def take(self, stream: SimulatedStream) -> bool:
        """Queue a new connection, unless too many are waiting."""
        if len(self._waiting) >= BACKLOG:
            return False
        self._waiting.append(stream)
        self._acceptor.unpark_all()
        return True

    @property
    def network(self) -> ProcessNetwork:
        """The network of the listening process."""
        return self._network

    async def accept(self) -> Stream:
        """Wait for the next connection."""
        await trio.lowlevel.checkpoint()
        while not self._waiting:
            await self._acceptor.park()
        return self._waiting.popleft()

    async def aclose(self) -> None:
        """Stop listening; connections that were not accepted are closed."""
        self.close()
        await trio.lowlevel.checkpoint()

    def close(self) -> None:
        """Stop listening; connections that were not accepted are closed."""
        self._network.listeners.pop(self, None)
        listening = self._network.host.listeners.get(self._address, [])
        if self in listening:
            listening.remove(self)
        while self._waiting:
            self._waiting.popleft().close()


class ProcessNetwork:
    """The network as one process uses it; its connections end when it dies.

    Args:
        internet: the network between the machines.
        host: the process's machine.
        check: raises an error if the process is dead.

    Attributes:
        streams: the open connections.
        listeners: the open listeners.
    """

    def __init__(self, internet: Internet, host: Host, check: Callable[[], None]) -> None:
        self._internet = internet
        self.host = host
        self.check = check
        self.streams: dict[SimulatedStream, None] = {}
        self.listeners: dict[SimulatedListener, None] = {}

    async def connect(self, address: str) -> Stream:
        """Connect to an address; if the machine does not answer, keep waiting."""
        self.check()
        host = self.host if "/" in address else self._internet.hosts.get(address)
        if host is None:
            raise ConnectionRefusedError(f"nobody at {address}")
        await trio.sleep(self._internet.delay_s(self.host, host))
        while not self._answers(host):
            await trio.sleep(RETRY_S)
        self.check()
        listening = host.listeners.get(address)
        if not listening:
            raise ConnectionRefusedError(f"nobody at {address}")
        chosen = listening[self._internet.random.randrange(len(listening))]
        there, back = (
            Pipe(self._internet, self.host, host),
            Pipe(self._internet, host, self.host),
        )
        there.other, back.other = back, there
        if not chosen.take(SimulatedStream(chosen.network, there, back)):
            raise ConnectionRefusedError(f"too many wait at {address}")
        return SimulatedStream(self, back, there)

    def _answers(self, host: Host) -> bool:
        is_cut = self._internet.is_cut
        return host.is_up and not is_cut(self.host, host) and not is_cut(host, self.host)

    async def listen(self, address: str) -> Listener:
        """Listen at an address; several processes of the machine may do so."""
        await trio.lowlevel.checkpoint()
        self.check()
        listener = SimulatedListener(self, address)
        listening = self.host.listeners.setdefault(address, [])
        if "/" in address:
            listening.clear()
        listening.append(listener)
        self.listeners[listener] = None
        return listener

    def die(self, *, with_machine: bool) -> None:
        """End all connections. The kernel closes them, unless the machine is dead as well."""
        for listener in list(self.listeners):
            listener.close()
        for stream in list(self.streams):
            if with_machine:
                stream.vanish()
            else:
                stream.close()
