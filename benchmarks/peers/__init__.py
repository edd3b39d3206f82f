"""Atoll against MinIO, Garage, SeaweedFS and Swift, with the same signed S3 requests for each.

Each runs as one node with one replica, on all cores; `benchmarks/peers/stores.py` has the flags.
Reads are compared with the fastest peer, and writes with the fastest peer that syncs before it
responds, as Atoll does. MinIO syncs PUTs but not DELETEs, SeaweedFS neither, and the others both.
Long or concurrent uploads bypass Atoll's page cache, so first reads have their own rows.
Their ratios vary more than threefold between runs, for an unknown reason.
The first round decides which peer is the fastest, so noise can select a slower one. Atoll and MinIO
get the key of an IAM user (`benchmarks/peers/iam_users.py`), and the others an ordinary key.
`docs/design/object-data-path.md` explains what limits the rates.
"""

from __future__ import annotations

from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks.cloud import Cloud
from benchmarks.peers.setups import Setup, compared_rows
from benchmarks.peers.stores import install
from benchmarks.peers.work import WORKS
from benchmarks.report import Row, row


def run(quick: bool) -> list[Row]:
    """Measure; a quick run has one round instead of five."""
    setup, rows = Setup("one node", (), install(), WORKS), []
    with ExitStack() as stack:
        folder = Path(stack.enter_context(TemporaryDirectory()))
        cloud = Cloud(folder / "atoll", setup.flags)
        stack.callback(cloud.stop)
        for start in ("first start", "restart"):
            cloud.stop()
            rows.append(row(f"{start} of the store alone, s", cloud.start()))
            rows.append(row(f"memory of the idle store after its {start}, MiB", cloud.memory_mib()))
        return [*rows, *compared_rows(setup, cloud, folder, quick)]
