"""The other nodes of the cluster: connections to them, and their devices as replicas."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, MutableMapping
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import trio

from atoll.cluster import Cluster
from atoll.crypto.cluster_secret import (
    Derived,
    Secret,
    Versions,
)
from atoll.errors import RefusedError
from atoll.log import get_logger
from atoll.ticking import note_activity, rest
from atoll.world import World
from ring import Device
from storage.model.latency import Meter, PacketLoss, is_lossy
from storage.node.addresses import is_moving
from storage.node.duplicates import (
    DISPLACED,
    DUPLICATE,
    check_caller,
    check_displaced,
    check_returning,
    check_self,
    check_server,
)
from storage.placement.epochs import Epochs
from storage.placement.node_file import NodeIdentity, rpc_address
from storage.placement.rings import Rings
from storage.placement.rollback import CommitHistory, parse_history
from storage.replica.absent import AbsentReplica
from storage.replica.interface import Replica
from storage.rpc.errors import RpcError
from storage.rpc.handshake import Identity
from storage.rpc.hello import Hello, handshake_key, salt_fingerprint
from storage.rpc.peer import Peer
from storage.rpc.remote import RemoteReplica
from storage.rpc.remote_payload import ReadAhead
from storage.rpc.settings import RpcSettings
from storage.rpc.tls import RpcTls

STANDING = "node"
"""The method that reports the state of a node.

The call takes the numbers of the caller's devices. The answer has the own devices of the node that
is called (number → device id, commits), the epoch of its rings, its physical time in nanoseconds,
the physical time of the latest timestamp that it knows in milliseconds, and what it remembers about
the devices of the caller (in the same form as its own). If the caller's hello has an address, the
answer ends with the caller's address according to those rings. The answer's data, which 0.4.0
ignores, is the `DiskHistory` of both nodes' devices.
"""
RINGS = "rings"
"""The method that returns a node's rings, as the bytes of their file."""
REPORT = "report"
"""The method that reports the state of a node's processes; see `storage.node.report`."""
SIZES = "sizes"
"""The method that returns the bytes of payload in some ranges of hashes on a device."""
VOLUME_PORT = "volume_port"
"""The method that returns the port on which a node's `nbd` process answers those of others."""
LOOK_DEADLINE_S = 5.0
LOOK_INTERVAL_S = 1.0
MEETING_S = 2.0
CLOCK_CHANGE_S_MIN = 1.0
CLOCK_AGE_S_MAX = 30.0
"""How long the reading of a node's clock counts. An idle node asks every `IDLE_TICK_S`."""
log = get_logger()


@dataclass(slots=True)
class Known:
    """A node that the rings name.

    Attributes:
        peer: the connections to it.
        devices: device number → device id, as it last reported.
        epoch: the epoch of its rings, as it last reported.
        our_address: this node's address in those rings; empty if they have none, None if unknown.
        clock_ahead_s: how far its clock is ahead of ours.
        clock_offset_s: its time minus our monotonic time, which no jump of our clock changes.
        latest_offset_s: the latest timestamp that it knows, minus our monotonic time.
        heard_at: when it last reported, by trio's clock.
        is_met: whether it has ever answered.
        link: the round trips of the requests for its state.
        loss: of the connection for small calls. Large transfers would cause loss themselves.
    """

    peer: Peer
    devices: dict[int, str] = field(default_factory=dict)
    epoch: int = 0
    our_address: str | None = None
    clock_ahead_s: float = 0.0
    clock_offset_s: float = 0.0
    latest_offset_s: float = 0.0
    heard_at: float = -math.inf
    is_met: bool = False
    link: Meter = field(default_factory=Meter)
    loss: PacketLoss = field(default_factory=PacketLoss)


