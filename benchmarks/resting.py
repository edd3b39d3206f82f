"""What the image's store uses while it has no clients, against the targets for a container.

The image's command runs outside a container, with two workers. It serves 100 objects, and is
measured once its console has slept for a while. It answers the image's health check, whose own
process is not counted. Memory is the proportional set size of all processes.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

import boto3

from atoll.data_folder import DataFolder
from atoll.invariant import invariant
from atoll.supervisor.channel import ask_blocking
from benchmarks.cloud import request
from benchmarks.load import Process, free_port
from benchmarks.report import Row, value_row
from storage.minio.resting import resting_settings
from tests.cloud.running_cloud import wait_for
from tests.sandbox.sandbox import die_with_parent

USER, PASSWORD = "operator", "correct-horse"
PERCENT_MAX, MEMORY_MB_MAX = 0.5, 160
SETTLE_S, SECONDS, CHECK_INTERVAL_S = 60, 60, 30


class Usage(NamedTuple):
    """The share of a core in percent, the memory, and the files that changed."""

    percent: float
    memory_mb: float
    changed: list[Path]


class Store:
    """The image's command on a folder; the console's port follows `port`."""

    def __init__(self, volume: Path) -> None:
        self.volume, self.data, self.port = volume, volume / ".atoll", free_port(2)

    @contextmanager
    def running(self) -> Iterator[Process]:
        """Run the store, and yield its supervisor."""
        addresses = [f"127.0.0.1:{self.port + offset}" for offset in (0, 1)]
        command = [sys.executable, "-m", "storage.minio.command", "server", str(self.volume)]
        command += ["--address", addresses[0], "--console-address", addresses[1]]
        command += ["--quiet", "--set", "server.workers=2"]
        variables = {**os.environ, "MINIO_ROOT_USER": USER, "MINIO_ROOT_PASSWORD": PASSWORD}
        process = subprocess.Popen(command, env=variables, preexec_fn=die_with_parent)
        try:
            wait_for(DataFolder(self.data).last_start.exists, 120)
            yield Process(process.pid)
        finally:
            process.terminate()
            exit_code = process.wait(60)
            if metrics := resting_settings(self.data).get("metrics.folder"):
                shutil.rmtree(str(metrics))
            DataFolder(self.data).last_start.unlink(missing_ok=True)
        invariant(exit_code == 0, "the store stops cleanly", exit_code=exit_code)

    def asleep(self) -> set[str]:
        """Return the names of the instances that have no process."""
        roles = ask_blocking(DataFolder(self.data).socket, "status")["roles"]
        are_well = all(role["phase"] == "running" and not role["deaths"] for role in roles)
        invariant(are_well, "no process has failed")
        return {role["name"] for role in roles if role["pid"] is None}

    def measure(self, supervisor: Process, seconds: int = SECONDS) -> Usage:
        """Use the store, let it settle, and then observe it for some seconds."""
        self._serve_burst()
        wait_for(lambda: self.asleep() == {"control", "nbd"}, 120)
        self._monitor(SETTLE_S)
        for path in filter(Path.is_file, self._change_times()):
            with path.open("rb") as file:  # a write to a mapped page counts only if that is clean
                os.fsync(file.fileno())
        processes, before = supervisor.family(), self._change_times()
        before_s = sum(one.cpu_s() for one in processes)
        self._monitor(seconds)
        spent_s = sum(one.cpu_s() for one in processes) - before_s
        changed = {path for path, _ in before.items() ^ self._change_times().items()}
        return Usage(100 * spent_s / seconds, sum(map(_memory_mb, processes)), sorted(changed))

    def _serve_burst(self) -> None:
        def use(number: int) -> None:
            name = {"Bucket": f"bucket-{number % 5}", "Key": str(number)}
            body = os.urandom((1000, 3000, 100_000, 2_000_000)[number % 4])
            s3.put_object(Body=body, **name)
            invariant(s3.get_object(**name)["Body"].read() == body, "an object is read back")

        keys = {"aws_access_key_id": USER, "aws_secret_access_key": PASSWORD}
        s3 = boto3.client("s3", "us-east-1", endpoint_url=f"http://127.0.0.1:{self.port}", **keys)
        for number in range(5):
            s3.create_bucket(Bucket=f"bucket-{number}")
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(use, range(100)))
        s3.close()

    def _monitor(self, seconds: int) -> None:
        for _ in range(seconds // CHECK_INTERVAL_S):
            status, _, _ = request(self.port, "GET", "/minio/health/cluster")
            invariant(status == 200, "the store is healthy", status=status)
            time.sleep(CHECK_INTERVAL_S)

    def _change_times(self) -> dict[Path, int]:
        return {path: path.stat().st_ctime_ns for path in (self.volume, *self.volume.rglob("*"))}


def _memory_mb(process: Process) -> float:
    text = Path(f"/proc/{process.pid}/smaps_rollup").read_text()
    return int(text.partition("\nPss:")[2].split()[0]) * 1024 / 1e6


def run(quick: bool) -> list[Row]:
    """Measure; a quick run observes for half the time."""
    with TemporaryDirectory() as folder, (store := Store(Path(folder))).running() as supervisor:
        usage = store.measure(supervisor, SECONDS // 2 if quick else SECONDS)
    return [
        value_row("% of a core", usage.percent, at_most=PERCENT_MAX),
        value_row("MB of memory", usage.memory_mb, at_most=MEMORY_MB_MAX),
        value_row("files that changed", len(usage.changed), at_most=0),
    ]
