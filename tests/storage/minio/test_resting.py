"""The image's store at rest: what it costs, and that its sleeping parts come back when needed."""

import subprocess
from pathlib import Path
from random import Random

import boto3
import pytest
import requests
from starlette.responses import PlainTextResponse

from atoll.ticking import activity_count, share_ticks
from benchmarks.resting import PASSWORD, PERCENT_MAX, USER, Store
from storage.minio import resting
from storage.minio.resting import resting_settings
from storage.processes.front import Front
from tests.atoll.web.asgi_client import ask
from tests.cloud.running_cloud import ATOLL, wait_for

MEMORY_MB_MAX = 178
"""Only catches a regression. `benchmarks.resting` has the target, and reports it as missed."""


def test_metrics_go_only_to_a_folder_of_our_own(tmp_path, monkeypatch):
    data = tmp_path / "volume" / ".atoll"
    monkeypatch.setattr(resting, "SHARED_MEMORY", tmp_path / "no memory")
    assert "metrics.folder" not in resting_settings(data)
    monkeypatch.setattr(resting, "SHARED_MEMORY", tmp_path)
    folder = Path(resting_settings(data)["metrics.folder"])
    assert resting_settings(data)["metrics.folder"] == str(folder)
    assert resting_settings(tmp_path / "other")["metrics.folder"] != str(folder)
    folder.rmdir()
    folder.symlink_to(tmp_path)
    assert "metrics.folder" not in resting_settings(data)


@pytest.mark.parametrize(
    ("path", "activity"),
    [
        ("/healthcheck", 0),
        ("/minio/health/cluster", 0),
        ("/minio/v2/metrics/cluster", 0),
        ("/minio/prometheus/metrics", 0),
        ("/minio/admin/v3/info", 1),
    ],
)
async def test_monitoring_does_not_wake_the_node(path, activity):
    share_ticks(Random(0))
    door = PlainTextResponse("answered")
    await ask(Front(door, door, lambda _: "", bytes), "GET", path)
    assert activity_count() == activity


@pytest.mark.long
def test_a_store_rests_and_wakes(tmp_path):
    def atoll(*arguments):
        subprocess.check_output([*ATOLL, *arguments, "--data", store.data], timeout=120)

    store = Store(tmp_path)
    with store.running() as supervisor:
        usage = store.measure(supervisor)
        atoll("identity", "user", "password", "demo", "--password", "another password")
        assert store.asleep() == {"nbd"}
        wait_for(lambda: "control" in store.asleep(), 120)
        page = requests.get(f"http://127.0.0.1:{store.port + 1}/dashboard/sign-in", timeout=60)
        assert page.status_code == 200
        atoll("volume", "create", "disk", "--size", "64M")
        assert not store.asleep()
    with store.running():
        assert not store.asleep()
    assert usage.changed == []
    assert usage.percent <= PERCENT_MAX
    assert usage.memory_mb <= MEMORY_MB_MAX


@pytest.mark.long
def test_sessions_and_sign_outs_of_iam_users_outlast_the_console(tmp_path):
    store = Store(tmp_path)
    console = f"http://127.0.0.1:{store.port + 1}/dashboard/"

    def send(method, path, cookies=None, **form):
        headers = {"sec-fetch-site": "same-origin"}
        options = {"cookies": cookies, "headers": headers, "allow_redirects": False}
        return requests.request(method, console + path, data=form, timeout=60, **options)

    with store.running():
        keys = {"aws_access_key_id": USER, "aws_secret_access_key": PASSWORD}
        url = f"http://127.0.0.1:{store.port}"
        iam = boto3.client("iam", "us-east-1", endpoint_url=url, **keys)
        iam.create_user(UserName="alice")
        key = iam.create_access_key(UserName="alice")["AccessKey"]
        iam.close()
        form = {"user": key["AccessKeyId"], "password": key["SecretAccessKey"]}
        kept, ended = (send("POST", "sign-in", **form).cookies.get_dict() for _ in range(2))
        assert send("GET", "own-keys", ended).status_code == 200
        send("POST", "sign-out", ended)
    with store.running():
        wait_for(lambda: "control" in store.asleep(), 120)
        assert "sign-in" in send("GET", "own-keys", ended).headers["location"]
        assert key["AccessKeyId"] in send("GET", "own-keys", kept).text
