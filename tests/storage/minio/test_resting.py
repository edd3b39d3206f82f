"""The image's store at rest: what it costs, and that its sleeping parts come back when needed."""

import os
import shutil
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import boto3
import pytest
import requests

from atoll.data_folder import DataFolder
from atoll.supervisor.channel import ask_blocking
from atoll.supervisor.starvation import read_sample
from benchmarks.load import free_port
from storage.minio.resting import resting_settings
from tests.cloud.running_cloud import ATOLL, wait_for
from tests.sandbox.sandbox import die_with_parent

USER, PASSWORD = "operator", "correct-horse"
SETTLE_S, OBSERVED_S = 60, 60
MEMORY_MIB_MAX = 170
"""Catches a regression. The target of 160 MB is not reached; see docs/reference/operating.md."""


def test_metrics_go_only_to_a_folder_of_our_own(tmp_path):
    data = tmp_path / "volume" / ".atoll"
    assert "metrics.folder" not in resting_settings(data, tmp_path / "no memory")
    folder = Path(resting_settings(data, tmp_path)["metrics.folder"])
    assert resting_settings(data, tmp_path)["metrics.folder"] == str(folder)
    assert resting_settings(tmp_path / "other", tmp_path)["metrics.folder"] != str(folder)
    folder.rmdir()
    folder.symlink_to(tmp_path)
    assert "metrics.folder" not in resting_settings(data, tmp_path)


class Store:
    def __init__(self, volume):
        self.volume, self.data, self.port = volume, volume / ".atoll", free_port(2)

    @contextmanager
    def running(self):
        addresses = [f"127.0.0.1:{self.port + offset}" for offset in (0, 1)]
        command = [sys.executable, "-m", "storage.minio.command", "server", self.volume]
        command += ["--address", addresses[0], "--console-address", addresses[1]]
        variables = {**os.environ, "MINIO_ROOT_USER": USER, "MINIO_ROOT_PASSWORD": PASSWORD}
        command += ["--set", "server.workers=2"]
        process = subprocess.Popen(command, env=variables, preexec_fn=die_with_parent)
        try:
            wait_for(DataFolder(self.data).last_start.exists, 120)
            yield process.pid
        finally:
            process.terminate()
            exit_code = process.wait(60)
            shutil.rmtree(resting_settings(self.data).get("metrics.folder", ""), ignore_errors=True)
            DataFolder(self.data).last_start.unlink(missing_ok=True)
        assert exit_code == 0

    def asleep(self):
        roles = ask_blocking(DataFolder(self.data).socket, "status")["roles"]
        assert all(role["phase"] == "running" and not role["deaths"] for role in roles)
        return {role["name"] for role in roles if role["pid"] is None}

    def atoll(self, *arguments):
        return subprocess.check_output([*ATOLL, *arguments, "--data", self.data], timeout=120)

    def serve_burst(self):
        def use(number):
            name = {"Bucket": f"bucket-{number % 5}", "Key": str(number)}
            body = os.urandom((1000, 3000, 100_000, 2_000_000)[number % 4])
            s3.put_object(Body=body, **name)
            assert s3.get_object(**name)["Body"].read() == body

        keys = {"aws_access_key_id": USER, "aws_secret_access_key": PASSWORD}
        s3 = boto3.client("s3", "us-east-1", endpoint_url=f"http://127.0.0.1:{self.port}", **keys)
        for number in range(5):
            s3.create_bucket(Bucket=f"bucket-{number}")
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(use, range(100)))
        s3.close()


def cpu_s(pids):
    """Return the CPU time of processes, also of their ended threads; see clock_getcpuclockid(3)."""
    return sum(time.clock_gettime(~pid << 3 | 2) for pid in pids)


def memory_mib(pids):
    texts = (Path(f"/proc/{pid}/smaps_rollup").read_text() for pid in pids)
    return sum(int(text.partition("\nPss:")[2].split()[0]) for text in texts) / 1024


def changes(folder):
    return {path: path.stat().st_ctime_ns for path in (folder, *folder.rglob("*"))}


@pytest.mark.long
def test_a_store_rests_and_wakes(tmp_path):
    store = Store(tmp_path)
    with store.running() as supervisor:
        store.serve_burst()
        wait_for(lambda: store.asleep() == {"control", "nbd"}, 120)
        time.sleep(SETTLE_S)
        for path in filter(Path.is_file, changes(tmp_path)):
            with path.open("rb") as file:  # a write to a mapped page counts only if that is clean
                os.fsync(file.fileno())
        pids = list(read_sample([supervisor]))
        before_s, files = cpu_s(pids), changes(tmp_path)
        time.sleep(OBSERVED_S)
        percent = 100 * (cpu_s(pids) - before_s) / OBSERVED_S
        sys.stdout.write(f"at rest: {percent:.2f} % of a core, {memory_mib(pids):.0f} MiB\n")
        assert changes(tmp_path) == files
        figures = percent, memory_mib(pids)

        store.atoll("identity", "user", "password", "demo", "--password", "another password")
        assert store.asleep() == {"nbd"}
        wait_for(lambda: "control" in store.asleep(), 120)
        page = requests.get(f"http://127.0.0.1:{store.port + 1}/dashboard/sign-in", timeout=60)
        assert page.status_code == 200
        store.atoll("volume", "create", "disk", "--size", "64M")
        assert not store.asleep()
    with store.running():
        assert not store.asleep()
    assert figures[0] <= 0.5
    assert figures[1] <= MEMORY_MIB_MAX
