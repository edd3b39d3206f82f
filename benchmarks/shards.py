"""A large container on four nodes: how evenly its shards spread, and what they cost.

The container is filled with rows alone while the cluster is down.
Its names ascend like timestamps. The keepers then split it, within their default budget but
without their nice value, while a client uses it.
"""

from __future__ import annotations

import random
import statistics
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from itertools import cycle
from mmap import PAGESIZE
from operator import itemgetter
from pathlib import Path

from atoll.cluster import read_cluster
from atoll.invariant import invariant
from atoll.world import real_world
from benchmarks.cloud import Cloud
from benchmarks.load import RefusedRequestError
from benchmarks.report import Row, comparison, ratio_row, take_turns, value_row
from benchmarks.shard_client import BusyClient, NodeClient, name_of
from benchmarks.store import scratch_folder
from benchmarks.store.listings import PAGE_ROWS
from storage.container.server import recount
from storage.device.folder import DeviceFolder
from storage.device.transaction import Transaction
from storage.model.checksum import pack
from storage.model.container import read_container
from storage.model.index import Index
from storage.model.path import PathHasher
from storage.model.row import TABLE, Counters, row_key
from storage.model.row import Row as ListingRow
from storage.model.shards import Shard, is_retired, shard_map
from storage.model.timestamp import HybridClock, process_id
from storage.replica import reads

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
PROGRESS_INTERVAL_S = 30
Send = Callable[[NodeClient, str, str], None]


def run(quick: bool) -> list[Row]:
    """Measure everything.

    Raises:
        NoRoomError: the disk is too full.
        RefusedRequestError: the store answered with an error, or does not split the container.
    """
    with scratch_folder() as folder:
        return shard_rows(folder, QUICK_NAMES if quick else NAMES)


def shard_rows(folder: Path, names: int) -> list[Row]:
    """Fill a container with this many names, have it split, and measure it."""
    flags = ("--nodes", str(NODES), "--devices", "1", "--workers", "1")
    settings = (f"shard_rows_max={names // LIMITS}", "keeper_nice=0", "shard_interval_s=1")
    cloud = Cloud(folder / "four", (*flags, *(f"--set=storage.{one}" for one in settings)))
    with _running(cloud):
        cloud.create("small")
        cloud.create("large")
    with _indexes(cloud, writable=True) as indexes:
        _fill(cloud, indexes, "small", SMALL_NAMES)
        _fill(cloud, indexes, "large", names)
        size_bytes = sum(index.measure()["pages"] for index in indexes) * PAGESIZE
    with _running(cloud), _indexes(cloud, writable=False) as indexes, ExitStack() as stack:
        clients = [stack.enter_context(closing(NodeClient(cloud, node))) for node in range(NODES)]
        busy = BusyClient(cloud, 0, "large", names)
        start_s, start_cpu_s = time.monotonic(), cloud.cpu_s()
        busy.start()
        try:
            shards = _wait_for_split(cloud, indexes, names)
        finally:
            busy.stop()
        split_s, split_cpu_s = time.monotonic() - start_s, cloud.cpu_s() - start_cpu_s
        counts = [index.measure()["rows"] for index in indexes]
        spread = max(abs(count * NODES / sum(counts) - 1) for count in counts) * 100
        _progress(f"split after {split_s:.0f} s; rows on each device: {counts}")
        return [
            value_row(f"shards of {names:,} names on {NODES} nodes", len(shards)),
            value_row("rows of a device, % off its share", spread, at_most=SPREAD_PERCENT_MAX),
            value_row("index bytes per row and copy", size_bytes / names / REPLICAS),
            value_row("split and purge, rows/s", names / split_s),
            value_row("    CPU µs per row, all nodes", split_cpu_s / names * 1e6),
            *_busy_rows(busy),
            value_row("names lost or added", busy.wrong_names(clients[0]), at_most=0),
            *_request_rows(cloud, clients, shards, names),
        ]


def _progress(message: str) -> None:
    print(f"\n  {time.strftime('%X')} {message}", end="", file=sys.stderr, flush=True)


