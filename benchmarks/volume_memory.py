"""The memory of a node with 200 busy volumes of 64 GiB."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

from benchmarks.report import Row, value_row
from benchmarks.volume import running

VOLUMES = 200
SIZE_BYTES = 64 * 2**30
LOADS = {
    "random 4 KiB reads and writes": ("--rw=randrw", "--bs=4k", "--iodepth=16", "--io_size=16m"),
    "1 MiB writes": ("--rw=write", "--bs=1m", "--iodepth=8", "--size=8m"),
    "1 MiB reads": ("--rw=read", "--bs=1m", "--iodepth=8", "--size=8m", "--io_size=32m"),
}


def run(quick: bool) -> list[Row]:
    """Measure; raises as `benchmarks.volume.running`."""
    rows = []
    with running() as rig:
        uris = [rig.attach(f"v{number}", SIZE_BYTES) for number in range(VOLUMES)]
        jobs = [word for uri in uris for word in ("--name=v", f"--uri={uri}")]
        command = ["fio", "--thread", "--ioengine=nbd", "--norandommap", f"--size={SIZE_BYTES}"]
        command += ["--group_reporting", "--output-format=json", f"--runtime={15 if quick else 60}"]
        for name, flags in LOADS.items():
            text = subprocess.check_output([*command, *flags, *jobs], text=True)
            result = json.loads(text[text.index("{") :])["jobs"][0]
            rate = result["read"]["iops"] + result["write"]["iops"]
            peak_mib = sum(_peak_mib(process.pid) for process in rig.cloud.processes())
            rows.append(value_row(f"{name} a second", rate))
            rows.append(value_row(f"peak memory of the node after the {name}, MiB", peak_mib))
    return rows


def _peak_mib(pid: int) -> float:
    return int(Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0]) / 1024
