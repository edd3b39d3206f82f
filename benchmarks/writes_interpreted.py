"""The PUTs that have targets, without the compiled data path, as after `pipx install .`.

One node is compared with the faster of MinIO and Garage; `benchmarks/clusters.py` describes the
cluster. The targets apply only to the compiled build. The suite runs in a sandbox, which
needs root.
"""

from __future__ import annotations

import os

from atoll.compiled import INTERPRETED
from benchmarks.clusters import FRAGMENTS
from benchmarks.peers import stores
from benchmarks.peers.setups import Setup, print_rows, run_suite
from benchmarks.peers.work import WORKS
from benchmarks.report import Row

_PEERS = (stores.Peer("MinIO", stores.run_minio), stores.Peer("Garage", stores.run_garage))


def run(quick: bool) -> list[Row]:
    """Measure; a quick run has one round instead of five."""
    return run_suite(__name__, quick)


def _only_puts(setup: Setup) -> Setup:
    puts = [work for work in setup.works if work.method == "PUT" and work.target]
    return setup._replace(works=[work._replace(target=None) for work in puts])


if __name__ == "__main__":
    os.environ[INTERPRETED] = "1"
    print_rows([_only_puts(Setup("one node", (), _PEERS, WORKS)), _only_puts(FRAGMENTS)])
