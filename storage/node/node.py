"""A node as one of its processes sees it: its devices, its clock, and the engine on top."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import ExitStack, asynccontextmanager, suppress
from dataclasses import dataclass
from functools import cache, partial
from pathlib import Path
from typing import Any

import msgpack
import trio

import native
from atoll.cluster import Cluster, require_cluster
from atoll.cluster_time import ClusterTime
from atoll.config import Config, DeviceSettings, SupervisorSettings
from atoll.crypto.cluster_secret import (
    ClusterSecret,
    Secret,
)
from atoll.crypto.node_tls import NodesSettings, with_node_certificate
from atoll.data_folder import DataFolder
from atoll.errors import OperatorError, RefusedError
from atoll.feature_record import LocalRecord
from atoll.log import get_logger
from atoll.registry import MASTER_KEYS, load
from atoll.supervisor import answer
from atoll.ticking import rest
from atoll.world import World, read_file
from ring import RingInputError
from storage.data_folder import StorageFolder
from storage.device.lmdb_index import LmdbIndex
from storage.device.sizes import RANGES_MAX, range_size
from storage.model.errors import StoreError
from storage.model.features import SHARDS
from storage.model.index import IndexFailedError, OpenIndex
from storage.model.path import PathHasher
from storage.model.timestamp import ZERO, HybridClock, process_id
from storage.node.clock_history import keep_history, read_history
from storage.node.clock_watch import ClockWatch
from storage.node.duplicates import address_in
from storage.node.features import ClusterFeatures, Survey
from storage.node.following import RingFollower
from storage.node.join_token import ROTATING
from storage.node.joining import (
    JOIN,
    JOIN_DEADLINE_S,
    REGISTER,
    parse_node,
    parse_space,
    register,
    take_in,
)
from storage.node.local_devices import LocalDevice, LocalDevices
from storage.node.peers import LOOK_INTERVAL_S, REPORT, RINGS, SIZES, STANDING, VOLUME_PORT, Peers
from storage.node.report import Ask, ask_nodes, ask_supervisor
from storage.node.routes import read_routes
from storage.node.slots import claim_slot
from storage.placement.epochs import Epochs
from storage.placement.node_file import NodeIdentity, read_node
from storage.placement.rings import read_rings
from storage.placement.rollback import CommitHistory
from storage.placement.voters import Placement
from storage.proxy.agreement.lease_notice import LeaseNotice
from storage.proxy.agreement.voters import Voters
from storage.proxy.payloads.upload import Intakes
from storage.proxy.settings import CacheSettings, EngineSettings
from storage.proxy.store import Store
from storage.replica.absent import ReplicaTable
from storage.replica.interface import Replica
from storage.replica.latencies import Latencies
from storage.rpc.connection import Reply
from storage.rpc.errors import CallRefusedError, NotSentError
from storage.rpc.hello import announced_in
from storage.rpc.server import Handler
from storage.rpc.service import ReplicaService
from storage.rpc.session import Session
from storage.rpc.settings import RpcSettings
from storage.rpc.tls import native_tls
from storage.settings import StorageSettings

INDEX_LOOK_INTERVAL_S = 10.0
SCARCE_INLINE_BYTES = 16 * 1024
USERS_SIZE_BYTES_MAX = 4 * 1024 * 1024
log = get_logger()


@dataclass(frozen=True, slots=True)
class Intervals:
    """How often a process checks for changes that nobody reports to it.

    Attributes:
        rings_s: for newer rings on its node's disk.
        devices_s: for devices of its node that were added, failed or left.
        awaited_s: for a new device whose disk process is starting. Short, because filling the
            device may take only a second.
        nodes_s: for the state of the other nodes and their clocks.
        step_s: for the progress of a step of a ring change that has just begun.
    """

    rings_s: float = 0.25
    devices_s: float = 0.5
    awaited_s: float = 0.1
    nodes_s: float = LOOK_INTERVAL_S
    step_s: float = 0.1


@dataclass(frozen=True, slots=True)
class Node:
    """Everything that a process of this node works with.

    Attributes:
        cluster: the cluster's identity and secrets, when the node was opened.
        clock: the clock of this process; draws timestamps.
        devices: this node's devices that were usable when it was opened, by number.
        replicas: all devices of the cluster, by number.
        placement: says which devices hold a name, according to the rings.
        store: the engine.
        peers: the other nodes.
        local: the devices of this node, kept up to date.
        epochs: tracks which versions of the rings are in use by requests.
        follower: keeps the rings up to date.
        folder: the node's data folder.
        past: the commit history of all devices.
        features: the cluster features in use; also the engine's gate.
    """

    cluster: Cluster
    identity: NodeIdentity
    clock: HybridClock
    devices: dict[int, LocalDevice]
    replicas: Mapping[int, Replica]
    placement: Placement
    store: Store
    peers: Peers
    local: LocalDevices
    epochs: Epochs
    follower: RingFollower
    folder: StorageFolder
    past: CommitHistory
    features: ClusterFeatures

    @property
    def secret(self) -> Secret:
        """The cluster's secret, which follows rotations."""
        return self.peers.secret

    @property
    def latencies(self) -> Latencies:
        """What this process has measured of devices and links."""
        return self.store.records.context.voters.latencies


