"""Four nodes on this machine: what they cost beside one, and how fast a device is made whole.

One node and four share the same cores, so four can never be as fast: each write is made three
times, and each read asks a majority. Clients speak to all nodes alike.
"""

from __future__ import annotations

import itertools
import json
import os
import shutil
import subprocess
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from atoll.world import real_world
from benchmarks.cloud import ATOLL, Cloud
from benchmarks.cluster.filling import OBJECT_BYTES, fill
from benchmarks.load import KIB, MIB, RefusedRequestError, Server, program
from benchmarks.plan import FULL, QUICK, Plan
from benchmarks.report import Row, compare, ratio_row, row
from storage.device.folder import DeviceFolder

NODES = 4
STORE = ("--services", "storage")
CONNECTIONS = 8
"""To each node; to one that is alone four times as many."""

SMALL_BYTES = 4 * KIB
NAMES = 200
PUT_RATIO_MIN, GET_RATIO_MIN = 0.2, 0.4
LARGE_BYTES, LARGE_REQUESTS = 64 * MIB, 4
CODED_RATIO_MIN = 0.5
REFILL_RATIO_MAX = 1.3
REFILL_S_MAX = 900.0
_turns = itertools.count()


def node_rows(folder: Path, quick: bool) -> list[Row]:
    """Measure everything.

    Args:
        folder: for the data.
        quick: fewer rounds, and a tenth of the objects on the device.

    Raises:
        NotInstalledError: wrk or rsync is missing.
        RefusedRequestError: the store answered with an error.
    """
    program("wrk", "wrk")
    program("rsync", "rsync")
    plan = QUICK if quick else FULL
    coded = ("--policy", "copied=3", "--policy", "coded=ec:4+2")
    several = (*STORE, "--nodes", str(NODES))
    with (
        Cloud(folder / "one", STORE) as one,
        Cloud(folder / "four", several) as four,
    ):
        rows = _small(one, four, plan)
    with Cloud(folder / "coded", (*several, *coded)) as four:
        rows.append(_large(four, plan))
    return [*rows, *_refill(folder, 10_000 if quick else 100_000)]


def _doors(cloud: Cloud) -> list[Server]:
    """Return the front doors of all nodes; those of one that is alone as often."""
    nodes = cloud.data / "nodes.json"
    if not nodes.exists():
        return [cloud.worker] * NODES
    listening = [node["listen"] for node in json.loads(nodes.read_text())["nodes"]]
    ports = [int(listen.rpartition(":")[2]) for listen in listening]
    return [Server(os.getpid(), port, cloud.worker.headers) for port in ports]


def _small(one: Cloud, four: Cloud, plan: Plan) -> list[Row]:
    """Objects of 4 KiB: four nodes against one."""
    doors = {cloud: (_doors(cloud), cloud.create("small")) for cloud in (one, four)}

    def rate(cloud: Cloud, method: str) -> float:
        servers, prefix = doors[cloud]
        stems = [f"{prefix}{next(_turns)}-" if method == "PUT" else prefix for _ in servers]
        with ThreadPoolExecutor(NODES) as pool:
            loads = [
                pool.submit(
                    server.many,
                    method,
                    stem,
                    CONNECTIONS,
                    plan.duration_s,
                    names=NAMES,
                    size_bytes=SMALL_BYTES,
                )
                for server, stem in zip(servers, stems, strict=True)
            ]
            return sum(load.result().requests_per_s for load in loads)

    for cloud, (_, prefix) in doors.items():
        cloud.worker.large("PUT", prefix, 1, NAMES, size_bytes=SMALL_BYTES)
    return [
        ratio_row(
            f"{method} 4 KiB, requests/s of {NODES} nodes with 3 copies against one node",
            compare(plan.rounds, partial(rate, four, method), partial(rate, one, method)),
            at_least=at_least,
        )
        for method, at_least in (("PUT", PUT_RATIO_MIN), ("GET", GET_RATIO_MIN))
    ]


