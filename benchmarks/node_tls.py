"""What TLS between nodes costs: three nodes on this machine with it, against three without.

CPU time is that of all processes of all nodes. Every write has three copies.
"""

from __future__ import annotations

import itertools
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from benchmarks.cloud import Cloud
from benchmarks.load import KIB, MIB
from benchmarks.report import Row, compare, ratio_row

_turns = itertools.count()


def run(quick: bool) -> list[Row]:
    """Measure all rows."""
    rounds = 1 if quick else 3
    with _running(uses_tls=True) as encrypted, _running(uses_tls=False) as plain:
        return [
            ratio_row(name, compare(rounds, encrypted[name], plain[name])) for name in encrypted
        ]


@contextmanager
def _running(*, uses_tls: bool) -> Iterator[dict[str, Callable[[], float]]]:
    """Run a cluster, and yield its measurements by name."""
    with (
        tempfile.TemporaryDirectory() as scratch,
        Cloud(Path(scratch, "data"), ("--nodes", "3"), uses_tls=uses_tls) as cloud,
    ):
        yield _measurements(cloud)


def _measurements(cloud: Cloud) -> dict[str, Callable[[], float]]:
    """Return the loads. The large ones come last, because they leave background work."""
    prefix = cloud.create("objects")

    def put(size_bytes: int, requests: int) -> float:
        cloud.worker.large("PUT", f"{prefix}{next(_turns)}-", 8, requests, size_bytes=size_bytes)
        return requests

    def get() -> float:
        return cloud.worker.large("GET", prefix, 8, 1000, names=8, size_bytes=4 * KIB).requests

    def cost(load: Callable[[], float]) -> float:
        before_s = cloud.cpu_s()
        count = load()
        return (cloud.cpu_s() - before_s) / count * 1e6

    cloud.worker.large("PUT", prefix, 1, 8, size_bytes=4 * KIB)
    return {
        "GET 4 KiB, µs of CPU": partial(cost, get),
        "PUT 4 KiB, µs of CPU": partial(cost, partial(put, 4 * KIB, 400)),
        "PUT 8 MiB, µs of CPU": partial(cost, partial(put, 8 * MIB, 8)),
    }
