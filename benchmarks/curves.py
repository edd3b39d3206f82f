"""How request rates scale with connections, objects and nodes: signed S3 requests, on all cores.

Each row is compared with the first row of its series. Objects have 4 KiB, and are read in random
order.

- **Connections.** One connection uses at most one core, and pays one sync per PUT; several share
  cores and syncs. The GET rate drops with hundreds of connections. Two likely causes, not yet
  profiled: a one-second round includes connecting, and their state outgrows the CPU's caches.
- **Objects.** A deeper index makes a PUT copy more pages. GETs are not affected.
- **Listings** cost in proportion to the names that they return, at most 1,000.
- **Nodes** share this machine's cores, so the series shows their overhead, not the capacity that
  they add. A PUT is stored up to three times. A GET queries one other node, or two if its own node
  has no replica.
"""

from __future__ import annotations

import random
import resource
import statistics
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

from benchmarks.cloud import Cloud
from benchmarks.cluster.filling import fill as fill_objects
from benchmarks.peers.client import BUCKET, Client
from benchmarks.peers.work import DURATION_S, SMALL, Work
from benchmarks.report import Row, row
from benchmarks.store import scratch_folder

CONNECTIONS = (1, 4, 32, 256, 1024)
USUAL_CONNECTIONS = 32
TURNS = 3
READS = 15_000
Curve = dict[int, dict[str, float]]


def run(quick: bool) -> list[Row]:
    """Measure; quickly means up to 100,000 objects in the place of a million."""
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    with scratch_folder() as folder:
        with _running(folder / "connections") as (_, client):
            connections = {count: _small(client, count) for count in CONNECTIONS}
        objects = _by_objects(folder, (1, 10**4, 10**5) + (() if quick else (10**6,)))
        nodes: Curve = {}
        for count in (1, 2, 3, 4):
            flags = ("--nodes", str(count)) if count > 1 else ()
            with _running(folder / f"nodes-{count}", flags) as (_, client):
                nodes[count] = _small(client, USUAL_CONNECTIONS)
    return [
        *_rows(connections, "connections"),
        *_rows(objects, "objects on the device, all in one bucket"),
        *_rows(nodes, "nodes"),
    ]


@contextmanager
def _running(data: Path, flags: Sequence[str] = ()) -> Iterator[tuple[Cloud, Client]]:
    cloud = Cloud(data, flags)
    try:
        cloud.start()
        cloud.create(BUCKET)
        yield cloud, Client(cloud.signer(), data.parent)
    finally:
        cloud.stop()


def _median(work: Work, client: Client) -> float:
    return statistics.median(work.measure(client, turn) for turn in range(TURNS))


def _small(client: Client, connections: int) -> dict[str, float]:
    client.send(client.sign("PUT", SMALL.stored_names(), SMALL.size_bytes), 4, SMALL.size_bytes)
    return {one: _median(Work(one, SMALL, connections), client) for one in ("GET", "PUT")}


def _by_objects(folder: Path, counts: Sequence[int]) -> Curve:
    curve: Curve = {}
    for count in counts:
        data = folder / f"objects-{count}"
        with _running(data) as (cloud, _):
            account = cloud.account.strip("/").rpartition("/")[2]
        fill_objects(data, account, BUCKET, count)
        with _running(data) as (cloud, client):
            names = [f"{random.randrange(count):06d}" for _ in range(READS)]
            markers = [f"{random.randrange(max(count - 1000, 1)):06d}"[:-1] for _ in range(READS)]
            signer = cloud.signer()
            pages = [signer.head("GET", f"/{BUCKET}?marker={one}") for one in markers]
            curve[count] = {
                "GET": _rate(client, client.sign("GET", names)),
                "listing": _rate(client, pages),
                "PUT": _median(Work("PUT", SMALL, USUAL_CONNECTIONS), client),
            }
    return curve


def _rate(client: Client, heads: Sequence[bytes]) -> float:
    return statistics.median(
        client.send(heads[turn::TURNS], USUAL_CONNECTIONS, duration_s=DURATION_S).per_s
        for turn in range(TURNS)
    )


def _rows(curve: Mapping[int, Mapping[str, float]], counted: str) -> Iterator[Row]:
    for load, first in curve[min(curve)].items():
        for count, rates in curve.items():
            yield row(f"{load}, requests/s; {counted}: {count:,}", rates[load], first)