def _busy_rows(busy: BusyClient) -> list[Row]:
    for error in busy.errors[:10]:
        _progress(error)
    latencies_ms = sorted(latency_s * 1e3 for latency_s in busy.client.latencies_s)
    return [
        value_row("requests of a client during the split", len(latencies_ms)),
        value_row("    failed or wrong", len(busy.errors), at_most=0),
        value_row("    median, ms", statistics.median(latencies_ms)),
        value_row("    99th percentile, ms", latencies_ms[len(latencies_ms) * 99 // 100]),
        value_row("    slowest, ms", latencies_ms[-1]),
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
    """Write the same rows to each device that has a container; they are encoded only once."""
    name_hash, replicas = _hashes(cloud, container)[1], []
    for device, index in zip(_devices(cloud), indexes, strict=True):
        with index.snapshot() as snapshot:
            if record := read_container(snapshot, name_hash):
                replicas.append((device, index, record))
    invariant(len(replicas) == REPLICAS, "all replicas have the container")
    clock = HybridClock(real_world().clock, process_id(0, SLOT, 0), drift_ms_max=10_000)
    owner_id, counters = replicas[0][2].id, Counters()
    for start in range(0, names, GROUP_ROWS):
        row, entries = ListingRow(clock.now(), False, 1, 4096, "0" * 32, "application/json"), []
        for number in range(start, min(names, start + GROUP_ROWS)):
            name = name_of(number).encode()
            counters, key = counters.replace(name, None, row), row_key(owner_id, name)
            entries.append((key, pack(key, row)))
        for device, index, record in replicas:
            with index.batch() as batch:
                for key, value in entries:
                    batch.put(TABLE, key, value)
                txn = Transaction(batch, device.payloads, 1, sys.maxsize, 0)
                recount(txn, record, name_hash, owner_id, counters)
                txn.saw(row.timestamp)
                txn.finish()
    _progress(f"{container} has {names:,} names")


def _wait_for_split(cloud: Cloud, indexes: Sequence[Index], names: int) -> Sequence[Shard]:
    """Wait until the container is split, and its own rows are purged; return its shards."""
    name_hash = _hashes(cloud, "large")[1]
    deadline_s = time.monotonic() + 60 + names / ROWS_PER_S_MIN
    progress_s = time.monotonic() + PROGRESS_INTERVAL_S
    while time.monotonic() < deadline_s:
        time.sleep(0.25)
        purged = []
        for index in indexes:
            with index.snapshot() as snapshot:
                root = read_container(snapshot, name_hash)
                if (
                    root
                    and is_retired(root)
                    and not reads.COUNTERS.function(snapshot, root.id).rows
                ):
                    purged.append(root)
        if len(purged) == REPLICAS:
            return shard_map(purged[0]).active
        if time.monotonic() > progress_s:
            progress_s += PROGRESS_INTERVAL_S
            _progress(f"rows on each device: {[index.measure()['rows'] for index in indexes]}")
    raise RefusedRequestError("the container is not split")


def _swift_page(client: NodeClient, container: str, marker: str) -> None:
    _, body = client.swift("GET", container, format="json", limit=PAGE_ROWS, marker=marker)
    invariant(body.count(b"},") == PAGE_ROWS - 1, "a page is full")


def _s3_page(client: NodeClient, container: str, marker: str) -> None:
    invariant(client.s3_page(container, marker).count(b"<Key>") == PAGE_ROWS, "a page is full")


def _head(client: NodeClient, container: str, _: str) -> None:
    client.swift("HEAD", container)


def _put(client: NodeClient, container: str, name: str) -> None:
    client.swift("PUT", f"{container}/{name}.new")


def _request_rows(
    cloud: Cloud, clients: Sequence[NodeClient], shards: Sequence[Shard], names: int
) -> list[Row]:
    """Compare requests to the sharded container with the same requests to the small one.

    They go to all nodes in turn, so that the same share of them finds the rows on its own node.
    """

    def measure(send: Send, container: str, numbers: Sequence[int]) -> tuple[float, float]:
        """Return the mean latency and CPU time, in milliseconds."""
        spent_s, start_cpu_s = 0.0, cloud.cpu_s()
        for client, number in zip(cycle(clients), numbers, strict=False):
            send(client, container, name_of(number))
            spent_s += client.latencies_s[-1]
        return spent_s / REQUESTS * 1e3, (cloud.cpu_s() - start_cpu_s) / REQUESTS * 1e3

    generator, step = random.Random(0), names // len(shards)
    anywhere = generator.sample(range(names - 2 * PAGE_ROWS), REQUESTS)
    across = [step * generator.randrange(1, len(shards)) - PAGE_ROWS // 2 for _ in anywhere]
    rows = []
    for what, send, numbers, ratio_max in (
        ("S3 listing page", _s3_page, anywhere, PAGE_RATIO_MAX),
        ("S3 listing page across two shards", _s3_page, across, PAGE_RATIO_MAX),
        ("Swift listing page", _swift_page, anywhere, PAGE_RATIO_MAX),
        ("Swift listing page across two shards", _swift_page, across, PAGE_RATIO_MAX),
        ("HEAD container", _head, anywhere, None),
        ("PUT object", _put, anywhere, None),
    ):
        large = partial(measure, send, "large", numbers)
        turns = take_turns(ROUNDS, large, partial(measure, send, "small", [0] * REQUESTS))
        name = f"{what}, ms against a small container"
        rows.append(ratio_row(name, comparison(turns, itemgetter(0)), at_most=ratio_max))
        rows.append(ratio_row("    CPU ms, all nodes", comparison(turns, itemgetter(1))))
    return rows
