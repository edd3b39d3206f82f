"""A simulated cluster: its machines, and what they share."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import cache
from typing import Any, TypeVar

import trio

from atoll.cluster import Cluster as Identity
from atoll.cluster import write_cluster
from atoll.config import Config, DeviceSettings, SupervisorSettings
from atoll.feature_record import FeatureRecord, activate_all, extend_record
from atoll.features import Scope, all_features
from atoll.world import Random
from atoll.world.simulated import simulated_world
from ring.builder import Builder
from storage.device.index_home import Label, write_label
from storage.model.features import PACKS
from storage.model.path import PathHasher
from storage.model.policies import Policies, first_policies
from storage.placement.node_file import NodeIdentity, rpc_address, write_node
from storage.placement.rings import ACCOUNTS, CONTAINERS, Rings, write_rings
from storage.placement.rings_file import RingsFile, Stage
from storage.placement.voters import Placement
from storage.settings import StorageSettings
from storage.simulation.doors.users import USERS_FILE
from storage.simulation.faults import DATA, FaultInjector
from storage.simulation.index import MAP_SIZE_BYTES
from storage.simulation.machine import DeviceCopy, Machine, Worker
from storage.simulation.network import Internet
from storage.simulation.process import Process

RING_POWER = 4
WEIGHT = 1.0
REPLICATED, CODED = 0, 1
COLD_CLASS = "GLACIER"
IDENTITY = Identity("c0" * 16, "5a" * 32, "7e" * 32, ("e5" * 32,))
RECLAIM_AGE_S = 100
HOUR_S = 3600
DAY_S = 24 * HOUR_S
WRITE_DEADLINE_S = 2.0
REQUEST_DEADLINE_S = 20.0
SHARD_ROWS_MAX = 2
DELAYS_S_MAX = (0.0, 0.001, 0.02)
SETTINGS = (
    SupervisorSettings(hang_s_max=0),  # simulated disks fail, but never hang
    DeviceSettings(
        inline_size_bytes_max=1024, reserve_size_bytes=4096, pack_size_bytes_max=200_000
    ),
    StorageSettings(
        write_deadline_s=WRITE_DEADLINE_S,
        request_deadline_s=REQUEST_DEADLINE_S,
        upload_memory_bytes_max=2 * 1024 * 1024,  # the fragments of larger payloads are streamed
        reclaim_age_s=RECLAIM_AGE_S,
        trash_age_s=2 * RECLAIM_AGE_S,  # so that entries outlive the tombstones of their names
        keeper_interval_s=1.0,
        audit_interval_s=10.0,
        replication_interval_s=3.0,
        reconstruction_interval_s=4.0,
        handoff_delay_s=10.0,
        device_patience_s=0.5,
        shard_interval_s=1.0,
    ),
)
S = TypeVar("S")
NODES_MAX = 32


@dataclass(frozen=True, slots=True)
class Shape:
    """The size of a cluster.

    Attributes:
        nodes: number of machines.
        devices: number of devices of each node.
        replicas: number of copies of everything.
        workers: number of processes of each node that serve clients.
        coded: data and parity fragments of the erasure coded policy; None if there is none.
        has_tiers: whether a further policy stores a storage class, and objects have transitions.
        has_shards: whether containers are split and merged.
        has_packs: whether it starts with packs; otherwise it converts to them on the last day.
        has_index_disks: whether indexes are on other disks than their devices.
        is_paired: whether a standby site follows all its accounts.
        has_moves: whether operators move containers between storage policies.
    """

    nodes: int
    devices: int
    replicas: int
    workers: int
    coded: tuple[int, int] | None = None
    has_tiers: bool = False
    has_shards: bool = False
    has_packs: bool = True
    has_index_disks: bool = False
    is_paired: bool = False
    has_moves: bool = False

    @property
    def devices_of_all(self) -> int:
        """How many devices there are."""
        return self.nodes * self.devices

    @property
    def domains(self) -> int:
        """How many failure domains there are: nodes, or the devices of a single node."""
        return self.nodes if self.nodes > 1 else self.devices

    @property
    def width(self) -> int:
        """The most copies or fragments that anything has."""
        return max(self.replicas, sum(self.coded or ()))

    @property
    def policies(self) -> Policies:
        """The storage policies."""
        texts = [f"replicated:{self.replicas}"]
        if self.coded is not None:
            texts.append("coded=ec:{}+{}".format(*self.coded))
        if self.has_tiers:
            texts.append(f"cold={self.replicas},class={COLD_CLASS}")
        if self.has_moves and len(texts) == 1:
            texts.append(f"other={self.replicas}")
        return first_policies(texts)

    @property
    def containers(self) -> dict[str, int]:
        """The containers that always exist, each with the number of its policy."""
        coded = {} if self.coded is None else {"coded": CODED}
        return {"c0": REPLICATED, "c1": REPLICATED, **coded}


SHAPES = (
    Shape(1, 1, 1, 2),
    Shape(1, 3, 3, 2),
    Shape(1, 4, 1, 2),
    Shape(1, 5, 3, 1, coded=(2, 2)),
    Shape(1, 7, 5, 1),
    Shape(3, 1, 3, 1),
    Shape(4, 1, 3, 1, coded=(2, 2)),
    Shape(5, 1, 3, 1, coded=(2, 2)),
    Shape(4, 1, 3, 1),
)


def draw_shape(random: Random, nodes: int | None = None) -> Shape:
    """Draw the size of a cluster.

    Args:
        nodes: how many machines; by default one to five.
    """
    shapes = [one for one in SHAPES if nodes in (None, one.nodes)]
    if nodes is not None and not shapes:
        return Shape(nodes, 1, min(nodes, 3), 1, (2, 2) if nodes > 3 else None)
    shapes += [one for one in shapes if one.nodes == 1]  # they cost a quarter of the CPU time
    return shapes[random.randrange(len(shapes))]


class _Settings(Config):
    """Settings without the limits that make sense for real disks only."""

    def __init__(self, shape: Shape) -> None:
        super().__init__()
        rows_max = SHARD_ROWS_MAX if shape.has_shards else 0
        sections = (*SETTINGS[:-1], replace(SETTINGS[-1], shard_rows_max=rows_max))
        self.simulated: dict[type, Any] = {type(section): section for section in sections}

    def __getitem__(self, kind: type[S]) -> S:
        section: S = self.simulated.get(kind) or _DEFAULTS[kind]
        return section


_DEFAULTS = Config()
"""Shared by all runs, because a section is slow to build."""


@cache
def make_rings(shape: Shape) -> RingsFile:
    """Return a cluster's first rings. They list all nodes, as those of a real cluster do."""
    policies = shape.policies
    replicas = {ACCOUNTS: shape.replicas, CONTAINERS: shape.replicas}
    replicas |= {one.ring_name: one.width for one in policies.all}
    found = {}
    for name, width in replicas.items():
        builder = Builder(RING_POWER, width, lineage="1a" * 16)
        for number in range(shape.devices_of_all):
            host, _, port = address_of(number // shape.devices).partition(":")
            builder.add_device(
                region=1,
                zone=1 + number // shape.devices,
                node=host,
                port=int(port),
                device=f"d{number}",
                weight=WEIGHT,
            )
        builder.rebalance(1, 0.0)
        found[name] = builder.dump()
    nodes = {address_of(number): number for number in range(shape.nodes)}
    return RingsFile(rings=found, policies=policies.dump(), nodes=nodes)


def address_of(node: int) -> str:
    """Return the address at which other nodes reach a node."""
    return f"10.0.0.{node + 1}:6200"


class Cluster:
    """All machines of a simulated cluster.

    Args:
        shape: the size of the cluster.
        faults: decides what goes wrong.

    Attributes:
        internet: the network between them.
        machines: all machines.
        lead_s: how far timestamps may be in the future, because a clock was ahead.
        abandoned: dead devices that an operator has begun to remove; they never return.
        unmounted: the state of devices whose index disk is away, and is sure to return.
        second: the other cluster of the run, whose time passes with this one's.
    """

    def __init__(
        self, shape: Shape, random: Random, faults: FaultInjector, identity: Identity = IDENTITY
    ) -> None:
        self._identity = identity
        self.shape = shape
        self.hasher = PathHasher(bytes.fromhex(identity.hash_salt))
        self.faults = faults
        self.internet = Internet(random, DELAYS_S_MAX[random.randrange(len(DELAYS_S_MAX))])
        self._random = random
        self.config = _Settings(shape)
        rings = replace(make_rings(shape), cluster_id=identity.cluster_id)
        self.machines = [
            self.create_machine(number, range(number * shape.devices, (number + 1) * shape.devices))
            for number in range(shape.nodes)
        ]
        self.lead_s = 0.0
        self._placed: tuple[Rings, Placement] | None = None
        self._before_join: tuple[Rings, Placement] | None = None
        self.abandoned: set[int] = set()
        self.unmounted: dict[int, DeviceCopy] = {}
        self.second: Cluster | None = None
        for machine in self.machines:
            self._furnish(machine, rings)
        if shape.has_packs:
            self.finish_upgrade()

    def create_machine(self, number: int, devices: range) -> Machine:
        """Return a machine on the cluster's network, with an empty disk."""
        return Machine(
            number,
            devices,
            self.shape.workers,
            self.config,
            self._random,
            self.internet,
            address_of(number),
            self.faults,
        )

    def configure(self, section: type[Any], **values: object) -> None:
        """Change settings of all machines, for the processes that start from now on."""
        self.config.simulated[section] = replace(self.config[section], **values)

    def need_jobs(self, *jobs: str) -> None:
        """Have the keepers run these jobs of `storage.simulation.keeper.OPTIONAL_JOBS`."""
        for machine in self.machines:
            machine.omitted_jobs.difference_update(jobs)

    def finish_upgrade(self) -> None:
        """Activate packs. Each process notices that at another time."""
        for machine in self.machines:
            activate_all(machine.disk, DATA.root)

    def _furnish(self, machine: Machine, rings: RingsFile) -> None:
        """Create a node's data folder."""
        disk, number = machine.disk, machine.number
        write_cluster(disk, DATA.root, self._identity)
        features = [one for one in all_features() if one.scope is Scope.CLUSTER and one != PACKS]
        if not self.shape.has_packs:
            extend_record(disk, DATA.root, FeatureRecord.of(features))
        node_id = f"{number:032x}"
        write_node(disk, DATA.root, NodeIdentity(node_id, number, address_of(number)))
        disk.replace(DATA.users, USERS_FILE)
        write_rings(disk, DATA.rings, rings)
        for device in machine.devices:
            self.format(machine, device, is_filled=True)

    def format(self, machine: Machine, device: int, *, is_filled: bool) -> None:
        """Create an empty device."""
        world = replace(simulated_world(0), random=self._random)
        folder = machine.folder(device)
        folder.format(world, self._identity.cluster_id, device, MAP_SIZE_BYTES, is_filled=is_filled)
        if self.shape.has_index_disks:  # a folder stands for the link: this disk has none
            label = Label(self._identity.cluster_id, device, self._random.randbytes(16).hex())
            write_label(machine.disk, folder.index_link, label)
            folder.set_index_id(label.index_id)

    @property
    def alive(self) -> list[Machine]:
        """The machines that have not died for good."""
        return [machine for machine in self.machines if not machine.is_dead]

    @property
    def workers(self) -> list[Worker]:
        """The workers of all machines that are alive."""
        return [worker for machine in self.alive for worker in machine.workers]

    def any_worker(self) -> Worker:
        """Return a random one of `workers`."""
        workers = self.workers
        return workers[self._random.randrange(len(workers))]

    def rings(self) -> list[Rings]:
        """Return the rings of each machine that is alive."""
        return [machine.rings for machine in self.alive]

    @property
    def newest(self) -> Rings:
        """The newest of these rings."""
        return max(self.rings(), key=lambda rings: rings.file.epoch)

    @property
    def placement(self) -> Placement:
        """The placement according to the newest rings."""
        rings = self.newest
        if self._placed is None or self._placed[0] is not rings:
            self._placed = rings, rings.placement()
        return self._placed[1]

    def oldest_voters(self, policy: int, name_hash: bytes) -> tuple[int, ...]:
        """Return a name's voters in the oldest rings under which a write can be acknowledged.

        While a voter joins, requests may use the previous voters until a majority refuses them.
        """
        rings, placement = self.newest, self.placement
        if rings.file.stage in (Stage.JOINING, Stage.FENCED):
            if self._before_join is None or self._before_join[0] is not rings:
                file = replace(rings.file, joined=rings.file.joined - 1)
                self._before_join = rings, replace(rings, file=file).placement()
            placement = self._before_join[1]
        return placement.object(policy, name_hash)

    @property
    def devices(self) -> list[int]:
        """The numbers of all devices that are alive."""
        return [device for machine in self.machines for device in machine.devices]

    @property
    def lost(self) -> list[int]:
        """The numbers of all dead devices."""
        return [device for machine in self.machines for device in machine.lost]

    @property
    def absent(self) -> set[int]:
        """The dead devices, and those that the rings gave to a machine that died before it knew."""
        dead = {machine.host.address for machine in self.machines if machine.is_dead}
        devices = self.newest.devices.items()
        return {*self.lost, *(number for number, device in devices if rpc_address(device) in dead)}

    @property
    def down(self) -> set[int]:
        """The absent devices that have been neither marked out nor removed."""
        intended = self.newest.intended
        return {one for one in self.absent if one in intended and intended[one].weight}

    @property
    def drained(self) -> list[int]:
        """The devices that the newest rings no longer contain; they are about to be pulled out."""
        named = self.newest.devices
        return [device for device in self.devices if device not in named]

    def machine_of(self, device: int) -> Machine:
        """Return the machine that has a device, dead or alive."""
        return next(one for one in self.machines if device in one.devices or device in one.lost)

    def revive(self, device: int) -> None:
        """Bring an absent device back, and its machine too if that is dead."""
        if device in self.lost:
            self.machine_of(device).revive(device)
            return
        address = rpc_address(self.newest.devices[device])
        next(one for one in self.machines if one.host.address == address).is_dead = False

    async def run(self) -> None:
        """Run all machines until cancelled."""
        async with trio.open_nursery() as nursery:
            for machine in self.machines:
                nursery.start_soon(machine.run)

    def processes(self) -> Iterator[Process]:
        """Yield the living processes."""
        for machine in self.machines:
            for process in machine.processes.values():
                if not process.is_dead:
                    yield process

    # Clocks

    @property
    def true_time_ms(self) -> int:
        """What a correct clock shows."""
        clock = self.machines[0].clock
        return (clock.wall_ns() - clock.offset_ns) // 1_000_000

    def skew(self, machine: Machine, seconds: float) -> None:
        """Set a machine's clock off by this many seconds."""
        machine.clock.offset_ns = int(seconds * 1e9)
        self.lead_s = max(self.lead_s, seconds)

    def let_pass(self, seconds: float) -> None:
        """Correct all clocks, and let time pass at once, as if nothing had happened in between."""
        self.lead_s = max(self.lead_s - seconds, 0.0)
        for machine in self.machines:
            machine.clock.offset_ns = 0
            machine.clock.skipped_s += seconds
        if self.second is not None:
            self.second.let_pass(seconds)
