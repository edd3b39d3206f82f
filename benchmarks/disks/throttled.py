"""2+2 on one node with four disks of 100 IOPS, against MinIO: objects of 300 KiB, 32 at once.

The disks are loop devices with ext4, and a cgroup allows each 100 reads and 100 writes a second.
It does not limit ext4's journal thread, nor background writeback under cgroup v1; the rows of disk
operations include both. Each store is filled with 1,500 objects, restarted on remounted disks, and
measured once. No object is read twice, but so small an index is soon in memory.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks.cloud import Cloud
from benchmarks.disks import loop_devices
from benchmarks.disks.buckets import load, names
from benchmarks.load import KIB, MIB
from benchmarks.peers import stores
from benchmarks.peers.client import Client
from benchmarks.peers.contest import filled
from benchmarks.report import Comparison, Row, ratio_row, row
from benchmarks.sandbox import sandboxed_rows
from benchmarks.signing import Signer

IOPS, DISK_BYTES, OBJECT_BYTES = 100, 4096 * MIB, 300 * KIB
DRIVES = [f"devices/d{number}" for number in range(4)]
Start = Callable[[Path], AbstractContextManager[Signer]]


def run(quick: bool) -> list[Row]:
    """Measure for 6 s each; a quick run has half the time and half the objects."""
    loop_devices.cgroup_version()
    stores.install()
    return sandboxed_rows(__name__, *(["--quick"] if quick else []))


def _rows(quick: bool) -> Iterator[Row]:
    minio = partial(stores.run_minio, drives=DRIVES)
    ours, theirs = list(_measure(_atoll, quick)), list(_measure(minio, quick))
    for title, (rate, cost), (other_rate, other_cost) in zip(
        ("cold GET", "PUT"), ours, theirs, strict=True
    ):
        compared = Comparison(rate, other_rate, rate / other_rate)
        yield ratio_row(f"{title}, requests/s against MinIO", compared)
        yield row(f"{title}, disk operations per request against MinIO", cost, other_cost)


def _measure(start: Start, quick: bool) -> Iterator[tuple[float, float]]:
    """Yield the rate and the disk operations per request, of GETs and then of PUTs."""
    stored = names("stored", 1500 >> quick)
    with TemporaryDirectory() as temporary:
        data = Path(temporary, "data")
        with _disks(data), start(data) as signer:
            load(filled(signer, data.parent, sizes=()), "PUT", stored, OBJECT_BYTES)
        with (
            _disks(data) as disks,
            loop_devices.throttle(disks, IOPS) as group,
            start(data) as signer,
        ):
            client = Client(signer, data.parent)
            stores.once_ready(partial(load, client, "PUT", ["ready"]))
            loop_devices.move_children(group)
            for method, objects, size_bytes in (
                ("GET", stored, 0),
                ("PUT", names("new", 3000), OBJECT_BYTES),
            ):
                before = sum(map(loop_devices.operations, disks))
                answered = load(client, method, objects, size_bytes, 3 if quick else 6)
                operations = sum(map(loop_devices.operations, disks)) - before
                yield answered.per_s, operations / answered.requests


@contextmanager
def _disks(data: Path) -> Iterator[list[Path]]:
    with ExitStack() as stack:
        yield [
            stack.enter_context(loop_devices.mounted(data.with_name(path.name), path, DISK_BYTES))
            for path in map(data.joinpath, DRIVES)
        ]


@contextmanager
def _atoll(data: Path) -> Iterator[Signer]:
    with Cloud(data, ("--policy", "ec:2+2")) as cloud:
        yield cloud.signer()


if __name__ == "__main__":
    print(json.dumps(list(_rows("--quick" in sys.argv))))
