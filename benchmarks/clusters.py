"""Clusters against clusters: fragments against MinIO, and replicas against Garage.

- **2+2**: four nodes store two data and two parity fragments. Atoll encrypts the traffic between
  nodes and syncs a DELETE; MinIO does neither.
- **3 copies**: three nodes. Both sides encrypt the traffic between nodes, and sync before they
  respond. On one connection, Garage is mostly idle during HEADs and GETs of up to 1 MiB. Compare
  the CPU times of those rows, not the rates.

All nodes share this machine's cores and its disk, so the ratios show costs rather than what
separate machines would deliver. Clients send signed S3 requests to the first node.
Reads come from the page cache; the rows "for the first time" read objects that were just
written. The CPU time is that of all nodes, Atoll's and then the peer's. It is
counted until they use less than a fifth of a core, for at most 3 s more, so it omits later
housekeeping. The suite runs in a sandbox, which needs root.

The rows of large PUTs and first reads vary between runs of the same code, for both sides.
"""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from benchmarks.cloud import Cloud
from benchmarks.load import LOOPBACK, Host
from benchmarks.peers import stores
from benchmarks.peers.contest import Contest
from benchmarks.peers.work import FRESH, HUGE, LARGE, SMALL, Work
from benchmarks.report import Row
from benchmarks.sandbox import sandboxed_rows

MINIO_HOST = "10.99.0.1"
"""An address of the sandbox's loopback interface."""

_TARGETS = {  # against MinIO, at 1 and at 32 connections
    ("GET", SMALL): (2, 3),
    ("GET", LARGE): (1.3, 1.3),
    ("GET", HUGE): (1.3,),
    ("HEAD", SMALL): (2.4, 2.6),
    ("PUT", SMALL): (1.5, 3),
    ("DELETE", SMALL): (1, 1.5),
    ("PUT", LARGE): (1.1, 1.2),
    ("PUT", HUGE): (1.2,),
}
WORKS = [
    Work(method, size, connections, target)
    for (method, size), targets in _TARGETS.items()
    for connections, target in zip((1, 32), targets, strict=False)
]
FIRST_READ = Work("GET", FRESH, 1, None)


class Setup(NamedTuple):
    """A cluster of Atoll, and the peer's cluster of the same shape."""

    name: str
    nodes: int
    policy: str
    peer: stores.Peer
    works: Sequence[Work]


FRAGMENTS = Setup(
    name="2+2",
    nodes=4,
    policy="ec:2+2",
    peer=stores.Peer(
        "MinIO", partial(stores.run_minio_cluster, hosts=[Host(MINIO_HOST)] * 4), ("DELETE",)
    ),
    works=[*WORKS, FIRST_READ],
)
COPIES = Setup(
    name="3 copies",
    nodes=3,
    policy="3",
    peer=stores.Peer("Garage", partial(stores.run_garage, hosts=[LOOPBACK] * 3)),
    works=[*(work._replace(target=1) for work in WORKS), FIRST_READ],
)


def run(quick: bool) -> list[Row]:
    """Measure; a quick run has one round instead of five."""
    stores.install()
    return sandboxed_rows(__name__, *(["--quick"] if quick else []))


def running(setup: Setup, data: Path) -> Cloud:
    """Return Atoll's cluster, which runs within a `with` block."""
    return Cloud(data, ("--nodes", str(setup.nodes), "--policy", setup.policy))


def add_minio_host() -> None:
    """Give the sandbox the address of MinIO's nodes."""
    subprocess.run(["ip", "address", "add", f"{MINIO_HOST}/32", "dev", "lo"], check=True)


def _rows(setup: Setup, quick: bool) -> Iterator[Row]:
    with TemporaryDirectory() as folder, running(setup, Path(folder, "atoll")) as cloud:
        contest = Contest(cloud, Path(folder), quick)
        with contest.joined_by(setup.peer):
            for work in setup.works:
                judged, *others = contest.rows(work)
                judged["name"] = f"{setup.name}: {judged['name']}"
                yield from (judged, *others)


if __name__ == "__main__":
    add_minio_host()
    is_quick = "--quick" in sys.argv
    print(json.dumps([row for setup in (FRAGMENTS, COPIES) for row in _rows(setup, is_quick)]))
