"""Random overwrites of a volume that fills 80% of its disk, with one replica.

The disk is a 2 GiB ext4 on a loop device, which needs root. fio overwrites the volume five times
with 16 KiB blocks, 8 at once, which takes several minutes; with `--quick`, a quarter of it.
Write amplification is what the device wrote, divided by what fio wrote. On a disk this small, the
reserved space takes more than half of what is free.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from benchmarks.load import NotInstalledError
from benchmarks.report import Row, value_row
from benchmarks.volume import fio_report, running

MIB = 2**20
DISK_BYTES = 2048 * MIB
FULL_SHARE = 0.8


def run(quick: bool) -> list[Row]:
    """Measure; raises as `benchmarks.volume.running`, and if a write fails."""
    with _disk() as folder, running(parent=folder) as rig:
        usage = shutil.disk_usage(folder)
        size_bytes = int(FULL_SHARE * usage.total - usage.used) // MIB * MIB
        fio_report(rig.attach("full", size_bytes), "--rw=write", "--bs=1m", f"--size={size_bytes}")
        uri = rig.close_segments("full")
        used_bytes, before = shutil.disk_usage(folder).used, _written_bytes(folder)
        total_bytes = size_bytes // 4 if quick else 5 * size_bytes
        job = ("--rw=randwrite", "--norandommap", "--bs=16k", "--iodepth=8", "--end_fsync=1")
        writes = fio_report(uri, *job, f"--size={size_bytes}", f"--io_size={total_bytes}")["write"]
        latency_ns = writes["clat_ns"]
        return [
            value_row("share of the disk that is used, %", 100 * used_bytes / usage.total),
            value_row("overwrites of the volume", writes["io_bytes"] / size_bytes),
            value_row("write rate, MiB/s", writes["bw_bytes"] / MIB),
            value_row(
                "99th percentile of write latency, ms", latency_ns["percentile"]["99.000000"] / 1e6
            ),
            value_row("slowest write, ms", latency_ns["max"] / 1e6),
            value_row(
                "bytes written to the disk per byte written to the volume",
                (_written_bytes(folder) - before) / writes["io_bytes"],
            ),
        ]


@contextmanager
def _disk() -> Iterator[Path]:
    with tempfile.TemporaryDirectory() as scratch:
        image, folder = Path(scratch, "image"), Path(scratch, "disk")
        folder.mkdir()
        with image.open("wb") as file:
            file.truncate(DISK_BYTES)
        try:
            subprocess.run(["mkfs.ext4", "-q", "-m", "0", image], check=True)
            subprocess.run(["mount", "-o", "loop", image, folder], check=True)
        except (FileNotFoundError, subprocess.CalledProcessError) as error:
            raise NotInstalledError(f"cannot mount ext4 on a loop device: {error}") from error
        try:
            yield folder
        finally:
            subprocess.run(["umount", "--lazy", folder], check=True)


def _written_bytes(folder: Path) -> int:
    device = folder.stat().st_dev
    counters = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").read_text()
    return int(counters.split()[6]) * 512
