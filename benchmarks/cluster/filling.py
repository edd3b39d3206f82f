"""Many objects on each device of a stopped cluster, written by the devices' own writers."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import islice
from pathlib import Path

from blake3 import blake3

from atoll.cluster import Cluster, read_cluster
from atoll.config import DeviceSettings
from atoll.invariant import invariant
from atoll.world import World, real_world
from benchmarks.load import KIB, RefusedRequestError
from storage.data_folder import StorageFolder
from storage.device.folder import DeviceFolder
from storage.model.container import read_container
from storage.model.mutation import Mutation, PutObject, PutRow, Status
from storage.model.object import RECORD_VERSION, Location, ObjectRecord, State, Where
from storage.model.path import PathHasher
from storage.model.timestamp import HybridClock, Timestamp, process_id
from storage.model.version_rows import object_row, version_row_name, versions_id
from storage.proxy.registers.rows import NameRows
from storage.settings import StorageSettings
from storage.writer.writer import Writer

OBJECT_BYTES = 4 * KIB
GROUPS = 5000
SLOT = 4094
Groups = Callable[[PathHasher, tuple[str, str], bytes, list[Timestamp]], Iterator[list[Mutation]]]


def fill(
    data: Path,
    account: str,
    container: str,
    objects: int,
    first: int = 0,
    sizes_bytes: Sequence[int] = (),
) -> None:
    """Give a container objects, on every device of every node; all must be down.

    Args:
        data: the folder of the nodes.
        account: that has the container.
        container: its name.
        objects: how many.
        first: the number that is the first object's name.
        sizes_bytes: are used in turn; multiples of 8.
    """
    groups = partial(_objects, first, sizes_bytes or [OBJECT_BYTES])
    _fill_devices(data, (account, container), objects, groups)


def fill_deleted_rows(data: Path, account: str, container: str, objects: int) -> None:
    """Give a container the listing rows of objects whose only versions were deleted; see `fill`."""
    _fill_devices(data, (account, container), objects, _deleted_rows)


def _fill_devices(data: Path, names: tuple[str, str], objects: int, groups: Groups) -> None:
    world = real_world()
    devices = sorted([*data.glob("devices/d*"), *data.glob("node-*/devices/d*")])
    clock = HybridClock(world.clock, process_id(0, SLOT, 0), drift_ms_max=10_000)
    times = [clock.now() for _ in range(objects)]  # the same on each device
    for path in devices:
        node = path.parents[1]
        cluster = read_cluster(world.disk, node)
        if cluster is None:
            raise RefusedRequestError(f"{node}: there is no cluster")
        _fill_device(world, node, int(path.name[1:]), cluster, names, times, groups)


def _fill_device(
    world: World,
    node: Path,
    number: int,
    cluster: Cluster,
    names: tuple[str, str],
    times: list[Timestamp],
    make_groups: Groups,
) -> None:
    folder = DeviceFolder(world.disk, StorageFolder(node).device(number))
    index = folder.open_index(folder.check(cluster.cluster_id, number), writable=True)
    try:
        hasher = PathHasher(bytes.fromhex(cluster.hash_salt))
        with index.snapshot() as snapshot:
            record = read_container(snapshot, hasher(*names))
        if record is None:
            raise RefusedRequestError(f"{names[1]}: there is no such container")
        writer = Writer(
            index, folder.payloads, reclaim_age_s=StorageSettings().reclaim_age_s, reserve_bytes=0
        )
        writer.appender.is_active = True
        writer.appender.size_bytes_max = DeviceSettings().pack_size_bytes_max
        groups = make_groups(hasher, names, record.id, times)
        while batch := list(islice(groups, GROUPS)):
            outcomes = writer.apply(batch)
            accepted = all(one.status == Status.ACCEPTED for group in outcomes for one in group)
            invariant(accepted, "objects are accepted")
        writer.appender.close()
    finally:
        index.close()


def _deleted_rows(
    hasher: PathHasher, names: tuple[str, str], container_id: bytes, times: list[Timestamp]
) -> Iterator[list[Mutation]]:
    hashes = hasher(names[0]), hasher(*names)
    for number, time in enumerate(times):
        name, row = f"deleted/{number:06d}", object_row(None, time, 0)
        yield [
            PutRow(*hashes, container_id, name, row),
            PutRow(*hashes, versions_id(container_id), version_row_name(name, time), row),
        ]


def _objects(
    first: int,
    sizes_bytes: Sequence[int],
    hasher: PathHasher,
    names: tuple[str, str],
    container_id: bytes,
    times: list[Timestamp],
) -> Iterator[list[Mutation]]:
    account, container = names
    for number, time in enumerate(times, first):
        size_bytes = sizes_bytes[number % len(sizes_bytes)]
        name, payload = f"{number:06d}", number.to_bytes(8) * (size_bytes // 8)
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
