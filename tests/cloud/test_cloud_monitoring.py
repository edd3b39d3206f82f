"""Metrics and `atoll health` follow what happens to a real cloud."""

import json
import socket
import time
from urllib.parse import urlsplit

import pytest

from atoll.metrics import exposition, read
from atoll.world import real_world
from storage import metrics
from storage.device.folder import DeviceFolder
from storage.fleet.top_cli import GROUPINGS
from tests.cloud.running_cloud import wait_for
from tests.cloud.test_cloud_s3 import s3_client

pytestmark = pytest.mark.slow


def start_with_an_object(cloud):
    cloud.start("--workers", "1", "--devices", "3", "--replicas", "3")
    s3 = s3_client(cloud, cloud.credentials())
    s3.create_bucket(Bucket="watched")
    s3.put_object(Bucket="watched", Key="one", Body=b"one")


def fail_device(cloud, number):
    DeviceFolder(real_world().disk, cloud.storage.device(number)).fail("injected")


def health(cloud):
    done = cloud.atoll("health", "--json")
    report = json.loads(done.stdout)
    return done.returncode, report["verdict"], {one["check"] for one in report["reasons"]}


@pytest.mark.long
def test_failed_devices_show_in_metrics_and_health(cloud):
    def values(metric):
        return read(cloud.folder.metrics, metric)

    def wait_until_down(*devices):
        expected = {(str(number),): number in devices for number in range(3)}
        wait_for(lambda: values(metrics.DEVICE_DOWN) == expected)

    start_with_an_object(cloud)
    wait_until_down()
    wait_for(
        lambda: b'{method="PUT",operation="PutObject"} 1.0' in exposition(cloud.folder.metrics)
    )
    wait_for(
        lambda: 0 < values(metrics.DEVICE_FREE).get(("0",), 0) < values(metrics.DEVICE_SIZE)["0",]
    )

    fail_device(cloud, 1)
    wait_until_down(1)
    assert values(metrics.PARTITIONS_SHORT)[()] > 0
    code, verdict, checks = health(cloud)
    assert (code, verdict) == (1, "warning")
    assert {"device_down", "copies_missing"} <= checks

    fail_device(cloud, 2)
    wait_until_down(1, 2)
    code, verdict, checks = health(cloud)
    assert (code, verdict) == (3, "critical")
    assert "last_copy" in checks


@pytest.mark.long
def test_top_and_the_log_show_where_requests_spend_their_time(cloud):
    def top():
        for _ in range(3):
            s3.put_object(Bucket="watched", Key="one", Body=b"one")
        with pytest.raises(s3.exceptions.NoSuchKey):
            s3.get_object(Bucket="watched", Key="missing")
        report = json.loads(cloud.atoll("top", "--json").stdout)
        tables.update({by: {row["name"]: row for row in report[by]} for by in GROUPINGS})
        is_busy = all(row["requests_per_s"] for row in report["device"])
        return is_busy and {"GetObject", "PutObject"} <= tables["operation"].keys()

    def waits():
        lines = cloud.atoll("logs", "--access", "--json").stdout.splitlines()
        return [
            entry["waited_ms"] for entry in map(json.loads, lines) if "/slow" in entry["target"]
        ]

    start_with_an_object(cloud)
    s3, tables = s3_client(cloud, cloud.credentials()), {}
    wait_for(top)
    assert tables["operation"]["GetObject"]["client_errors_per_s"] > 0
    assert tables["operation"]["PutObject"]["client_errors_per_s"] == 0
    assert tables["bucket"]["watched"]["received_bytes_per_s"] > 0
    assert (len(tables["node"]), len(tables["device"])) == (1, 3)
    assert cloud.atoll("top", "--by", "device").stdout.startswith("DEVICE")

    url = urlsplit(s3.generate_presigned_url("put_object", {"Bucket": "watched", "Key": "slow"}))
    head = f"PUT {url.path}?{url.query} HTTP/1.1\r\nHost: {url.netloc}\r\nContent-Length: 1\r\n"
    with socket.create_connection((url.hostname, url.port), timeout=30) as client:
        client.sendall(f"{head}Expect: 100-continue\r\n\r\n".encode())
        assert b" 100 " in client.recv(1000)
        time.sleep(1)
        client.sendall(b"x")
        assert b" 200 " in client.recv(1000)
    wait_for(waits)
    assert waits()[0]["client"] >= 250
