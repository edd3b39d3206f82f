"""PUTs with an IAM user's key, signed bodies and default settings, against peers that sync.

- **One node** is compared with the faster of MinIO and Garage.
- **2+2** is compared with MinIO. Neither side encrypts the traffic between nodes.

`benchmarks/clusters.py` describes the cluster and its limits. The suite runs in a sandbox, which
needs root.
"""

from __future__ import annotations

import json
import sys

from benchmarks.clusters import FRAGMENTS, add_minio_host
from benchmarks.peers import stores
from benchmarks.peers.setups import Setup, setup_rows
from benchmarks.peers.work import FRESH, HUGE, LARGE, MEDIUM, SMALL, Work
from benchmarks.report import Row
from benchmarks.sandbox import sandboxed_rows

SETUPS = (
    Setup(
        "one node",
        (),
        False,
        (stores.Peer("MinIO", stores.run_minio), stores.Peer("Garage", stores.run_garage)),
        (
            Work("PUT", SMALL, 1, 1.1),
            Work("PUT", MEDIUM, 1, 1.1),
            Work("PUT", SMALL, 32, 2.5),
            Work("PUT", MEDIUM, 32, 1.8),
            Work("PUT", LARGE, 1, 1.3),
            Work("PUT", LARGE, 32, 1.1),
            Work("PUT", HUGE, 1, 1.5),
            Work("GET", FRESH, 1, None),
        ),
    ),
    Setup(
        FRAGMENTS.name,
        ("--nodes", str(FRAGMENTS.nodes), "--policy", FRAGMENTS.policy),
        False,
        (FRAGMENTS.peer,),
        (Work("PUT", LARGE, 1, 1.3),),
    ),
)


def run(quick: bool) -> list[Row]:
    """Measure; a quick run has one round instead of five."""
    stores.install()
    return sandboxed_rows(__name__, *(["--quick"] if quick else []))


if __name__ == "__main__":
    add_minio_host()
    print(json.dumps([row for setup in SETUPS for row in setup_rows(setup, "--quick" in sys.argv)]))
