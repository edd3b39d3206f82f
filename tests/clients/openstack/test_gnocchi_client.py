"""The clients of Gnocchi and Aodh against metering, and `atoll meter` beside them."""

import csv
import io
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
import requests

from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.tiers import needs

pytestmark = pytest.mark.slow

CLIENTS = Path(__file__).parents[3] / ".venv-clients"
ALARMS = """
alarm create --name hot --type gnocchi_resources_threshold --metric heat --threshold 80 \
--resource-id rack --resource-type generic --aggregation-method mean -f value -c threshold
alarm update hot --severity critical --comparison-operator gt -f value -c severity
alarm state set --state ok hot -f value
alarm list --query state=ok -f value -c name
alarm list --sort name:asc --limit 1 -f value -c type
alarm-history search --query type=creation -f value -c type
alarm delete hot
alarm show hot
quit
"""
NAME = '=HYPERLINK("http://x";"demo")'


@pytest.fixture(scope="module")
@needs("process")
def metered(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningCloud]:
    """A cloud that counts, and looks after the store often."""
    cloud = RunningCloud(tmp_path_factory.mktemp("metered") / "data")
    try:
        services = ("--services", "identity,metering")
        cloud.start("--workers", "1", *services, "--set", "metering.interval_s=10")
        yield cloud
    finally:
        cloud.end()
    assert cloud.surprises() == []


def test_the_functional_tests_of_gnocchiclient(metered: RunningCloud) -> None:
    judge = Path(__file__).with_name("judge_gnocchi.py")
    done = subprocess.run(
        [CLIENTS / "gnocchi" / "bin" / "python", judge],
        env={**os.environ, **metered.credentials(), "PYTHONWARNINGS": "ignore"},
        capture_output=True,
        text=True,
        timeout=300,
        check=False,
    )
    assert done.returncode == 0, done.stderr


@pytest.mark.long
def test_alarms_by_the_command_line(metered: RunningCloud) -> None:
    done = subprocess.run(
        [CLIENTS / "aodh" / "bin" / "aodh"],
        input=ALARMS,
        env={**os.environ, **metered.credentials(), "PYTHONWARNINGS": "ignore"},
        capture_output=True,
        text=True,
        timeout=120,
        check=False,  # it ends with 1 after the last refusal
    )
    said = ["80.0", "critical", "ok", "hot", "gnocchi_resources_threshold", "creation"]
    assert done.stdout.split() == said, done.stderr
    assert "Alarm hot not found (HTTP 404)" in done.stderr


@pytest.mark.long
def test_the_command_tells_and_proves_what_was_used(metered: RunningCloud) -> None:
    """Also of a project whose name a spreadsheet would run."""
    known = metered.credentials()
    user = {"name": "admin", "domain": {"id": "default"}, "password": known["OS_PASSWORD"]}
    identity = {"methods": ["password"], "password": {"user": user}}
    login = {"auth": {"identity": identity, "scope": {"project": {"id": "demo"}}}}
    answer = requests.post(f"{known['OS_AUTH_URL']}/auth/tokens", json=login, timeout=30)
    token = {"X-Auth-Token": answer.headers["X-Subject-Token"]}
    renamed = {"project": {"name": NAME}}
    project = f"{known['OS_AUTH_URL']}/projects/demo"
    assert requests.patch(project, json=renamed, headers=token, timeout=30).status_code == 200
    box = f"http://127.0.0.1:{metered.port}/v1/AUTH_demo/box"
    for url in (box, f"{box}/object"):
        assert requests.put(url, b"x" * 2**20, headers=token, timeout=30).status_code == 201

    def rows() -> list[dict[str, str]]:
        told = metered.atoll("meter", "--project", "demo", "--csv", "-")
        assert told.returncode == 0, told.stderr
        return list(csv.DictReader(io.StringIO(told.stdout.removeprefix("\ufeff"))))

    found = {row["metric"]: row for row in wait_for(rows, 60)}
    assert found["storage.objects.size"]["unit"] == "GiB*h"
    assert {row["project"] for row in found.values()} == {f"'{NAME}"}
    assert NAME in metered.atoll("meter", "--project", NAME).stdout
    proof = metered.atoll("meter", "verify")
    assert (proof.returncode, "readings in" in proof.stdout) == (0, True), proof.stdout
    for wrong in (("--month", "2026-13"), ("--project", "nobody")):
        refused = metered.atoll("meter", *wrong)
        assert (refused.returncode, refused.stdout) == (2, "")
        assert len(refused.stderr.strip().splitlines()[-1]) > 10
