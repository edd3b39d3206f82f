"""A real Prometheus that scrapes running clouds, and evaluates the shipped alert rules."""

import json
import shutil
import subprocess
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from urllib.error import URLError
from urllib.parse import urlencode
from urllib.request import ProxyHandler, build_opener

import pytest
import yaml

from benchmarks.load import free_port
from tests.atoll.metrics.test_monitoring_files import ALERTS
from tests.cloud.running_cloud import RunningCloud, wait_for

PATIENCE_S = 90
DELAY = "2s"
"""Replaces each rule's `for`; `test_monitoring_files.py` tests the shipped delays."""

needs_prometheus = pytest.mark.skipif(
    not shutil.which("prometheus"),
    reason="Prometheus is not installed; see tools/long/prometheus.sh",
)


class Prometheus:
    def __init__(self, address: str) -> None:
        self._address = address

    def query(self, expression: str) -> list[dict]:
        """Return the result of an instant query; an invalid one raises `HTTPError`."""
        url = f"http://{self._address}/api/v1/query?{urlencode({'query': expression})}"
        with build_opener(ProxyHandler({})).open(url, timeout=10) as response:
            return json.load(response)["data"]["result"]

    def firing(self) -> set[str]:
        return {one["metric"]["alertname"] for one in self.query('ALERTS{alertstate="firing"}')}

    def wait_until_firing(self, *alerts: str, provoke: Callable[[], object] = lambda: None) -> None:
        """Wait until each of the alerts has fired, and call `provoke` repeatedly meanwhile."""
        silent = set(alerts)

        def have_fired() -> bool:
            provoke()
            silent.difference_update(self.firing())
            return not silent

        with suppress(AssertionError):
            wait_for(have_fired, PATIENCE_S)
        assert not silent, f"{silent} did not fire, but {self.firing()} did"

    def wait_until_clear(self, *alerts: str) -> None:
        with suppress(AssertionError):
            wait_for(lambda: self.firing().isdisjoint(alerts), PATIENCE_S)
        firing = self.firing().intersection(alerts)
        assert not firing, f"{firing} did not clear"


@contextmanager
def watching(clouds: Sequence[RunningCloud], folder: Path) -> Iterator[Prometheus]:
    """Run Prometheus in a new folder; yield once it has the devices of every cloud."""
    folder.mkdir()
    rules = yaml.safe_load(ALERTS.read_text())
    for rule in rules["groups"][0]["rules"]:
        if "for" in rule:
            rule["for"] = DELAY
    (folder / "alerts.yml").write_text(yaml.safe_dump(rules))
    targets = [{"targets": [f"{cloud.host}:{cloud.port}" for cloud in clouds]}]
    config = {
        "global": {"scrape_interval": "2s", "evaluation_interval": "1s"},
        "rule_files": ["alerts.yml"],
        "scrape_configs": [
            {"job_name": "atoll", "metrics_path": "/-/metrics", "static_configs": targets}
        ],
    }
    (folder / "prometheus.yml").write_text(yaml.safe_dump(config))
    address = f"127.0.0.1:{free_port()}"
    prometheus = Prometheus(address)

    def has_scraped() -> bool:
        with suppress(URLError):
            return len(prometheus.query("count by (instance) (atoll_device_down)")) == len(clouds)
        return False

    flags = [
        f"--config.file={folder}/prometheus.yml",
        f"--storage.tsdb.path={folder}/tsdb",
        f"--web.listen-address={address}",
        "--log.level=warn",
    ]
    with subprocess.Popen(["prometheus", *flags]) as process:
        try:
            wait_for(has_scraped, PATIENCE_S)
            yield prometheus
        finally:
            process.kill()
