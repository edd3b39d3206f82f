"""A volume with one replica against `qemu-nbd` on a raw file.

Each round starts when the previous one has left no background work. A round writes less than a
volume's log holds, so it pays only part of the cost of closing segments; `volume_scale` has the
sustained rate.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import trio

from atoll.world import real_world
from benchmarks import nbd_client
from benchmarks.cloud import ATOLL, Cloud
from benchmarks.load import NotInstalledError
from benchmarks.report import Row, compare, ratio_row
from storage.node.running import find_node
from storage.volume.client import VolumeClient
from storage.volume.maintenance import CLEAN_S
from storage.volume.segments.ordering import QUIET_S

SIZE_BYTES = 256 * 2**20
SECONDS = 0.5
FORCED, BATCHED = "fua", "batched"
REST_S = 0.1
CLOSE_S_MAX = 300
ORDER_S = 5
"""The time that cleaning gets to put the volume in order."""


class Load(NamedTuple):
    """What a client does.

    Attributes:
        name: in words.
        kind: as fio calls it, or `FORCED` or `BATCHED` for the small client.
        block: size of a request.
        depth: how many are under way.
        ratio: the target.
        is_cached: whether the system may have the data in memory.
    """

    name: str
    kind: str
    block: str
    depth: int
    ratio: float
    is_cached: bool = True


LOADS = (
    Load("1 MiB writes/s, queue depth 4", "write", "1m", 4, 0.7),
    Load("1 MiB reads/s, queue depth 4", "read", "1m", 4, 1.2),
    Load("4 KiB writes/s", "randwrite", "4k", 1, 1.3),
    Load("4 KiB writes/s, queue depth 32", "randwrite", "4k", 32, 2.5),
    Load("4 KiB writes/s with FUA", FORCED, "4k", 1, 1.0),
    Load("4 KiB writes/s with FUA, queue depth 32", FORCED, "4k", 32, 4.0),
    Load("4 KiB reads/s", "randread", "4k", 1, 1.1),
    Load("4 KiB reads/s, queue depth 32", "randread", "4k", 32, 4.0),
    Load("the same by the small client", BATCHED, "4k", 32, 4.0),
    Load("1 MiB reads/s, scattered and uncached", "read", "1m", 4, 0.4, False),
)
CLEANED = Load("1 MiB reads/s, after cleaning and uncached", "read", "1m", 4, 0.8, False)


class Rig(NamedTuple):
    """A running cloud, and the volumes of its first node."""

    cloud: Cloud
    client: VolumeClient

    def attach(self, name: str, size_bytes: int, *, is_encrypted: bool = False) -> str:
        """Make a volume, and return its URI."""
        trio.run(partial(self.client.create, name, size_bytes, is_encrypted=is_encrypted))
        return trio.run(self.client.attach, name, "bench").uri or ""

    def close_segments(self, name: str) -> str:
        """Detach a volume until all its data is in objects; return its new URI."""
        trio.run(self.client.detach, name, "bench")
        deadline_s = time.monotonic() + CLOSE_S_MAX
        while any(self.cloud.data.glob(f"**/devices/*/open/*+{name}+*")):
            if time.monotonic() > deadline_s:
                raise TimeoutError(f"{name} still has open segments after {CLOSE_S_MAX} s")
            time.sleep(REST_S)
        return trio.run(self.client.attach, name, "bench").uri or ""

    def write_back(self, *, evicts: bool) -> None:
        """Sync the files with data, and optionally drop them from the page cache."""
        folder = self.cloud.data.parent
        for path in (folder / "image", *folder.glob("**/open/*"), *folder.glob("**/payload/*/*")):
            with suppress(FileNotFoundError), path.open("rb") as file:
                os.fdatasync(file)
                if evicts:
                    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def rest(self) -> None:
        """Wait until no segments are being closed."""
        before = -1
        while before != (before := trio.run(self.client.room).stored_bytes):
            time.sleep(3 * REST_S)


@contextmanager
def running(nodes: int = 1, parent: Path | None = None, program: Path = ATOLL) -> Iterator[Rig]:
    """Run a cloud with one device on each node. Several nodes use TLS, as new clusters do.

    Raises:
        NotInstalledError: fio or qemu-nbd is missing.
    """
    for name in ("fio", "qemu-nbd"):
        if shutil.which(name) is None:
            raise NotInstalledError(f"{name} is not installed")
    with tempfile.TemporaryDirectory(dir=parent) as scratch:
        several = ("--nodes", str(nodes)) if nodes > 1 else ()
        cloud = Cloud(Path(scratch, "data"), ("--devices", "1", *several), program=program)
        try:
            cloud.start()
            yield Rig(cloud, VolumeClient(real_world().network, find_node(cloud.data).root))
        finally:
            cloud.stop()


def run(quick: bool) -> list[Row]:
    """Measure all loads; raises as `running`."""
    with running() as rig:
        return compare_loads(rig, 1 if quick else 3)


def compare_loads(rig: Rig, rounds: int) -> list[Row]:
    """Measure all loads, in turns with the reference."""
    folder = rig.cloud.data.parent
    image, socket = folder / "image", folder / "qemu.sock"
    with image.open("wb") as file:
        file.truncate(SIZE_BYTES)
    command = ["qemu-nbd", "-f", "raw", "--cache=writeback", "-t", "-k", socket, image]
    with subprocess.Popen(command) as reference:
        try:
            uris = rig.attach("v", SIZE_BYTES), f"nbd+unix:///?socket={socket}"
            while not socket.exists() and reference.poll() is None:
                time.sleep(REST_S)
            fill(uris[0])
            fill(uris[1], loops=1)
            rows = []
            for load in (*LOADS, CLEANED):
                if load is CLEANED:
                    time.sleep(QUIET_S + CLEAN_S + ORDER_S)
                compared = compare(rounds, *(partial(measure, rig, uri, load) for uri in uris))
                rows.append(ratio_row(load.name, compared, at_least=load.ratio))
            return rows
        finally:
            reference.kill()


def fill(uri: str, loops: int = 5) -> None:
    """Write a whole volume; by default so often that Atoll recycles its files."""
    fio(uri, "--rw=write", "--bs=1m", f"--size={SIZE_BYTES}", f"--loops={loops}")


def measure(rig: Rig, uri: str, load: Load) -> float:
    """Return requests a second."""
    rig.rest()
    rig.write_back(evicts=not load.is_cached)
    return run_load(uri, load, SECONDS)


def run_load(uri: str, load: Load, duration_s: float) -> float:
    """Like `measure`, without waiting for background work first."""
    if load.kind == FORCED:
        return nbd_client.write(uri, load.depth, SIZE_BYTES, duration_s)[0]
    if load.kind == BATCHED:
        return nbd_client.read(uri, load.depth, SIZE_BYTES, duration_s)
    timed = ("--time_based", f"--runtime={duration_s * 1000:.0f}ms") if load.is_cached else ()
    job = (f"--rw={load.kind}", f"--bs={load.block}", f"--iodepth={load.depth}")
    return fio(uri, *job, f"--size={SIZE_BYTES}", *timed)


def fio(uri: str, *flags: str) -> float:
    """Run a job; return its requests a second."""
    report = fio_report(uri, *flags)
    return float(report["read"]["iops"] + report["write"]["iops"])


def fio_report(uri: str, *flags: str) -> Any:
    """Run a job; return what fio reports about it. The URI may also be the path of a device."""
    device = ("--ioengine=libaio", "--direct=1", f"--filename={uri}")
    engine = device if uri.startswith("/") else ("--ioengine=nbd", f"--uri={uri}")
    job = ["fio", "--name=v", *engine, "--output-format=json", *flags]
    text = subprocess.run(job, check=True, capture_output=True, text=True).stdout
    return json.loads(text[text.index("{") :])["jobs"][0]