def _large(four: Cloud, plan: Plan) -> Row:
    """Objects of 64 MiB: in 4+2 fragments against 3 copies."""
    prefixes = {policy: four.create(f"large-{policy}", policy) for policy in ("coded", "copied")}

    def rate(policy: str) -> float:
        prefix = f"{prefixes[policy]}{next(_turns)}-"
        done = four.worker.large("PUT", prefix, 2, LARGE_REQUESTS, size_bytes=LARGE_BYTES)
        return done.requests_per_s * LARGE_BYTES / 1e6

    return ratio_row(
        "PUT 64 MiB, MB/s in 4+2 fragments against 3 copies",
        compare(plan.rounds, partial(rate, "coded"), partial(rate, "copied")),
        at_least=CODED_RATIO_MIN,
    )


def _refill(folder: Path, objects: int) -> list[Row]:
    """A new disk in the place of one that had all, against rsync of as many files as large."""
    settings = ("--set", "storage.keeper_operations_per_s_max=1000000")  # nothing holds rsync back
    cluster = Cloud(folder / "three", (*STORE, "--nodes", "3", "--devices", "1", *settings))
    with cluster:
        cluster.create("filled")
    fill(cluster.data, cluster.account_name, "filled", objects)
    with cluster:
        _read_all(cluster.data)
        refill_s = _refill_s(cluster.data / "node-3", objects)
    reference_s = rsync_s(folder, [OBJECT_BYTES] * objects)
    name = f"device with {objects:,} objects of {OBJECT_BYTES // KIB} KiB refilled"
    ratio = refill_s / reference_s
    ok = ratio <= REFILL_RATIO_MAX
    target = f"ratio <= {REFILL_RATIO_MAX:g}"
    return [row(f"{name}, s against rsync", refill_s, reference_s, target=target, ok=ok)]


def _read_all(folder: Path) -> None:
    """Have in memory what files hold, as those are that rsync copies: they were just written.

    Some kernels forget within a minute what nobody uses.
    """
    for path in folder.rglob("data.mdb"):
        with path.open("rb", buffering=0) as file:
            while file.read(MIB):
                pass


def _refill_s(node: Path, objects: int) -> float:
    """Replace a node's only device; return how long it takes until the new one holds all objects.

    The time begins when the new device is there, as rsync's begins with a file system.

    Raises:
        RefusedRequestError: it does not come to that.
    """
    ((number, folder),) = ((int(path.name[1:]), path) for path in (node / "devices").iterdir())
    shutil.rmtree(folder)
    replacing = subprocess.Popen(
        [ATOLL, "device", "replace", str(number), "--data", node], stdout=subprocess.DEVNULL
    )
    try:
        device = DeviceFolder(real_world().disk, folder)
        deadline_s = time.monotonic() + REFILL_S_MAX
        while (description := device.read()) is None or not description.has_index:
            _wait(replacing, deadline_s)
        begin_s = time.monotonic()
        index = device.open_index(description)
        while index.measure()["objects"] < objects:
            _wait(replacing, deadline_s)
        return time.monotonic() - begin_s
    finally:
        replacing.terminate()
        replacing.wait()


def _wait(replacing: subprocess.Popen[bytes], deadline_s: float) -> None:
    """Wait a moment for a device that is being replaced.

    Raises:
        RefusedRequestError: that failed, or takes too long.
    """
    if replacing.poll() is not None or time.monotonic() > deadline_s:
        raise RefusedRequestError("the device is not filled")
    time.sleep(0.01)


def rsync_s(folder: Path, sizes: Sequence[int]) -> float:
    """Return how long rsync takes for files of these sizes, until they are durable."""
    files, copy = folder / "files", folder / "copy"
    for number, size_bytes in enumerate(sizes):
        path = files / f"{number % 256:02x}" / f"{number:06d}"
        if number < 256:
            path.parent.mkdir(parents=True)
        path.write_bytes(number.to_bytes(8) * (size_bytes // 8))
    subprocess.run(["sync", "--file-system", files], check=True)
    begin_s = time.monotonic()
    subprocess.run(["rsync", "--archive", f"{files}/", copy], check=True)
    subprocess.run(["sync", "--file-system", copy], check=True)
    return time.monotonic() - begin_s
