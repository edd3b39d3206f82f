"""Metrics, alerts and `atoll health` follow what happens to a real cloud."""

import json
import shutil
import socket
import subprocess
from contextlib import suppress
from urllib.error import URLError
from urllib.parse import urlencode
from urllib.request import ProxyHandler, build_opener

import pytest
import yaml

from atoll.metrics import exposition, read
from atoll.world import real_world
from storage import metrics
from storage.device.folder import DeviceFolder
from tests.atoll.test_monitoring_files import ALERTS, TARGETS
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


@pytest.fixture
def prometheus(cloud, tmp_path):
    """Start the cloud, and a Prometheus with the shipped rules; yield a function that queries it.

    The rules fire at once here. `test_monitoring_files.py` tests their delays.
    """
    if not shutil.which("prometheus"):
        pytest.skip("Prometheus is not installed; see tools/long/prometheus.sh")
    start_with_an_object(cloud)
    rules = yaml.safe_load(ALERTS.read_text())
    for rule in rules["groups"][0]["rules"]:
        rule.pop("for", None)
    (tmp_path / "alerts.yml").write_text(yaml.safe_dump(rules))
    targets = [{"targets": [f"{cloud.host}:{cloud.port}"]}]
    config = {
        "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
        "rule_files": ["alerts.yml"],
        "scrape_configs": [
            {"job_name": "atoll", "metrics_path": "/-/metrics", "static_configs": targets}
        ],
    }
    (tmp_path / "prometheus.yml").write_text(yaml.safe_dump(config))
    with socket.create_server(("127.0.0.1", 0)) as unused:
        address = f"127.0.0.1:{unused.getsockname()[1]}"

    def query(expression):
        url = f"http://{address}/api/v1/query?{urlencode({'query': expression})}"
        with build_opener(ProxyHandler({})).open(url, timeout=10) as response:
            return json.load(response)["data"]["result"]

    def has_scraped():
        with suppress(URLError):
            return query("atoll_device_down")

    flags = [
        f"--config.file={tmp_path}/prometheus.yml",
        f"--storage.tsdb.path={tmp_path}/tsdb",
        f"--web.listen-address={address}",
    ]
    with subprocess.Popen(["prometheus", *flags]) as process:
        try:
            wait_for(has_scraped, 60)
            yield query
        finally:
            process.kill()


@pytest.mark.long
def test_a_real_prometheus_fires_alerts_and_runs_the_dashboard_queries(cloud, prometheus):
    def firing():
        return {one["metric"]["alertname"] for one in prometheus('ALERTS{alertstate="firing"}')}

    for target in TARGETS:  # an invalid query gets status 400
        query = target["expr"].replace("$instance", ".+").replace("$__rate_interval", "1m")
        prometheus(query)
    wait_for(lambda: firing() <= {"AtollDeviceNearlyFull"})  # the test machine's own disk

    cloud.atoll("keeper", "pause", "auditor")
    wait_for(lambda: "AtollKeeperPaused" in firing())
    cloud.atoll("keeper", "resume")
    wait_for(lambda: "AtollKeeperPaused" not in firing())

    for _ in range(3):
        cloud.kill("nbd")
        cloud.wait_until_running()
    wait_for(lambda: "AtollProcessCrashing" in firing())

    fail_device(cloud, 1)
    wait_for(lambda: {"AtollDeviceDown", "AtollCopiesMissing", "AtollProcessDown"} <= firing())
    wait_for(lambda: "AtollRepairHeld" in firing())
    assert "AtollLastCopy" not in firing()
    fail_device(cloud, 2)
    wait_for(lambda: "AtollLastCopy" in firing())
    fail_device(cloud, 0)
    wait_for(lambda: "AtollDataLost" in firing())

    cloud.stop()
    wait_for(lambda: "AtollScrapeFailing" in firing())
