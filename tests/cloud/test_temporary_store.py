"""The store that other projects' tests get."""

import os
import shutil
import subprocess
import sys
import time
from pathlib import Path

import boto3
import pytest
import requests

from atoll.testing import temporary_store

pytestmark = [pytest.mark.process, pytest.mark.slow]


def test_it_serves_at_once_and_leaves_nothing():
    if not shutil.which("rclone"):
        pytest.skip("rclone is not installed")
    with temporary_store(buckets=["photos"]) as store:
        boto3.client("s3", **store.client_options).put_object(Bucket="photos", Key="first")
        health = f"{store.endpoint_url}/minio/health/cluster"
        assert requests.get(health, timeout=60).status_code == 200
        assert requests.get(f"{health}?maintenance=true", timeout=60).status_code == 412
        rclone = ["rclone", "--config=", "lsf", ":swift,env_auth:photos"]
        variables = {"PATH": os.environ["PATH"], **store.environment}
        assert subprocess.check_output(rclone, env=variables, timeout=60) == b"first\n"
    assert not store.data.exists()
    assert not processes_of(store.data)


@pytest.mark.long
def test_a_failed_start_says_why():
    with pytest.raises(RuntimeError, match="'Bad' must be"), temporary_store(buckets=["Bad"]):
        pass


@pytest.mark.long
def test_nothing_survives_a_killed_pytest(tmp_path):
    (tmp_path / "test_own.py").write_text(
        "import os\n"
        "def test_own(atoll_store):\n"
        "    os.symlink(atoll_store.data, 'data')\n"
        "    os.kill(os.getpid(), 9)\n"
    )
    command = [sys.executable, "-m", "pytest", "-p", "atoll.pytest_plugin"]
    variables = {**os.environ, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    assert subprocess.call(command, cwd=tmp_path, env=variables, timeout=120) == -9
    data, deadline = (tmp_path / "data").readlink(), time.monotonic() + 60
    while data.exists() or processes_of(data):
        assert time.monotonic() < deadline
        time.sleep(0.1)


def processes_of(data: Path) -> list[str]:
    lines = subprocess.check_output(["ps", "-ewwo", "args"], text=True).splitlines()
    return [line for line in lines if str(data) in line]
