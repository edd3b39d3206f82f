"""A large container on four nodes: how evenly its shards spread, and what they cost.

The container is filled with rows alone while the cluster is down, as one that an earlier version
left. Its names ascend like timestamps. The keepers then split it.
"""

from __future__ import annotations

import http.client
import random
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from mmap import PAGESIZE
from pathlib import Path

from atoll.cluster import read_cluster
from atoll.invariant import invariant
from atoll.world import real_world
from benchmarks.cloud import Cloud
from benchmarks.load import HOST, Process, RefusedRequestError
from benchmarks.report import Row, compare, ratio_row, value_row
from benchmarks.store import scratch_folder
from benchmarks.store.listings import PAGE_ROWS, Pages
from storage.device.folder import DeviceFolder
from storage.model.container import read_container
from storage.model.index import Index
from storage.model.mutation import CopyRows, Mutation, Status
from storage.model.path import PathHasher
from storage.model.row import Row as ListingRow
from storage.model.shards import Shard, shard_map
from storage.model.timestamp import HybridClock, process_id
from storage.writer.writer import Writer

NODES, REPLICAS = 4, 3
NAMES, QUICK_NAMES = 10_000_000, 1_000_000
LIMITS = 10
"""The container has this many times `storage.shard_rows_max`, so it gets twice as many shards."""
SMALL_NAMES = 2 * PAGE_ROWS
GROUP_ROWS = 10_000
ROUNDS = 7
REQUESTS = 20
SLOT = 4094
SPREAD_PERCENT_MAX = 20
PAGE_RATIO_MAX = 1.5
ROWS_PER_S_MIN = 1000


def run(quick: bool) -> list[Row]:
    """Measure everything.

    Raises:
        NoRoomError: the disk is too full.
        RefusedRequestError: the store answered with an error, or does not split the container.
    """
    with scratch_folder() as folder:
        return shard_rows(folder, QUICK_NAMES if quick else NAMES)


def name_of(number: int) -> str:
    """Return the name of an object; a log gets one every millisecond."""
    seconds, milliseconds = divmod(number, 1000)
    return time.strftime("logs/%Y/%m/%d/%H%M%S", time.gmtime(seconds)) + f".{milliseconds:03}.json"


def shard_rows(folder: Path, names: int) -> list[Row]:
    """Fill a container with this many names, have it split, and measure it."""
    flags = ("--nodes", str(NODES), "--devices", "1", "--workers", "1")
    settings = (
        f"shard_rows_max={names // LIMITS}",
        "keeper_operations_per_s_max=1000000",
        "keeper_nice=0",
        "shard_interval_s=1",
    )
    cloud = Cloud(folder / "four", (*flags, *(f"--set=storage.{one}" for one in settings)))
    with _running(cloud):
        cloud.create("small")
        cloud.create("large")
    with _indexes(cloud, writable=True) as indexes:
        _fill(cloud, indexes, "small", SMALL_NAMES)
        _fill(cloud, indexes, "large", names)
        size_bytes = sum(index.measure()["pages"] for index in indexes) * PAGESIZE
    with _running(cloud), _indexes(cloud, writable=False) as indexes:
        begin_s, begin_cpu_s = time.monotonic(), _cpu_s(cloud)
        shards = _wait_for_split(cloud, indexes, names)
        split_s, split_cpu_s = time.monotonic() - begin_s, _cpu_s(cloud) - begin_cpu_s
        counts = [index.measure()["rows"] for index in indexes]
        spread = max(abs(count * NODES / sum(counts) - 1) for count in counts) * 100
        return [
            value_row(f"shards of {names:,} names on {NODES} nodes", len(shards)),
            value_row("rows of a device, % off its share", spread, at_most=SPREAD_PERCENT_MAX),
            value_row("index bytes per row and copy", size_bytes / names / REPLICAS),
            value_row("split and purge, rows/s", names / split_s),
            value_row("    CPU µs per row, all nodes", split_cpu_s / names * 1e6),
            *_request_rows(cloud, shards, names),
        ]


@contextmanager
def _running(cloud: Cloud) -> Iterator[None]:
    try:
        cloud.start()
        yield
    finally:
        cloud.stop()


def _devices(cloud: Cloud) -> list[DeviceFolder]:
    paths = sorted(cloud.data.glob("node-*/devices/d*"))
    return [DeviceFolder(real_world().disk, path) for path in paths]


@contextmanager
def _indexes(cloud: Cloud, *, writable: bool) -> Iterator[list[Index]]:
    with ExitStack() as stack:
        yield [
            stack.enter_context(closing(device.open_index(description, writable=writable)))
            for device in _devices(cloud)
            if (description := device.read()) is not None
        ]


def _hashes(cloud: Cloud, container: str) -> tuple[bytes, bytes]:
    """Return the name hashes of the account and of a container."""
    cluster = read_cluster(real_world().disk, cloud.data / "node-1")
    if cluster is None:
        raise RefusedRequestError(f"{cloud.data}: there is no cluster")
    hasher = PathHasher(bytes.fromhex(cluster.hash_salt))
    account = cloud.account.strip("/").rpartition("/")[2]
    return hasher(account), hasher(account, container)


