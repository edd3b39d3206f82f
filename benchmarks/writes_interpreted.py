"""The PUTs of `benchmarks.writes` without the compiled data path, as after `pipx install .`.

The targets apply only to the compiled build.
"""

from __future__ import annotations

import os

from atoll.compiled import INTERPRETED
from benchmarks import writes
from benchmarks.peers.setups import print_rows, run_suite
from benchmarks.report import Row

SETUPS = [
    setup._replace(works=[one._replace(target=None) for one in setup.works if one.method == "PUT"])
    for setup in writes.SETUPS
]


def run(quick: bool) -> list[Row]:
    """Measure; a quick run has one round instead of five."""
    return run_suite(__name__, quick)


if __name__ == "__main__":
    os.environ[INTERPRETED] = "1"
    print_rows(SETUPS)
