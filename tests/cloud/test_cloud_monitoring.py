"""Metrics and `atoll health` follow what happens to a real cloud."""

import json

import pytest

from atoll.metrics import exposition, read
from atoll.world import real_world
from storage import metrics
from storage.device.folder import DeviceFolder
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
