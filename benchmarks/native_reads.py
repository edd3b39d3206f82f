"""Reads with an IAM user's key and default settings, against MinIO and Garage.

- **One node** is compared with the faster of the two.
- **3 copies** are compared with Garage. Both sides encrypt the traffic between nodes.
- **2+2** is compared with MinIO. Neither side encrypts the traffic between nodes.

`benchmarks/clusters.py` describes the clusters and their limits. Each round first reads every
object once, so that both sides read from the page cache.
The suite runs in a sandbox, which needs root.
"""

from __future__ import annotations

from benchmarks.clusters import COPIES, FRAGMENTS
from benchmarks.peers.setups import cluster, one_node, print_rows, run_suite
from benchmarks.peers.work import HUGE, LARGE, MEDIUM, SMALL, Work
from benchmarks.report import Row

SETUPS = (
    one_node(
        Work("HEAD", SMALL, 1, 2),
        Work("HEAD", SMALL, 32, 3),
        Work("GET", SMALL, 32, 6),
        Work("GET", MEDIUM, 32, 3),
        Work("GET", LARGE, 1, 1.5),
        Work("GET", HUGE, 1, 1.5),
    ),
    cluster(COPIES, Work("HEAD", SMALL, 32, 3), Work("GET", MEDIUM, 32, 2), uses_tls=True),
    cluster(FRAGMENTS, Work("GET", LARGE, 1, 1.4), Work("GET", HUGE, 1, 1.1), uses_tls=False),
)


def run(quick: bool) -> list[Row]:
    """Measure; a quick run has one round instead of five."""
    return run_suite(__name__, quick)


if __name__ == "__main__":
    print_rows(SETUPS)
