"""The CPU time of a first page of 1,000 names after 100,000 deletions, while four clients write.

The devices' writers store the deleted rows, of objects and of versions, while the nodes are down.
The time is that of all processes of all nodes, less what the concurrent PUTs cost on their own.
Each row has the second highest of ten pages, because only some find that replicas differ.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from itertools import count
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Event

from atoll.invariant import invariant
from benchmarks.cloud import Cloud, request
from benchmarks.cluster.filling import fill_deleted_rows
from benchmarks.disks.buckets import load, names, new_store
from benchmarks.peers.client import BUCKET
from benchmarks.report import Row, value_row
from benchmarks.s3.wire import converse, exchange

SETUPS = {"one node": (), "3 nodes": ("--nodes", "3", "--policy", "3")}
QUERIES = {"S3": "list-type=2", "S3, delimiter": "delimiter=%2F", "S3, versions": "versions="}
DELETIONS, WRITERS, CPU_MS_MAX = 100_000, 4, 200


def run(quick: bool) -> list[Row]:
    """Measure; a quick run has four pages instead of ten."""
    rows = []
    for title, flags in SETUPS.items():
        with TemporaryDirectory() as folder, new_store(Path(folder, "atoll"), *flags) as opened:
            cloud, client = opened
            load(client, "PUT", names("kept", 1000))
            cloud.stop()
            fill_deleted_rows(cloud.data, cloud.account_name, BUCKET, DELETIONS)
            cloud.start()
            for kind, cpu_ms in _pages(cloud, 4 if quick else 10):
                rows.append(value_row(f"{title}: {kind}, CPU ms", cpu_ms, at_most=CPU_MS_MAX))
    return rows


def _pages(cloud: Cloud, pages: int) -> Iterator[tuple[str, float]]:
    listings: dict[str, Callable[[], bytes]] = {
        kind: partial(exchange, cloud.port, cloud.signer().head("GET", f"/{BUCKET}?{query}"))
        for kind, query in QUERIES.items()
    }
    path = f"{cloud.account}{BUCKET}?format=json&limit=1000"
    listings["Swift"] = lambda: request(cloud.port, "GET", path, cloud.worker.headers)[2]
    processes = cloud.processes()
    with _writers(cloud) as written:

        def measure(action: Callable[[], object]) -> tuple[float, int]:
            cpu_s, puts = sum(process.cpu_s() for process in processes), len(written)
            action()
            return sum(process.cpu_s() for process in processes) - cpu_s, len(written) - puts

        for listing in listings.values():
            invariant(listing().count(b"kept-") >= 1000, "a page is full")
        writers_s, writers_puts = measure(partial(time.sleep, 1))
        for kind, listing in listings.items():
            samples = [measure(listing) for _ in range(pages)]
            costs_s = sorted(cpu_s - puts * writers_s / writers_puts for cpu_s, puts in samples)
            yield kind, costs_s[-2] * 1e3


@contextmanager
def _writers(cloud: Cloud) -> Iterator[list[int]]:
    """Write without pauses; yield a list that gains an entry with each PUT."""
    numbers, written, done = count(), list[int](), Event()

    def puts() -> Iterator[bytes]:
        while not done.is_set():
            number = next(numbers)
            yield cloud.signer().head("PUT", f"/{BUCKET}/new-{number:06d}")
            written.append(number)

    with ThreadPoolExecutor(WRITERS) as pool:
        writers = [pool.submit(converse, cloud.port, puts()) for _ in range(WRITERS)]
        try:
            yield written
        finally:
            done.set()
        for writer in writers:
            writer.result()
