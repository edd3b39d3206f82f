"""Compares a shape of Atoll with peers of the same shape, in a sandbox."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from benchmarks.cloud import Cloud
from benchmarks.peers import stores
from benchmarks.peers.contest import Contest
from benchmarks.peers.iam_users import atoll_user, with_iam_user
from benchmarks.peers.work import Work
from benchmarks.report import Row
from benchmarks.sandbox import sandboxed_rows

MINIO_HOST = "10.99.0.1"
"""An address of the sandbox's loopback interface, for MinIO's nodes."""


class Setup(NamedTuple):
    """A shape of Atoll, and the peers of the same shape.

    Attributes:
        flags: of `atoll up`.
        uses_tls: whether Atoll's nodes encrypt their traffic; true if the peers' nodes do.
    """

    name: str
    flags: Sequence[str]
    peers: Sequence[stores.Peer]
    works: Sequence[Work]
    uses_tls: bool = False


def run_suite(module: str, quick: bool) -> list[Row]:
    """Install the peers, and run a module that calls `print_rows` in a sandbox."""
    stores.install()
    return sandboxed_rows(module, *(["--quick"] if quick else []))


def print_rows(setups: Sequence[Setup]) -> None:
    """Measure inside the sandbox, and print the rows as JSON."""
    subprocess.run(["ip", "address", "add", f"{MINIO_HOST}/32", "dev", "lo"], check=True)
    quick = "--quick" in sys.argv
    print(json.dumps([row for setup in setups for row in _rows(setup, quick)]))


def compared_rows(setup: Setup, cloud: Cloud, folder: Path, quick: bool) -> Iterator[Row]:
    """Start the setup's peers beside a running cloud, and yield the rows of its loads."""
    sizes = list(dict.fromkeys(work.size for work in setup.works if work.size.stored))
    contest = Contest(cloud, folder, quick, sizes, atoll_user(cloud))
    with ExitStack() as stack:
        for peer in setup.peers:
            stack.enter_context(contest.joined_by(with_iam_user(peer)))
        for work in setup.works:
            yield from contest.rows(work, f"{setup.name}: ")


def _rows(setup: Setup, quick: bool) -> Iterator[Row]:
    with (
        TemporaryDirectory() as folder,
        Cloud(Path(folder, "atoll"), setup.flags, uses_tls=setup.uses_tls) as cloud,
    ):
        yield from compared_rows(setup, cloud, Path(folder), quick)
