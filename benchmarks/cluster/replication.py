"""A replication pass between two nodes that hold a million objects, and what it puts on the wire.

The index is written directly and copied: both devices hold the same. Both nodes run in this
process, over a socket of which every byte is counted.
"""

from __future__ import annotations

import shutil
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from itertools import islice
from pathlib import Path

import trio

from atoll.invariant import invariant
from atoll.world import Listener, Network, Stream, World, real_world, wall_ms
from benchmarks.report import Row, value_row
from ring import Ring
from ring.builder import Builder
from storage.device.lmdb_index import LmdbIndex
from storage.device.payload import PayloadFolder
from storage.duties.duty import free_duty
from storage.ledger.ledger import Ledger
from storage.model.index import Index
from storage.model.mutation import Authority, PutObject
from storage.model.object import (
    RECORD_VERSION,
    TABLE,
    Location,
    ObjectRecord,
    State,
    Where,
    encode_object,
    object_prefix,
)
from storage.model.path import PathHasher
from storage.model.sums import TABLE as SUMS
from storage.model.sums import encode_sum
from storage.model.timestamp import HybridClock, Timestamp, process_id
from storage.model.versions import version_key
from storage.placement.voters import Placement
from storage.proxy.agreement.voters import Voters
from storage.proxy.settings import EngineSettings
from storage.proxy.store import Store
from storage.replica.interface import Replica
from storage.replica.local import LocalReplica
from storage.replicator.replicator import ReplicationReport, Replicator
from storage.rpc.handshake import Identity
from storage.rpc.hello import Hello, handshake_key, salt_fingerprint
from storage.rpc.peer import Peer
from storage.rpc.remote import RemoteReplica
from storage.rpc.remote_payload import ReadAhead
from storage.rpc.server import RpcServer
from storage.rpc.service import Export, ReplicaService
from storage.rpc.settings import RpcSettings
from storage.writer.client import DiskClient
from storage.writer.recount import count_sums
from storage.writer.service import DiskService
from storage.writer.writer import Writer

MIB = 2**20
MAP_SIZE_BYTES = 16 * 1024 * MIB
BATCH = 50_000
DIFFERENCES = 10
PASSES = 3
SETTLE_S = 35.0
PASS_S_MAX = 2
WIRE_MIB_MAX = 1
DEVICE_ID = "d1" * 16
HASHER = PathHasher(bytes(32))


class CountedStream:
    """A connection that counts what goes through it, both ways."""

    def __init__(self, stream: Stream, wire: CountedNetwork) -> None:
        self._stream = stream
        self._wire = wire

    async def send(self, data: bytes | bytearray | memoryview) -> None:
        """Send data."""
        self._wire.size_bytes += len(data)
        await self._stream.send(data)

    async def receive(self) -> bytes:
        """Return some bytes."""
        data = await self._stream.receive()
        self._wire.size_bytes += len(data)
        return data

    async def aclose(self) -> None:
        """Close it."""
        await self._stream.aclose()


class CountedNetwork:
    """A network whose outgoing connections count their bytes."""

    def __init__(self, network: Network) -> None:
        self._network = network
        self.size_bytes = 0

    async def connect(self, address: str) -> Stream:
        """Connect, and count."""
        return CountedStream(await self._network.connect(address), self)

    async def listen(self, address: str) -> Listener:
        """Listen."""
        return await self._network.listen(address)


@dataclass
class Nodes:
    """Two nodes, seen from the first one's keeper."""

    replicator: Replicator
    ledger: Ledger
    wire: CountedNetwork
    writer: Writer  # of the second node's device


def record_of(number: int, now_ms: int) -> tuple[bytes, ObjectRecord]:
    """Return an object that was written an hour ago, and the hash of its name."""
    name = f"o{number:07d}"
    stamp = Timestamp((now_ms - 3_600_000).to_bytes(6) + number.to_bytes(6))
    record = ObjectRecord(
        RECORD_VERSION, "AUTH_bench", "c", name, bytes(12), stamp, stamp, stamp,
        State.DATA, 1, "9dd4e461268c8034f5c8564e155c67a6", "text/plain", {}, {}, bytes(32),
        location=Location(Where.INLINE),
    )  # fmt: skip
    return HASHER("AUTH_bench", "c", name), record


def fill(index: Index, count: int, now_ms: int) -> None:
    """Write the records of objects, and the sums of all ranges.

    The payloads are left out: a pass does not look at those of equal records.
    """
    made = sorted((record_of(number, now_ms) for number in range(count)), key=lambda one: one[0])
    entries: Iterator[tuple[bytes, ObjectRecord]] = iter(made)
    while batch_of := list(islice(entries, BATCH)):
        with index.batch() as batch:
            for name_hash, record in batch_of:
                key = version_key(object_prefix(0, name_hash), record.created)
                batch.put(TABLE, key, encode_object(key, record))
    with index.batch() as batch:
        for key, total in count_sums(batch).items():
            batch.put(SUMS, key, encode_sum(key, total))


def open_index(folder: Path, *, create: bool = False) -> LmdbIndex:
    """Open the index of a device for writing."""
    folder.mkdir(parents=True, exist_ok=True)
    return LmdbIndex(folder, map_size_bytes=MAP_SIZE_BYTES, writable=True, create=create)


