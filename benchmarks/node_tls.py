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

from atoll.world import real_world
from benchmarks import nbd_client
from benchmarks.cloud import Cloud
from benchmarks.load import KIB, MIB, program
from benchmarks.report import Row, compare, ratio_row
from benchmarks.volume import Rig, fio
from storage.node.running import find_node
from storage.volume.client import VolumeClient

VOLUME_BYTES = 128 * MIB
SECONDS = 1
_turns = itertools.count()


def run(quick: bool) -> list[Row]:
    """Measure; raises NotInstalledError without fio."""
    program("fio", "fio")
    rounds = 1 if quick else 3
    with _running("true") as encrypted, _running("false") as plain:
        return [
            ratio_row(name, compare(rounds, encrypted[name], plain[name])) for name in encrypted
        ]


@contextmanager
def _running(tls: str) -> Iterator[dict[str, Callable[[], float]]]:
    """Run a cluster, and yield its measurements by name."""
    with tempfile.TemporaryDirectory() as scratch:
        cloud = Cloud(Path(scratch, "data"), ("--workers", "1", "--devices", "1", "--nodes", "3"))
        cloud.data.mkdir()
        (cloud.data / "atoll.toml").write_text(f"[nodes]\ntls = {tls}\n")
        try:
            cloud.start()
            rig = Rig(cloud, VolumeClient(real_world().network, find_node(cloud.data).root))
            yield _measurements(rig)
        finally:
            cloud.stop()


def _measurements(rig: Rig) -> dict[str, Callable[[], float]]:
    """Return the loads. The large ones come last, because they leave background work."""
    cloud, prefix, uri = rig.cloud, rig.cloud.create("objects"), rig.attach("v", VOLUME_BYTES)

    def put(size_bytes: int, requests: int) -> float:
        cloud.worker.large("PUT", f"{prefix}{next(_turns)}-", 8, requests, size_bytes=size_bytes)
        return requests

    def get() -> float:
        return cloud.worker.large("GET", prefix, 8, 1000, names=8, size_bytes=4 * KIB).requests

    def fill() -> float:
        fio(uri, "--rw=write", "--bs=1m", "--iodepth=4", f"--size={VOLUME_BYTES}")
        rig.rest()
        return VOLUME_BYTES / MIB

    def flush() -> float:
        return nbd_client.write(uri, 1, VOLUME_BYTES, SECONDS)[0]

    def cost(load: Callable[[], float]) -> float:
        before_s = cloud.cpu_s()
        count = load()
        return (cloud.cpu_s() - before_s) / count * 1e6

    cloud.worker.large("PUT", prefix, 1, 8, size_bytes=4 * KIB)
    return {
        "volume, 4 KiB writes/s with FUA": flush,
        "volume, 4 KiB write with FUA, µs of CPU": partial(cost, lambda: flush() * SECONDS),
        "GET 4 KiB, µs of CPU": partial(cost, get),
        "PUT 4 KiB, µs of CPU": partial(cost, partial(put, 4 * KIB, 400)),
        "PUT 8 MiB, µs of CPU": partial(cost, partial(put, 8 * MIB, 8)),
        "volume, 1 MiB write, µs of CPU": partial(cost, fill),
    }