@cache
def check_kernels() -> None:
    """Refuse to serve if the native kernels compute wrong results; checked once per process.

    Raises:
        RefusedError: a known test vector gave a different result.
    """
    try:
        native.self_test()
    except native.NativeError as error:
        raise RefusedError(str(error)) from error


def _engine_settings(config: Config) -> EngineSettings:
    settings = config[StorageSettings]
    return EngineSettings(
        inline_size_bytes_max=config[DeviceSettings].inline_size_bytes_max,
        object_size_bytes_max=settings.object_size_bytes_max,
        request_deadline_s=settings.request_deadline_s,
        write_deadline_s=settings.write_deadline_s,
        pieces_bytes_max=settings.upload_memory_bytes_max,
        device_patience_s=settings.device_patience_s,
        cache_servers=config[CacheSettings].servers,
    )


def _open_clock(
    world: World, process: int, local: LocalDevices, settings: StorageSettings
) -> HybridClock:
    """Return a clock that draws timestamps above all that this node's devices hold."""
    clock = HybridClock(
        world.clock,
        process,
        drift_ms_max=settings.clock_drift_ms_max,
        floor=max((device.highest for device in local.by_number.values()), default=ZERO),
    )
    if clock.ahead_ms:
        log.warning("the clock was ahead when objects were written", ahead_ms=clock.ahead_ms)
    return clock


@asynccontextmanager
async def open_node(
    world: World,
    data: Path,
    config: Config,
    slot: int | None = None,
    open_index: OpenIndex = LmdbIndex,
    rpc: RpcSettings | None = None,
    intervals: Intervals = Intervals(),
    *,
    is_keeper: bool = False,
) -> AsyncIterator[Node]:
    """Open this node for one process, with connections to its disk processes.

    Args:
        data: the data folder.
        config: settings.
        slot: distinguishes the processes of a node in timestamps; by default a free one is claimed.
        open_index: opens a device's index.
        rpc: settings for connections to other nodes; None for the defaults.
        intervals: how often to check for changes.
        is_keeper: whether this process stores the history of the clocks.

    Raises:
        RefusedError: the files of the node contradict each other, or no device can be used. Also,
            at any time and in a group: another machine has this node's place.
        IndexFailedError: a new device's index does not exist yet.
    """
    check_kernels()
    folder = StorageFolder(data)
    cluster, secret = require_cluster(world.disk, data), ClusterSecret(data, world)
    identity = read_node(world.disk, data)
    rings = read_rings(world.disk, folder.rings)
    placement = rings.placement()
    replicas = ReplicaTable()
    epochs, record = Epochs(), LocalRecord(world, data)
    past = CommitHistory(world.disk, folder.past)
    reserve_bytes = config[DeviceSettings].reserve_size_bytes
    local = LocalDevices(
        world, folder, cluster, identity, replicas, open_index, past, reserve_bytes
    )
    with ExitStack() as stack:
        stack.callback(local.close)
        if slot is None:
            slot = stack.enter_context(claim_slot(DataFolder(data).slots, world.random))
        await local.open_all(rings, config[SupervisorSettings].hang_s_max)
        tls = native_tls(with_node_certificate(config, data, world)[NodesSettings], world.clock)
        rpc, required = rpc or RpcSettings(), partial(_required, record, local)
        checks, routes = (past, local.look_back, required), read_routes(world.disk, data)
        peers = Peers(world, cluster, identity, replicas, rpc, epochs, tls, *checks, secret, routes)
        peers.follow(rings)
        followers = local.follow, peers.follow
        step_s = intervals.step_s
        follower = RingFollower(world, folder.rings, rings, placement, epochs, followers, step_s)
        settings = config[StorageSettings]
        process = process_id(identity.number, slot, world.random.randrange(256))
        clock = _open_clock(world, process, local, settings)
        time = ClusterTime(world.clock, peers.clock_offsets, read_history(world, folder.clocks))
        watch = ClockWatch(world.clock, clock, peers.known, settings.clock_drift_ms_max)
        voters = Voters(replicas, settings.write_deadline_s, peers.links)
        voters.latencies.uploads.lossy = peers.lossy
        hasher = PathHasher(bytes.fromhex(cluster.hash_salt))
        store = Store(world, clock, hasher, placement, voters, _engine_settings(config), time)
        _configure(store, data, settings)
        ask = ask_supervisor(world, DataFolder(data))
        store.features = features = ClusterFeatures(record, store, identity, follower, peers, ask)
        node = Node(
            cluster,
            identity,
            clock,
            dict(local.by_number),
            replicas,
            placement,
            store,
            peers,
            local,
            epochs,
            follower,
            folder,
            past,
            features,
        )
        async with trio.open_nursery() as nursery:
            _start_tasks(nursery, node, is_keeper, watch, intervals)
            yield node
            await close_imports(store)
            nursery.cancel_scope.cancel()