def build_ring() -> Ring:
    """Return a ring that has everything on both of two devices."""
    builder = Builder(12, 2)
    for number in range(2):
        builder.add_device(
            region=1, zone=1, node="127.0.0.1", port=6200, device=f"d{number}", weight=1.0
        )
    builder.rebalance(1, 0.0)
    return Ring.load(builder.dump())


@asynccontextmanager
async def two_nodes(folder: Path, indexes: list[Index]) -> AsyncIterator[Nodes]:
    """Run a device on each of two nodes, and connect the first to the second."""
    world = real_world()
    wire = CountedNetwork(world.network)
    locals_, writers = [], []
    async with trio.open_nursery() as nursery:
        for number, index in enumerate(indexes):
            payloads = PayloadFolder(world.disk, folder / f"d{number}")
            payloads.format()
            writer = Writer(index, payloads, reclaim_age_s=86_400, reserve_bytes=0)
            address = str(folder / f"disk-{number}.sock")
            listener = await world.network.listen(address)
            nursery.start_soon(DiskService(writer, world).serve, listener, trio.Event())
            client = DiskClient(world, address)
            nursery.start_soon(client.run)
            locals_.append(LocalReplica(number, index, payloads, client, world))
            writers.append(writer)
        far = await _reach(world, wire, folder, locals_[1], nursery)
        replicas: dict[int, Replica] = {0: locals_[0], 1: far}
        ring = build_ring()
        placement = Placement(ring, ring, {0: ring})
        clock = HybridClock(world.clock, process_id(0, 0, 0))
        voters = Voters(replicas, 30.0)
        store = Store(world, clock, HASHER, placement, voters, EngineSettings())
        duty = free_duty(world.clock)
        replicator = Replicator(world, store, placement, replicas, locals_[0], duty, SETTLE_S)
        yield Nodes(replicator, Ledger(placement, replicas), wire, writers[1])
        nursery.cancel_scope.cancel()


async def _reach(
    world: World, wire: CountedNetwork, folder: Path, device: LocalReplica, nursery: trio.Nursery
) -> RemoteReplica:
    """Serve a device to other nodes, and return it as one of them sees it."""
    hello = Hello("c1" * 16, "d1" * 16, salt_fingerprint(bytes(32)), {})
    identity = Identity(lambda: hello, handshake_key(bytes(32)))
    handlers = ReplicaService({1: Export(DEVICE_ID, device)}).handlers()
    address = str(folder / "rpc.sock")
    listener = await world.network.listen(address)
    server = RpcServer(world, identity, handlers, RpcSettings())
    nursery.start_soon(server.serve, listener, trio.Event())
    peer = Peer(replace(world, network=wire), identity, address, RpcSettings())
    nursery.start_soon(peer.run)
    return RemoteReplica(1, DEVICE_ID, peer, ReadAhead())


async def _pass(nodes: Nodes) -> tuple[ReplicationReport, float, int]:
    """Return what a pass did, how many seconds it took, and its bytes on the wire."""
    before, begin_s = nodes.wire.size_bytes, time.perf_counter()
    report = await nodes.replicator.run_once()
    return report, time.perf_counter() - begin_s, nodes.wire.size_bytes - before


async def _measure(folder: Path, indexes: list[Index], count: int, now_ms: int) -> list[Row]:
    name = f"{count:,} objects on two nodes"
    async with two_nodes(folder, indexes) as nodes:
        await _pass(nodes)  # connects
        idle = [await _pass(nodes) for _ in range(PASSES)]
        invariant(not any(one.ranges_differing for one, _, _ in idle), "the nodes hold the same")
        for number in range(DIFFERENCES):
            name_hash, record = record_of(count + number, now_ms)
            nodes.writer.apply([[PutObject(0, name_hash, record, b"x", authority=Authority.PEER)]])
        begin_s = time.perf_counter()
        counts = await nodes.ledger.read()
        ledger_s = time.perf_counter() - begin_s
        invariant(
            counts.distances == {1: DIFFERENCES, 2: count}, "the ledger knows what is missing"
        )
        report, spent_s, size_bytes = await _pass(nodes)
        invariant(report.records_pulled == DIFFERENCES, "what was missing was sent", report=report)
    return [
        value_row(
            f"{name}: pass with nothing to do, s",
            min(seconds for _, seconds, _ in idle),
            at_most=PASS_S_MAX,
        ),
        value_row("  on the wire, MiB", max(sent for *_, sent in idle) / MIB, at_most=WIRE_MIB_MAX),
        value_row(f"{name}: pass with {DIFFERENCES} differences, s", spent_s),
        value_row("  on the wire, MiB", size_bytes / MIB),
        value_row("  ranges whose names are compared", report.ranges_differing, at_most=10),
        value_row("  records sent", report.records_pulled, at_most=DIFFERENCES),
        value_row(f"{name}: durability report, s", ledger_s),
    ]


def replication_rows(folder: Path, count: int) -> list[Row]:
    """Measure passes over two equal devices, and over two that differ in ten objects.

    Args:
        folder: for the devices.
        count: of objects.
    """
    now_ms = wall_ms(real_world().clock)
    first = open_index(folder / "d0" / "index", create=True)
    fill(first, count, now_ms)
    first.close()
    second = folder / "d1" / "index"
    second.mkdir(parents=True)
    shutil.copy(folder / "d0" / "index" / "data.mdb", second)
    indexes: list[Index] = [open_index(folder / f"d{number}" / "index") for number in range(2)]
    try:
        return trio.run(_measure, folder, indexes, count, now_ms)
    finally:
        for index in indexes:
            index.close()
