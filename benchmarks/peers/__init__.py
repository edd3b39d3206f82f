"""Atoll against MinIO, Garage, SeaweedFS and Swift, with the same signed S3 requests for each.

Each runs as one node with one replica, on all cores; `benchmarks/peers/stores.py` has the flags.
Reads are compared with the fastest peer, and writes with the fastest peer that syncs before it
responds, as Atoll does. MinIO syncs PUTs but not DELETEs, SeaweedFS neither, and the others both.
Long or concurrent uploads bypass Atoll's page cache, so first reads have their own rows.
Their ratios vary more than threefold between runs, for an unknown reason.
The first round decides which peer is the fastest, so noise can select a slower one.

These are the limits, according to `perf`:

- **Small reads** spend most of their time in Python's runtime, compiled or not. The profile is
  flat, and a request's code does not fit in the CPU's caches. Concurrent requests are batched for
  that reason; doing better would need a second read path in C.
- **Small writes** run Python in a worker and again in the disk process, which logs them and updates
  the listing before responding. The payload is written twice, to the journal and to the index, and
  a single client waits for the index's checkpoints.
- **Large reads** copy each block from the page cache, check it, and copy it to the socket.
- **Large writes** compute MD5, SHA-256, BLAKE3 and block checksums. Then the end of the file, the
  directory entry and the record are synced one after another.
- **awscli** also hashes each part, on the same cores.
"""

from __future__ import annotations

from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks.cloud import Cloud
from benchmarks.peers.contest import Contest
from benchmarks.peers.stores import install
from benchmarks.peers.work import WORKS
from benchmarks.report import Row, row, value_row


def run(quick: bool) -> list[Row]:
    """Measure; a quick run has one round instead of five."""
    peers = install()
    with ExitStack() as stack:
        folder = Path(stack.enter_context(TemporaryDirectory()))
        cloud = Cloud(folder / "atoll", flags=())
        stack.callback(cloud.stop)
        rows = [
            value_row("start of the store alone, s", cloud.start(), at_most=1.5),
            value_row("its memory at rest, MiB", cloud.memory_mib(), at_most=150),
        ]
        cloud.stop()
        rows.append(row("a later start, which builds no rings, s", cloud.start()))
        rows.append(value_row("its memory at rest, MiB", cloud.memory_mib(), at_most=150))
        contest = Contest(cloud, folder, quick)
        for peer in peers:
            stack.enter_context(contest.joined_by(peer))
        return rows + [one for work in WORKS for one in contest.rows(work)]
