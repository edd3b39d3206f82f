"""Volumes that share a node: cores in use, and a quiet volume's latency beside a busy one.

The quiet volume gets a request of 4 KiB every 2 ms; half of them are writes. Clients run on the
same machine, at the lowest priority if they are busy, to leave the cores to the server.
"""

from __future__ import annotations

import subprocess
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial

from benchmarks import nbd_client
from benchmarks.load import MIB, Process
from benchmarks.report import Row, compare, ratio_row, value_row
from benchmarks.volume import Rig, fio, running

SIZE_BYTES = 64 * MIB
SECONDS = 2.0
LOADS = {
    "4 KiB reads": ("--rw=randread", "--bs=4k", "--iodepth=32"),
    "1 MiB reads": ("--rw=read", "--bs=1m", "--iodepth=4"),
    "4 KiB writes": ("--rw=randwrite", "--bs=4k", "--iodepth=32"),
    "1 MiB writes": ("--rw=write", "--bs=1m", "--iodepth=4"),
}


def run(quick: bool) -> list[Row]:
    """Measure; raises as `benchmarks.volume.running`."""
    with running() as rig:
        quiet, busy = uris = [rig.attach(name, SIZE_BYTES) for name in ("quiet", "busy")]
        for uri in uris:
            fio(uri, *LOADS["1 MiB writes"], f"--size={SIZE_BYTES}")
        server = Process(rig.cloud.pids["nbd"])
        with loaded(uris, *LOADS["1 MiB reads"]):
            before_s = server.cpu_s()
            time.sleep(SECONDS)
            cores = (server.cpu_s() - before_s) / SECONDS
        rows = [value_row("cores that serve 1 MiB reads of two volumes", cores)]
        for name, flags in LOADS.items():
            beside, alone = partial(_beside, quiet, busy, flags), partial(_alone, rig, quiet)
            title = f"99th percentile of its latency in ms, while the busy one gets {name}"
            rows.append(ratio_row(title, compare(1 if quick else 3, beside, alone)))
        return rows


def _alone(rig: Rig, quiet: str) -> float:
    rig.rest()
    return nbd_client.paced_p99_s(quiet, SIZE_BYTES, SECONDS) * 1000


def _beside(quiet: str, busy: str, flags: Sequence[str]) -> float:
    with loaded([busy], *flags):
        return nbd_client.paced_p99_s(quiet, SIZE_BYTES, SECONDS) * 1000


@contextmanager
def loaded(uris: Sequence[str], *flags: str) -> Iterator[None]:
    """Keep volumes busy while the block runs."""
    command = ["nice", "-n19", "fio", "--thread", "--ioengine=nbd", f"--size={SIZE_BYTES}"]
    command += ["--time_based", "--runtime=600", *flags]
    command += [word for uri in uris for word in ("--name=v", f"--uri={uri}")]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as process:
        try:
            time.sleep(1)
            yield
            if process.poll() is not None:
                raise RuntimeError(f"fio ended early, with the status {process.returncode}")
        finally:
            process.kill()
