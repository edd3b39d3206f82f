"""Random 4 KiB writes with the map of a full 1 TiB volume, against a volume of 1 GiB.

One block in each 2 MiB gives a volume all pages of its map, though far fewer segments than a full
one has. Starting with cold caches, fio writes 240,000 blocks, nearly the most that a log takes
between two roots. Then the volume process is killed. The total cost adds storing the
map, closing the segments and cleaning. `--quick` uses 64 GiB and 15,000 writes.
"""

from __future__ import annotations

import os
import signal
import subprocess
import time
from contextlib import suppress
from typing import NamedTuple

from benchmarks.report import Row, value_row
from benchmarks.volume import REST_S, Rig, fio, running
from benchmarks.volume_scale import GIB, PAGE_BYTES

RECOVERY_S_MAX = 120
IDLE_S, IDLE_CPU_S = 1.5, 0.08


class Costs(NamedTuple):
    """The CPU time of the cloud for one write, and the time from a kill to the next read."""

    write_us: float
    total_us: float
    recovery_s: float


def run(quick: bool) -> list[Row]:
    """Measure; raises as `benchmarks.volume.running`."""
    gib, writes = (64, 15_000) if quick else (1024, 240_000)
    small, large = _measure(1, writes), _measure(gib, writes)
    return [
        value_row("CPU µs until a write is flushed, 1 GiB", small.write_us),
        value_row(f"times that, {gib} GiB", large.write_us / small.write_us, at_most=3),
        value_row("CPU µs of a write in total, 1 GiB", small.total_us),
        value_row(f"times that total, {gib} GiB", large.total_us / small.total_us, at_most=3),
        value_row("s of restart and recovery, 1 GiB", small.recovery_s),
        value_row(f"s of restart and recovery, {gib} GiB", large.recovery_s, at_most=5),
    ]


def _measure(gib: int, writes: int) -> Costs:
    job = ("--bs=4k", "--iodepth=32", f"--size={gib}g", "--end_fsync=1")
    with running() as rig:
        stride = (f"--rw=write:{PAGE_BYTES - 4096}", f"--io_size={gib * GIB // PAGE_BYTES * 4}k")
        fio(rig.attach("v", gib * GIB), *job, *stride)
        uri = rig.close_segments("v")
        _idle_cpu_s(rig)
        rig.write_back(evicts=True)
        start_s = rig.cloud.cpu_s()
        fio(uri, *job, "--rw=randwrite", "--norandommap", f"--io_size={writes * 4}k")
        write_s = rig.cloud.cpu_s() - start_s
        rig.write_back(evicts=True)
        recovery_s = _recover(rig, uri)
        start_s = rig.cloud.cpu_s()
        rig.close_segments("v")
        total_s = write_s + _idle_cpu_s(rig) - start_s
    return Costs(write_s / writes * 1e6, total_s / writes * 1e6, recovery_s)


def _recover(rig: Rig, uri: str) -> float:
    start_s = time.monotonic()
    os.kill(next(pid for name, pid in rig.cloud.pids.items() if "nbd" in name), signal.SIGKILL)
    while time.monotonic() < start_s + RECOVERY_S_MAX:
        time.sleep(REST_S)
        with suppress(subprocess.CalledProcessError):
            read = ["qemu-io", "-r", "-f", "raw", "-c", "read 0 4k", uri]
            subprocess.run(read, check=True, capture_output=True, timeout=RECOVERY_S_MAX)
            return time.monotonic() - start_s
    raise TimeoutError(f"the volume was not readable within {RECOVERY_S_MAX} s")


def _idle_cpu_s(rig: Rig) -> float:
    """Return the CPU time of the cloud, once its background work is done."""
    for _ in range(int(RECOVERY_S_MAX / IDLE_S)):
        cpu_s = rig.cloud.cpu_s()
        time.sleep(IDLE_S)
        if rig.cloud.cpu_s() < cpu_s + IDLE_CPU_S:
            return cpu_s
    raise TimeoutError(f"the cloud is still busy after {RECOVERY_S_MAX} s")