def _configure(store: Store, data: Path, settings: StorageSettings) -> None:
    load(MASTER_KEYS)(store, data)
    store.lease_terms.notice = LeaseNotice(store.world, StorageFolder(data).leases)
    store.encryption.is_default = settings.object_encryption


async def close_imports(store: Store) -> None:
    """Close an engine's connections to the sources of imports."""
    if store.imports is not None:
        await store.imports.aclose()


def _start_tasks(
    nursery: trio.Nursery, node: Node, is_keeper: bool, watch: ClockWatch, intervals: Intervals
) -> None:
    world, time = node.store.world, node.store.time
    if is_keeper:
        nursery.start_soon(keep_history, world, node.folder.clocks, time, intervals.nodes_s)
    node.peers.on_clock_change = watch.compare
    nursery.start_soon(node.local.run, intervals.devices_s, intervals.awaited_s)
    nursery.start_soon(partial(node.peers.run, intervals.nodes_s, may_refuse=True))
    nursery.start_soon(watch.run, time, intervals.nodes_s)
    nursery.start_soon(node.follower.run, intervals.rings_s)
    nursery.start_soon(spare_indexes, node.local, node.store.payloads.intakes)
    nursery.start_soon(node.store.records.writes.late_rows.run)
    nursery.start_soon(node.store.records.writes.owed_rows.run)


def _required(record: LocalRecord, local: LocalDevices) -> frozenset[str]:
    """Return the active features. 0.3.0 recorded the activation of shards only on devices."""
    return record.current().active.union([SHARDS.name] if local.has_shards() else [])


async def spare_indexes(local: LocalDevices, intakes: Intakes) -> None:
    """Store only the smallest payloads in indexes while one is half full, until cancelled.

    The remaining space is for records: a disk has far more room for payloads than its index has.
    """
    usual = intakes.inline_size_bytes_max
    while True:
        devices = local.by_number.values()
        with suppress(IndexFailedError):  # the device is about to be failed
            is_scarce = any(one.index.is_half_full() for one in devices if not one.replica.failed)
            intakes.inline_size_bytes_max = min(usual, SCARCE_INLINE_BYTES) if is_scarce else usual
        await rest(INDEX_LOOK_INTERVAL_S)