class Peers:
    """All other nodes.

    Args:
        world: network, random numbers.
        cluster: secrets.
        replicas: the replicas of the cluster, by number; this class maintains those of other nodes.
        settings: for the connections.
        epochs: tracks which versions of the rings are in use by requests.
        tls: if given, connections use TLS.
        past: the commit history of all devices; None for a process that only reports status.
        look_back: is called when a node has reported the past of our devices, before we work with
            it.
        required: returns the names of the features without which a node is refused.
        secret: follows rotations; None for a command that is over in a moment.
        routes: see `storage.node.routes`.

    Attributes:
        on_clock_change: is called when a node's clock turns out to differ from what was known,
            before its devices are used.
        routes: those whose old address the rings still have.
    """

    def __init__(
        self,
        world: World,
        cluster: Cluster,
        node: NodeIdentity,
        replicas: MutableMapping[int, Replica],
        settings: RpcSettings,
        epochs: Epochs,
        tls: RpcTls | None = None,
        past: CommitHistory | None = None,
        look_back: Callable[[], None] = lambda: None,
        required: Callable[[], frozenset[str]] = frozenset,
        secret: Secret | None = None,
        routes: Mapping[str, str] | None = None,
    ) -> None:
        self.routes = routes or {}
        self._required = required
        self._tls = tls
        self._past = past
        self._look_back = look_back
        self._world = world
        self._cluster = cluster
        self._node = node
        self._replicas = replicas
        self._settings = settings
        self._epochs = epochs
        self._read_ahead = ReadAhead()
        self._rings: Rings | None = None
        self._listed_epoch: int | None = None  # None while this node is moving
        self._duplicate = ""  # outlives the connection that revealed it
        self._others: list[str] = []
        self._scopes: dict[str, trio.CancelScope] = {}
        self._changed = trio.Event()
        self._meetings = trio.lowlevel.ParkingLot()
        self.links: dict[int, Meter] = {}  # by device
        self.lossy: set[int] = set()  # the devices whose links lose packets
        self.known: dict[str, Known] = {}
        self.on_clock_change: Callable[[], None] = lambda: None
        self.secret = secret or Versions.of(cluster).current
        self.identity = Identity(
            self._hello, Derived(self.secret, handshake_key), self._check_caller
        )

    def _hello(self) -> Hello:
        return Hello(
            self._cluster.cluster_id,
            self._node.node_id,
            salt_fingerprint(bytes.fromhex(self._cluster.hash_salt)),
            {} if self._rings is None else self._rings.versions,
            required=self._required(),
            number=self._node.number,
            address=self._node.address,
            epoch=self._listed_epoch,
        )

    def _connected(self, address: str) -> Hello | None:
        if address == self._node.address:
            return self._hello()
        known = self.known.get(address)
        return known.peer.hello if known and known.peer.is_up else None

    def _check_caller(self, hello: Hello) -> str:
        if (rings := self._rings) is None:
            return ""
        reason = check_returning(rings, hello)
        return reason or check_caller(rings, self._connected, hello.number, hello.address)

    def _check_server(self, address: str, hello: Hello) -> str:
        return check_server(self._rings, address, hello) if self._rings else ""

    def refuse_duplicate(self) -> None:
        """Raise RefusedError if another machine is known to have this node's place."""
        if reason := self._duplicate or self._check_self():
            raise RefusedError(reason)
        for known in self.known.values():
            if known.peer.refusal.startswith(DUPLICATE):
                raise RefusedError(known.peer.refusal)

    def _check_self(self) -> str:
        rings, node = self._rings, self._node
        if rings is None or node.address in rings.file.nodes:
            return ""
        return check_self(rings, self._connected, node)

    def _check_answer(self, known: Known) -> str:
        """Return why a node's latest answer means that this machine must stop, or ""."""
        refusal, epoch = known.peer.refusal, self._listed_epoch
        # A node with outdated rings refuses the successor too, but only one of the two must stop.
        if refusal.startswith(DUPLICATE) and (epoch is None or DISPLACED in refusal):
            return refusal
        if epoch is not None and known.epoch > epoch:
            return check_displaced(self._node.address, known.our_address)
        return ""

    def follow(self, rings: Rings) -> None:
        """Learn from the rings which devices and nodes there are; called again on each change."""
        self._rings = rings
        self._listed_epoch = None if is_moving(self._node, rings) else rings.file.epoch
        self._others = list(self._addresses())
        self.routes = {old: new for old, new in self.routes.items() if old in self._others}
        for number, device in rings.devices.items():
            if not self._node.owns(device) and number not in self._replicas:
                self._replicas[number] = AbsentReplica(number, "its node was not reached yet")
        for number in rings.lost:
            self._replicas[number] = AbsentReplica(number, "its node is lost")
        for number in sorted(self._replicas.keys() - rings.devices.keys() - rings.lost):
            del self._replicas[number]
            self.links.pop(number, None)
        self._changed.set()
        self._meetings.unpark_all()

    def clock_offsets(self) -> list[float | None]:
        """Return the `Known.clock_offset_s` of each other node; None for one that is silent."""
        since = trio.current_time() - CLOCK_AGE_S_MAX
        nodes = map(self.known.get, self._others)
        return [node.clock_offset_s if node and node.heard_at > since else None for node in nodes]

    async def meet_all(self) -> None:
        """Wait until every node in the rings has answered, but at most `MEETING_S`."""
        with trio.move_on_after(MEETING_S):
            while not all(at in self.known and self.known[at].is_met for at in self._addresses()):
                await self._meetings.park()

    async def run(self, interval_s: float = LOOK_INTERVAL_S, *, may_refuse: bool = False) -> None:
        """Stay connected to all nodes in the rings, until cancelled.

        Args:
            interval_s: how often each node is asked for its state.
            may_refuse: whether to raise RefusedError as soon as another machine is known to have
                this node's place. A process that only reports status does not.
        """
        async with trio.open_nursery() as nursery:
            while True:
                self._changed = trio.Event()
                addresses = self._addresses()
                for address in [one for one in addresses if one not in self._scopes]:
                    self._scopes[address] = trio.CancelScope()
                    nursery.start_soon(self._keep_in_touch, address, interval_s, may_refuse)
                for address in [one for one in self._scopes if one not in addresses]:
                    self._scopes.pop(address).cancel()
                await self._changed.wait()

    def _addresses(self) -> dict[str, list[Device]]:
        """Return the addresses of the other nodes, each with its devices."""
        nodes = () if self._rings is None else self._rings.file.nodes
        found: dict[str, list[Device]] = {one: [] for one in nodes if one != self._node.address}
        for device in {} if self._rings is None else self._rings.devices.values():
            if not self._node.owns(device):
                found.setdefault(rpc_address(device), []).append(device)
        return found

    async def _keep_in_touch(self, address: str, interval_s: float, may_refuse: bool) -> None:
        """Keep the connections to a node open, and the replicas of its devices up to date."""
        with self._scopes[address]:
            check = partial(self._check_server, address)
            identity = Identity(self._hello, self.identity.key, check)
            target = self.routes.get(address, address)
            peer = Peer(self._world, identity, target, self._settings, tls=self._tls)
            known = self.known[address] = Known(peer)
            try:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(peer.run)
                    while True:
                        await self._look(address, known)
                        reason = self._check_self() or self._check_answer(known)
                        if reason and may_refuse:
                            self._duplicate = reason
                            raise RefusedError(reason)
                        await rest(interval_s)
            finally:
                del self.known[address]

    def _own_devices(self) -> list[int]:
        rings = self._rings
        devices = () if rings is None or self._past is None else rings.devices.items()
        return [number for number, device in devices if self._node.owns(device)]

    def _trusted(self, known: Known, held: Mapping[Any, Any]) -> dict[int, str]:
        """Return the ids of a node's devices, without those that were set back or superseded."""
        trusted = {}
        for number, (device_id, commits) in parse_history(held).items():
            reason = None if self._past is None else self._past.learn(number, device_id, commits)
            if reason is None:
                trusted[number] = device_id
            elif number in known.devices:
                log.warning(
                    "device excluded: it may have lost commits", device=number, reason=reason
                )
        return trusted

    def _measure(self, known: Known, asked_s: float, now_s: float) -> None:
        """Update a link's round trip and loss after a probe."""
        known.link.record(asked_s, now_s)
        known.peer.round_trip_s = min(known.link.recent(now_s))
        if (connection := known.peer.ready) is not None:
            known.loss.record(*connection.packet_counts(), now_s)
        self.lossy.difference_update(known.devices)
        counts = known.loss.recent(now_s)
        if is_lossy(*counts, 0.0):
            links = (one.loss.recent(now_s) for one in self.known.values())
            if is_lossy(*counts, min((lost / sent for sent, lost in links if sent), default=0.0)):
                self.lossy.update(known.devices)

    async def _look(self, address: str, known: Known) -> None:
        """Ask a node for its state."""
        clock = self._world.clock
        asked_ns, asked_s = clock.wall_ns(), trio.current_time()
        try:
            reply = await known.peer.probe(STANDING, (self._own_devices(),), LOOK_DEADLINE_S)
            held, epoch, wall_ns, latest_ms, past, *listed = reply.value
            if self._past is not None and (past or reply.data):
                self._past.disks.merge(bytes(reply.data))
                self._past.hear(parse_history(past))
                self._look_back()
            devices = self._trusted(known, held)
            between_ns = (asked_ns + clock.wall_ns()) / 2
            former_ahead_s = known.clock_ahead_s
            known.clock_ahead_s = (wall_ns - between_ns) / 1e9
            known.clock_offset_s = wall_ns / 1e9 - clock.monotonic_s()
            known.latest_offset_s = latest_ms / 1e3 - clock.monotonic_s()
            known.heard_at = trio.current_time()
            if abs(known.clock_ahead_s - former_ahead_s) > CLOCK_CHANGE_S_MIN:
                self.on_clock_change()
            self._measure(known, asked_s, known.heard_at)
            if known.epoch != epoch:
                note_activity()
            known.epoch = int(epoch)
            known.our_address = str(listed[0]) if listed else None
            known.is_met = True
            self._meetings.unpark_all()
        except (RpcError, AttributeError, TypeError, ValueError) as error:
            note_activity()
            for device in self._addresses().get(address, []):
                if device.id not in known.devices:
                    self._replicas[device.id] = AbsentReplica(device.id, str(error))
            return
        for device in self._addresses().get(address, []):
            device_id = devices.get(device.id)
            if device.id not in self._replicas:
                continue  # it left in the meantime
            self.links[device.id] = known.link
            if device_id is None:
                self._replicas[device.id] = AbsentReplica(device.id, "its node does not have it")
            elif known.devices.get(device.id) != device_id:
                self._replicas[device.id] = RemoteReplica(
                    device.id, device_id, known.peer, self._read_ahead, self._epochs
                )
                log.info("connected to a device", device=device.id, node=address)
        known.devices.clear()  # our rings may not name one of them yet; look again once they do
        known.devices.update({one: devices[one] for one in devices if one in self._replicas})
