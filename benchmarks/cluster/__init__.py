"""Several nodes on one machine: their overhead over one node, and the cost of replication."""

from __future__ import annotations

from benchmarks.cluster.nodes import node_rows
from benchmarks.cluster.replication import replication_rows
from benchmarks.report import Row
from benchmarks.store import scratch_folder


def run(quick: bool) -> list[Row]:
    """Measure everything.

    Raises:
        NotInstalledError: wrk or rsync is missing.
        NoRoomError: the disk is too full.
        RefusedRequestError: the store answered with an error.
    """
    with scratch_folder() as folder:
        rows = node_rows(folder, quick)
        return rows + replication_rows(folder, 100_000 if quick else 1_000_000)
