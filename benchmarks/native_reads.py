"""Reads with an IAM user's key and default settings, against MinIO and Garage.

- **One node** is compared with the faster of the two.
- **3 copies** are compared with Garage. Both sides encrypt the traffic between nodes.
- **2+2** is compared with MinIO. Neither side encrypts the traffic between nodes.

`benchmarks/clusters.py` describes the clusters and their limits. Each round first reads every
object once, so that both sides read from the page cache.
The suite runs in a sandbox, which needs root.
"""

from __future__ import annotations

import json
import sys

from benchmarks.clusters import COPIES, FRAGMENTS, add_minio_host
from benchmarks.peers import stores
from benchmarks.peers.setups import Setup, setup_rows
from benchmarks.peers.work import HUGE, LARGE, MEDIUM, SMALL, Work
from benchmarks.report import Row
from benchmarks.sandbox import sandboxed_rows

SETUPS = (
    Setup(
        "one node",
        (),
        False,
        (stores.Peer("MinIO", stores.run_minio), stores.Peer("Garage", stores.run_garage)),
        (
            Work("HEAD", SMALL, 1, 2),
            Work("HEAD", SMALL, 32, 3),
            Work("GET", SMALL, 32, 6),
            Work("GET", MEDIUM, 32, 3),
            Work("GET", LARGE, 1, 1.5),
            Work("GET", HUGE, 1, 1.5),
        ),
    ),
    Setup(
        COPIES.name,
        ("--nodes", str(COPIES.nodes), "--policy", COPIES.policy),
        True,
        (COPIES.peer,),
        (Work("HEAD", SMALL, 32, 3), Work("GET", MEDIUM, 32, 2)),
    ),
    Setup(
        FRAGMENTS.name,
        ("--nodes", str(FRAGMENTS.nodes), "--policy", FRAGMENTS.policy),
        False,
        (FRAGMENTS.peer,),
        (Work("GET", LARGE, 1, 1.4), Work("GET", HUGE, 1, 1.1)),
    ),
)


def run(quick: bool) -> list[Row]:
    """Measure; a quick run has one round instead of five."""
    stores.install()
    return sandboxed_rows(__name__, *(["--quick"] if quick else []))


if __name__ == "__main__":
    add_minio_host()
    print(json.dumps([row for setup in SETUPS for row in setup_rows(setup, "--quick" in sys.argv)]))