def _fill(cloud: Cloud, indexes: Sequence[Index], container: str, names: int) -> None:
    """Write the same rows to each device that has a container."""
    hashes, writers, container_id = _hashes(cloud, container), [], b""
    for device, index in zip(_devices(cloud), indexes, strict=True):
        with index.snapshot() as snapshot:
            record = read_container(snapshot, hashes[1])
        if record is not None:
            container_id = record.id
            writers.append(Writer(index, device.payloads, reclaim_age_s=1, reserve_bytes=0))
    invariant(len(writers) == REPLICAS, "all replicas have the container")
    clock = HybridClock(real_world().clock, process_id(0, SLOT, 0), drift_ms_max=10_000)
    for start in range(0, names, GROUP_ROWS):
        row = ListingRow(clock.now(), False, 1, 4096, "0" * 32, "application/json")
        numbers = range(start, min(names, start + GROUP_ROWS))
        rows = tuple((name_of(number).encode(), row) for number in numbers)
        group: list[Mutation] = [CopyRows(*hashes, container_id, b"", rows)]
        for writer in writers:
            [[outcome]] = writer.apply([group])
            invariant(outcome.status == Status.ACCEPTED, "rows are accepted")


def _wait_for_split(cloud: Cloud, indexes: Sequence[Index], names: int) -> Sequence[Shard]:
    """Wait until the container is split, and its own rows are purged; return its shards."""
    name_hash = _hashes(cloud, "large")[1]
    deadline_s = time.monotonic() + 60 + names / ROWS_PER_S_MIN
    while time.monotonic() < deadline_s:
        time.sleep(0.25)
        rows = sum(index.measure()["rows"] for index in indexes) / REPLICAS - SMALL_NAMES
        for index in indexes:
            with index.snapshot() as snapshot:
                record = read_container(snapshot, name_hash)
            if record is not None and len(shard_map(record).active) > 1 and 0 <= rows - names < 10:
                return shard_map(record).active
    raise RefusedRequestError("the container is not split")


def _cpu_s(cloud: Cloud) -> float:
    """Return the processor time of all nodes' processes."""
    pids = list(cloud.pids.values())
    for pid in pids:
        for children in Path(f"/proc/{pid}/task").glob("*/children"):
            pids += map(int, children.read_text().split())
    return sum(Process(pid).cpu_s() for pid in pids)


def _cpu_ms(cloud: Cloud, requests: Callable[[], float]) -> float:
    """Return the processor time for each of a batch of requests."""
    begin_s = _cpu_s(cloud)
    requests()
    return (_cpu_s(cloud) - begin_s) / REQUESTS * 1e3


def _request_rows(cloud: Cloud, shards: Sequence[Shard], names: int) -> list[Row]:
    """Compare requests to the sharded container with the same requests to the small one."""

    def markers(numbers: Sequence[int]) -> list[dict[str, str]]:
        return [{"marker": name_of(number)} for number in numbers]

    anywhere = markers(random.Random(0).sample(range(names - 2 * PAGE_ROWS), REQUESTS))
    step = names // len(shards)
    across = markers([step * at - PAGE_ROWS // 2 for at in range(1, len(shards))] * REQUESTS)[
        :REQUESTS
    ]
    rows = []
    with closing(Pages(cloud)) as pages:
        small = partial(pages.ms, "small", markers([0] * REQUESTS))
        for what, queries in (("anywhere", anywhere), ("across two shards", across)):
            large = partial(pages.ms, "large", queries)
            name = f"listing page {what}, ms against a small container"
            rows.append(ratio_row(name, compare(ROUNDS, large, small), at_most=PAGE_RATIO_MAX))
            cpu = compare(ROUNDS, partial(_cpu_ms, cloud, large), partial(_cpu_ms, cloud, small))
            rows.append(ratio_row("    CPU ms, all nodes", cpu))
    for method, suffix in (("HEAD", ""), ("PUT", "/new")):
        large, small = (partial(_ms, cloud, method, one + suffix) for one in ("large", "small"))
        name = f"{method} {'object' if suffix else 'container'}, ms against a small container"
        rows.append(ratio_row(name, compare(ROUNDS, large, small)))
    return rows


def _ms(cloud: Cloud, method: str, path: str) -> float:
    """Return the mean time of a request without a body."""
    with closing(http.client.HTTPConnection(HOST, cloud.port, timeout=60)) as connection:
        begin_s = time.perf_counter()
        for _ in range(REQUESTS):
            connection.request(method, cloud.account + path, headers=dict(cloud.worker.headers))
            response = connection.getresponse()
            response.read()
            invariant(response.status < 300, "a request succeeds", status=response.status)
        return (time.perf_counter() - begin_s) / REQUESTS * 1e3
