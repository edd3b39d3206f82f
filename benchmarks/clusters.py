"""Clusters against clusters: fragments against MinIO, and replicas against Garage.

- **2+2**: four nodes store two data and two parity fragments. Neither side encrypts the traffic
  between nodes. Atoll syncs a DELETE, and MinIO does not.
- **3 copies**: three nodes. Both sides encrypt the traffic between nodes, and sync before they
  respond. On one connection, Garage is mostly idle during HEADs and GETs of up to 1 MiB. Compare
  the CPU times of those rows, not the rates.

All nodes share this machine's cores and its disk, so the ratios show costs rather than what
separate machines would deliver. Clients send signed S3 requests to the first node, with the keys of
`benchmarks/peers/iam_users.py`. Reads come from the page cache; the rows "for the first time" read
objects that were just written. The CPU time is that of all nodes, Atoll's and then the peer's. It
is counted until they use less than a fifth of a core, for at most 3 s more, so it omits later
housekeeping. The suite runs in a sandbox, which needs root.

The rows of large PUTs and first reads vary between runs of the same code, for both sides.
"""

from __future__ import annotations

from functools import partial

from benchmarks.load import LOOPBACK, Host
from benchmarks.peers import stores
from benchmarks.peers.setups import MINIO_HOST, Setup, print_rows, run_suite
from benchmarks.peers.work import FRESH, HUGE, LARGE, MEDIUM, SMALL, Work, with_targets
from benchmarks.report import Row

_WORKS = (
    *(Work("HEAD", SMALL, clients) for clients in (1, 32)),
    *(Work("GET", SMALL, clients) for clients in (1, 32)),
    Work("GET", MEDIUM, 32),
    *(Work("GET", LARGE, clients) for clients in (1, 32)),
    Work("GET", HUGE, 1),
    *(Work(method, SMALL, clients) for method in ("PUT", "DELETE") for clients in (1, 32)),
    *(Work("PUT", LARGE, clients) for clients in (1, 32)),
    Work("PUT", HUGE, 1),
    Work("GET", FRESH, 1),
)
_run_minio = partial(stores.run_minio_cluster, hosts=[Host(MINIO_HOST)] * 4)
FRAGMENTS = Setup(
    name="2+2",
    flags=("--nodes", "4", "--policy", "ec:2+2"),
    peers=[stores.Peer("MinIO", _run_minio, ("DELETE",))],
    works=with_targets(
        _WORKS, Work("GET", LARGE, 1, 1.4), Work("GET", HUGE, 1, 1.1), Work("PUT", LARGE, 1, 1.3)
    ),
)
COPIES = Setup(
    name="3 copies",
    flags=("--nodes", "3", "--policy", "3"),
    peers=[stores.Peer("Garage", partial(stores.run_garage, hosts=[LOOPBACK] * 3))],
    works=with_targets(_WORKS, Work("HEAD", SMALL, 32, 3), Work("GET", MEDIUM, 32, 2)),
    uses_tls=True,
)


def run(quick: bool) -> list[Row]:
    """Measure; a quick run has one round instead of five."""
    return run_suite(__name__, quick)


if __name__ == "__main__":
    print_rows((FRAGMENTS, COPIES))
