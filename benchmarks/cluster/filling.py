"""Many objects on each device of a stopped cluster, written by the devices' own writers."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from itertools import islice
from pathlib import Path

from blake3 import blake3

from atoll.cluster import Cluster, read_cluster
from atoll.invariant import invariant
from atoll.world import World, real_world
from benchmarks.load import KIB, RefusedRequestError
from storage.data_folder import StorageFolder
from storage.device.folder import DeviceFolder
from storage.model.container import read_container
from storage.model.mutation import Mutation, PutObject, Status
from storage.model.object import RECORD_VERSION, Location, ObjectRecord, State, Where
from storage.model.path import PathHasher
from storage.model.timestamp import HybridClock, process_id
from storage.proxy.registers.rows import NameRows
from storage.writer.writer import Writer

OBJECT_BYTES = 4 * KIB
GROUPS = 5000
SLOT = 4094


def fill(data: Path, account: str, container: str, objects: int) -> None:
    """Give a container objects, on every device of every node; all must be down.

    Args:
        data: the folder of the nodes.
        account: that has the container.
        container: its name.
        objects: how many.
    """
    world = real_world()
    devices = sorted([*data.glob("devices/d*"), *data.glob("node-*/devices/d*")])
    clock = HybridClock(world.clock, process_id(0, SLOT, 0), drift_ms_max=10_000)
    times = [clock.now() for _ in range(objects)]  # the same on each device
    for path in devices:
        node = path.parents[1]
        cluster = read_cluster(world.disk, node)
        if cluster is None:
            raise RefusedRequestError(f"{node}: there is no cluster")
        _fill_device(world, node, int(path.name[1:]), cluster, (account, container), times)


def _fill_device(
    world: World,
    node: Path,
    number: int,
    cluster: Cluster,
    names: tuple[str, str],
    times: list[bytes],
) -> None:
    folder = DeviceFolder(world.disk, StorageFolder(node).device(number))
    index = folder.open_index(folder.check(cluster.cluster_id, number), writable=True)
    try:
        hasher = PathHasher(bytes.fromhex(cluster.hash_salt))
        with index.snapshot() as snapshot:
            record = read_container(snapshot, hasher(*names))
        if record is None:
            raise RefusedRequestError(f"{names[1]}: there is no such container")
        writer = Writer(index, folder.payloads, reclaim_age_s=1, reserve_bytes=0)
        groups = _groups(hasher, names, record.id, times)
        while batch := list(islice(groups, GROUPS)):
            outcomes = writer.apply(batch)
            accepted = all(one.status == Status.ACCEPTED for group in outcomes for one in group)
            invariant(accepted, "objects are accepted")
    finally:
        index.close()


def _groups(
    hasher: PathHasher, names: tuple[str, str], container_id: bytes, times: list[bytes]
) -> Iterator[list[Mutation]]:
    account, container = names
    for number, time in enumerate(times):
        name, payload = f"{number:06d}", number.to_bytes(8) * (OBJECT_BYTES // 8)
        etag = hashlib.md5(payload).hexdigest()
        record = ObjectRecord(
            RECORD_VERSION,
            account,
            container,
            name,
            container_id,
            time,
            time,
            time,
            State.DATA,
            len(payload),
            etag,
            "application/octet-stream",
            {},
            {},
            blake3(payload).digest(),
            location=Location(Where.INLINE),
        )
        rows = NameRows(hasher(account), hasher(account, container), container_id, name, 0)
        yield [
            PutObject(0, hasher(account, container, name), record, payload),
            rows.current(record, time),
        ]
