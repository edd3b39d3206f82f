"""Automatic repair: one of four nodes with 3 copies loses its only device.

The device holds about 10,000 objects of 4 KiB, and 2 GiB in objects of 16 MiB. The time runs from
the end of `storage.handoff_delay_s` until the new copies vote and the rings are at rest. The
background budget is the default one. rsync copies as many files of the same sizes, and syncs them.

Meanwhile a client reads small objects through the other nodes, one at a time, 200 a second at most.
All nodes share the cores and the disk of one machine.
The keeper's lower priority (`storage.keeper_nice`) protects the client's latency only in part.
"""

from __future__ import annotations

import http.client
import itertools
import json
import statistics
import subprocess
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import trio

from atoll.data_folder import DataFolder
from atoll.world import real_world
from benchmarks.cloud import ATOLL, Cloud
from benchmarks.cluster.nodes import rsync_s
from benchmarks.load import HOST, KIB, MIB, RefusedRequestError, program
from benchmarks.report import Row, row
from benchmarks.store import scratch_folder
from storage.data_folder import StorageFolder
from storage.device.folder import DeviceFolder
from storage.node.report import ask_supervisor, devices_up
from storage.placement.rings_file import Stage, read_epoch, read_rings_file

NODES, COPIES = 4, 3
SMALL_BYTES, LARGE_BYTES = 4 * KIB, 16 * MIB
SMALL_OBJECTS, LARGE_OBJECTS = 10_000, 128
DELAY_S = 2.0
IDLE_S = 5.0
GET_INTERVAL_S = 0.005
LOOK_INTERVAL_S = 0.02
PATIENCE_S = 120.0
FLAGS = ("--nodes", str(NODES), "--devices", "1", "--set", f"storage.handoff_delay_s={DELAY_S}")


@dataclass
class Reads:
    """What the client saw."""

    latencies_s: list[float] = field(default_factory=list)
    errors: int = 0

    @property
    def p99_ms(self) -> float:
        """The 99th percentile of the latencies."""
        return 1000 * statistics.quantiles(self.latencies_s, n=100)[-1]


def run(quick: bool) -> list[Row]:
    """Measure everything; `quick` takes a quarter of the data.

    Raises:
        NotInstalledError: rsync is missing.
        NoRoomError: the disk is too full.
        RefusedRequestError: the store answered with an error, or did not repair itself.
    """
    program("rsync", "rsync")
    with scratch_folder() as folder:
        cloud = Cloud(folder / "data", FLAGS)
        try:
            cloud.start()
            return _measure(cloud, folder, 4 if quick else 1)
        finally:
            cloud.stop()


