"""One client's PUTs against MinIO, with the setups of `peers` and `clusters`."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks import clusters
from benchmarks.cloud import Cloud
from benchmarks.load import KIB
from benchmarks.peers import stores
from benchmarks.peers.contest import Contest
from benchmarks.peers.work import LARGE, MEDIUM, Size, Work
from benchmarks.report import Row
from benchmarks.sandbox import sandboxed_rows

SIZES = (
    MEDIUM._replace(written=600),
    Size("300 KiB", 300 * KIB, 0, 400),
    LARGE._replace(written=200),
)


def run(quick: bool) -> list[Row]:
    """Measure; a quick run has one round instead of five."""
    stores.install()
    return sandboxed_rows(__name__, *(["--quick"] if quick else []))


def _rows(folder: Path, quick: bool) -> Iterator[Row]:
    for title, running, peer in (
        ("one node", Cloud(folder / "one", ()), stores.Peer("MinIO", stores.run_minio)),
        ("2+2", clusters.running(clusters.FRAGMENTS, folder / "four"), clusters.FRAGMENTS.peer),
    ):
        with running as cloud:
            contest = Contest(cloud, folder, quick, sizes=[MEDIUM])
            with contest.joined_by(peer):
                for size in SIZES:
                    judged, *others = contest.rows(Work("PUT", size, 1, 1.5))
                    judged["name"] = f"{title}: {judged['name']}"
                    yield from (judged, *others)


if __name__ == "__main__":
    clusters.add_minio_host()
    with TemporaryDirectory() as temporary:
        print(json.dumps(list(_rows(Path(temporary), "--quick" in sys.argv))))
