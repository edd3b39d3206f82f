"""PUTs with an IAM user's key, signed bodies and default settings, against peers that sync.

- **One node** is compared with the faster of MinIO and Garage.
- **2+2** is compared with MinIO. Neither side encrypts the traffic between nodes.

`benchmarks/clusters.py` describes the cluster and its limits. The suite runs in a sandbox, which
needs root.
"""

from __future__ import annotations

from benchmarks.clusters import FRAGMENTS
from benchmarks.peers.setups import cluster, one_node, print_rows, run_suite
from benchmarks.peers.work import FRESH, HUGE, LARGE, MEDIUM, SMALL, Work
from benchmarks.report import Row

SETUPS = (
    one_node(
        Work("PUT", SMALL, 1, 1.1),
        Work("PUT", MEDIUM, 1, 1.1),
        Work("PUT", SMALL, 32, 2.5),
        Work("PUT", MEDIUM, 32, 1.8),
        Work("PUT", LARGE, 1, 1.3),
        Work("PUT", LARGE, 32, 1.1),
        Work("PUT", HUGE, 1, 1.5),
        Work("GET", FRESH, 1, None),
    ),
    cluster(FRAGMENTS, Work("PUT", LARGE, 1, 1.3), uses_tls=False),
)


def run(quick: bool) -> list[Row]:
    """Measure; a quick run has one round instead of five."""
    return run_suite(__name__, quick)


if __name__ == "__main__":
    print_rows(SETUPS)
