"""The syncs of a lone PUT on its busiest device, counted by `strace` until 50 ms after its end.

A row has the highest median among PUTs of 4 KiB, 64 KiB, 300 KiB and 1 MiB. Medians omit periodic
syncs, such as those of checkpoints and new pack files.
"""

from __future__ import annotations

import hashlib
import random
import re
import subprocess
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import TextIO

from atoll.invariant import invariant
from benchmarks.cloud import Cloud
from benchmarks.disks.buckets import names, new_store
from benchmarks.load import KIB, NotInstalledError, program
from benchmarks.peers.client import BUCKET
from benchmarks.report import Row, value_row
from benchmarks.s3.wire import exchange

POLICIES = {"one device": "1", "3 copies": "3", "8+3": "ec:8+3"}
SIZES_KIB = (4, 64, 300, 1024)
PAUSE_S = 0.05


def run(quick: bool) -> list[Row]:
    """Measure; a quick run has 5 PUTs of each size instead of 11."""
    rows = []
    for title, policy in POLICIES.items():
        with (
            TemporaryDirectory() as folder,
            new_store(Path(folder, "atoll"), "--policy", policy) as (cloud, _),
            _traced(cloud, Path(folder, "trace")) as trace,
        ):
            medians = [
                median(_syncs(cloud, trace, name, kib) for name in names(kib, 5 if quick else 11))
                for kib in SIZES_KIB
            ]
        by_size = ", ".join(map(str, medians))
        rows.append(value_row(f"{title}: syncs (by size: {by_size})", max(medians), at_most=2))
    return rows


def _syncs(cloud: Cloud, trace: TextIO, name: str, kib: int) -> int:
    body = random.randbytes(kib * KIB)
    sha256 = hashlib.sha256(body).hexdigest()
    head = cloud.signer().head("PUT", f"/{BUCKET}/{name}", size_bytes=len(body), sha256=sha256)
    trace.read()
    exchange(cloud.port, head + body)
    time.sleep(PAUSE_S)
    devices = Counter(re.findall(r"/devices/(d\d+)", trace.read()))
    invariant(bool(devices), "a PUT is synced")
    return max(devices.values())


@contextmanager
def _traced(cloud: Cloud, file: Path) -> Iterator[TextIO]:
    """Yield a growing file with a line for each sync."""
    pids = [f"--attach={process.pid}" for process in cloud.processes()]
    options = ("-f", "-y", "-e", "trace=fsync,fdatasync,syncfs", "-o", str(file))
    command = [program("strace", "strace"), *options, *pids]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as tracer:
        try:
            for _, line in zip(pids, tracer.stderr or (), strict=False):
                if " attached" not in line:
                    raise NotInstalledError(line.strip())
            with file.open() as trace:
                yield trace
        finally:
            tracer.terminate()
            tracer.communicate()