def _measure(cloud: Cloud, folder: Path, divisor: int) -> list[Row]:
    small, large = (one * NODES // COPIES // divisor for one in (SMALL_OBJECTS, LARGE_OBJECTS))
    prefix = cloud.create("small")
    cloud.worker.large("PUT", prefix, 32, small, size_bytes=SMALL_BYTES)
    cloud.worker.large("PUT", cloud.create("large"), 2, large, size_bytes=LARGE_BYTES)
    paths = [f"{prefix}{number}" for number in range(small)]
    nodes = [DataFolder(cloud.data).node(index).root for index in range(NODES)]
    device = DeviceFolder(real_world().disk, StorageFolder(nodes[-1]).device(NODES - 1))
    subprocess.run(["sync", "--file-system", folder], check=True)
    with _reading(cloud, paths) as idle:
        time.sleep(IDLE_S)
    sizes = _sizes(device)

    epoch = read_epoch(real_world().disk, StorageFolder(nodes[0]).rings)
    with _reading(cloud, paths) as waiting:
        device.fail("for the benchmark")
        _wait_for(lambda: not _has_working_device(nodes[-1]))
        time.sleep(DELAY_S)
    begin_s = time.monotonic()
    with _reading(cloud, paths) as busy:
        epoch = _wait_for_stage(nodes[0], epoch, lambda stage: stage is not Stage.FILLING)
        copied_s = time.monotonic() - begin_s
        _wait_for_stage(nodes[0], epoch - 1, lambda stage: stage is Stage.REST)
        repair_s = time.monotonic() - begin_s
    check = subprocess.run([ATOLL, "durability", "--data", nodes[0]], capture_output=True)
    if check.returncode:
        raise RefusedRequestError(f"copies are missing after the repair: {check.stdout!r}")
    cloud.stop()

    reference_s = rsync_s(folder, sizes)
    errors = idle.errors + waiting.errors + busy.errors
    objects = f"{len(sizes):,} objects ({sum(sizes) / 2**30:.2f} GiB)"
    return [
        row(
            f"time to repair {objects} in s, against copying them with rsync", repair_s, reference_s
        ),
        row("time for copying the data alone in s, against rsync", copied_s, reference_s),
        row(
            "99th percentile of 4 KiB GETs during the repair in ms, against an idle cluster",
            busy.p99_ms,
            idle.p99_ms,
        ),
        row("failed client requests", errors, target="0", ok=not errors),
    ]


def _sizes(device: DeviceFolder) -> list[int]:
    """Return the sizes of the objects on a device."""
    description = device.read()
    if description is None:
        raise RefusedRequestError(f"{device.root}: there is no device")
    with closing(device.open_index(description)) as index:
        objects = index.measure()["objects"]
    large = len(list(device.root.glob("payload/??/*")))
    return [LARGE_BYTES] * large + [SMALL_BYTES] * (objects - large)


def _has_working_device(node: Path) -> bool:
    ask = ask_supervisor(real_world(), DataFolder(node))
    return bool(devices_up([trio.run(ask, "status")]))


def _wait_for_stage(node: Path, epoch: int, is_wanted: Callable[[Stage], bool]) -> int:
    """Wait until a node has rings after an epoch in a wanted stage; return their epoch."""
    disk, folder = real_world().disk, StorageFolder(node).rings

    def has_changed() -> bool:
        return read_epoch(disk, folder) > epoch

    while True:
        _wait_for(has_changed)
        file = read_rings_file(disk, folder)  # decoding the rings would hold the client's GIL
        if file is None:
            raise RefusedRequestError(f"{folder}: the rings are missing")
        epoch = file.epoch
        if is_wanted(file.stage):
            return epoch


def _wait_for(condition: Callable[[], bool]) -> None:
    deadline_s = time.monotonic() + PATIENCE_S
    while not condition():
        if time.monotonic() > deadline_s:
            raise RefusedRequestError(f"the repair made no progress for {PATIENCE_S:g} s")
        time.sleep(LOOK_INTERVAL_S)


@contextmanager
def _reading(cloud: Cloud, paths: Sequence[str]) -> Iterator[Reads]:
    """Read objects through all nodes but the last while the block runs."""
    nodes = json.loads(DataFolder(cloud.data).nodes.read_text())["nodes"][:-1]
    ports = [int(node["listen"].rpartition(":")[2]) for node in nodes]
    reads, is_over = Reads(), threading.Event()

    def read(connections: Sequence[http.client.HTTPConnection]) -> None:
        for connection, path in zip(itertools.cycle(connections), itertools.cycle(paths)):
            if is_over.wait(GET_INTERVAL_S):
                return
            begin_s = time.monotonic()
            connection.request("GET", path, headers=dict(cloud.worker.headers))
            response = connection.getresponse()
            reads.errors += (response.status, len(response.read())) != (200, SMALL_BYTES)
            reads.latencies_s.append(time.monotonic() - begin_s)

    with ExitStack() as stack, ThreadPoolExecutor(1) as pool:
        opened = (http.client.HTTPConnection(HOST, port, timeout=PATIENCE_S) for port in ports)
        reader = pool.submit(read, [stack.enter_context(closing(one)) for one in opened])
        try:
            yield reads
        finally:
            is_over.set()
        reader.result()