def node_handlers(node: Node, world: World, ask: Ask, survey: Survey) -> dict[str, Handler]:
    """Return the handlers for calls from other nodes.

    Args:
        node: this node.
        world: provides the clock.
        ask: asks this node's supervisor.
        survey: runs before a node of an older release joins.
    """
    exports = node.local.exports

    async def stand(session: Session, arguments: tuple[Any, ...], _: bytes | memoryview) -> Reply:
        devices = node.local.commit_counts()
        wall_ns, latest_ms = world.clock.wall_ns(), node.clock.latest_ms
        past = node.past.of(arguments[0])
        disks = node.past.disks.dump((*devices, *arguments[0]))
        # Nodes of 0.4.0 and older send no address, and accept no further field.
        listed = [address_in(node.follower.rings, session.hello)] if session.hello.address else []
        return Reply((devices, node.epochs.current, wall_ns, latest_ms, past, *listed), disks)

    async def rings(_: Session, __: tuple[Any, ...], ___: bytes | memoryview) -> Reply:
        return Reply(None, node.follower.rings.file.dump())

    async def report(_: Session, __: tuple[Any, ...], ___: bytes | memoryview) -> Reply:
        try:
            return Reply(dict(await ask("status")))
        except (ConnectionError, trio.TooSlowError) as error:
            raise NotSentError(f"the supervisor does not answer: {error}") from error

    async def sizes(_: Session, arguments: tuple[Any, ...], __: bytes | memoryview) -> Reply:
        number, policy, ranges = arguments
        devices = node.local.by_number
        if number not in devices or len(ranges) > RANGES_MAX:
            raise CallRefusedError(f"device {number} is not here, or too much is asked of it")
        try:
            with devices[number].index.snapshot() as snapshot:
                found = [range_size(snapshot, policy, one) for one in ranges]
        except IndexFailedError as error:
            raise CallRefusedError(f"cannot read the index of device {number}: {error}") from error
        # Releases up to 0.4.0 read only the value.
        return Reply([one.payload_bytes for one in found], msgpack.packb(found))

    return {
        **ReplicaService(exports, node.epochs).handlers(),
        STANDING: Handler(stand, is_at_once=True),
        RINGS: Handler(rings, is_at_once=True),
        REPORT: Handler(report),
        SIZES: Handler(sizes),
        JOIN: Handler(partial(_join, world, node, ask, survey)),
        REGISTER: Handler(partial(_register, node)),
        VOLUME_PORT: Handler(partial(_volume_port, world, node.folder)),
    }


async def _join(
    world: World,
    node: Node,
    ask: Ask,
    survey: Survey,
    session: Session,
    arguments: tuple[Any, ...],
    data: bytes | memoryview,
) -> Reply:
    newcomer, rings = parse_node(arguments[0]), node.follower.rings
    cluster_id, space = node.cluster.cluster_id, parse_space(bytes(data))
    try:
        if require_cluster(world.disk, node.folder.root).is_rotating:
            raise OperatorError(ROTATING)
        reports = await ask_nodes(node.identity, rings, node.peers, ask)
        with trio.fail_after(JOIN_DEADLINE_S):  # before the admission expires
            with node.epochs.request():
                announced = announced_in(session.hello)
                await node.features.admit(newcomer.address, announced, rings, survey)
            number, devices, file = await take_in(
                world, node.store, node.epochs, rings, cluster_id, newcomer, space, reports
            )
    except (OperatorError, RingInputError, StoreError, ConnectionError, trio.TooSlowError) as error:
        raise CallRefusedError(str(error)) from error
    users = read_file(world.disk, node.folder.users, USERS_SIZE_BYTES_MAX)
    return Reply((number, devices, users), file.dump())


async def _register(
    node: Node, _: Session, arguments: tuple[Any, ...], __: bytes | memoryview
) -> Reply:
    try:
        address, name = map(str, arguments)
        with node.epochs.request():
            return Reply(await register(node.store, node.identity, address, name))
    except (ValueError, OperatorError, StoreError) as error:
        raise CallRefusedError(f"the node has no name yet; repeat the command: {error}") from error


async def _volume_port(world: World, folder: StorageFolder, *_: object) -> Reply:
    try:
        return Reply((await answer.ask(world.network, folder.volume_control, VOLUME_PORT))["port"])
    except OSError as error:
        raise NotSentError(f"the process that has the volumes does not answer: {error}") from error
