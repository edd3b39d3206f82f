"""All of tempest's tests of servers: on simulated hosts, and with real guests on two hosts.

TEMPEST='test_server_rescue' pytest tests/compute/test_tempest_compute.py    runs some of them
"""

import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any
from urllib.request import ProxyHandler, Request, build_opener

import pytest

sys.path.append(str(Path(__file__).parents[1] / "cloud"))  # for running_cloud

from real_cloud import FLAGS
from real_user import GLANCE, NOVA, User, until
from running_cloud import RunningCloud
from test_tempest_smoke import PROGRAMS, configuration, prepare
from two_hosts import two_hosts

from compute.api.versions import MICROVERSIONS

pytestmark = [pytest.mark.long, pytest.mark.sandbox]

HERE = Path(__file__).parent
DEADLINE_S = 8 * 3600
QUICK = (
    "--set",
    "identity.guesses_per_minute_max=100000",
    "--set",
    "identity.password_cost_log2=4",
)
FEATURES = """resize shelve_migrate live_migrate_back_and_forth block_migration_for_live_migration
    volume_backed_live_migration vnc_console stable_rescue personality config_drive metadata_service
    volume_multiattach hostname_fqdn_sanitization"""
LEFT_OUT = {
    "test_list_api_versions": "it looks for v2.0, which is not served",
    "test_assisted_volume_snapshots": "only Cinder's drivers for NFS ask for those",
}
"""Tests that are not run → why."""
NEED_GUESTS = "test_novnc|test_get_console_output|test_live_migration_with_trunk"
"""Tests that do not skip themselves where no guest boots and no packet moves."""
SKIPPED = {
    "Skipped until bug": "tempest has switched it off",
}
"""What tempest says of tests that it skips → why that is so."""


def run(cloud: RunningCloud, folder: Path, image: Path, *, is_real: bool) -> None:
    """See that no test fails, and none is skipped for an unknown reason."""
    user = User(cloud.folder.root)
    until(lambda: user.hosts_up() == {"one", "two"})
    shared = {"name": "shared", "extra_specs": {"multiattach": "<is> True"}}
    user.ask("POST", f"{user.cinder}/types", {"volume_type": shared})
    told = configuration(cloud, folder)
    told["compute"] |= {
        "image_ref": upload(user, image, "first"),
        "image_ref_alt": upload(user, image, "second"),
        "flavor_ref_alt": user.flavor("larger", 1, 192),
        "min_compute_nodes": 2,
        "max_microversion": MICROVERSIONS.highest,
        "build_interval": 0.5 if is_real else 0.2,
        "build_timeout": 300 if is_real else 60,
    }
    told["compute-feature-enabled"] = dict.fromkeys(FEATURES.split(), True) | {
        "attach_encrypted_volume": False,
        "ide_bus": False,
        "dhcp_domain": "",
    }
    told["volume"] |= {
        "build_interval": 0.3,
        "max_microversion": "latest",
        "volume_type_multiattach": "shared",
    }
    told["validation"]["run_validation"] = is_real
    told["scenario"] = {"img_file": image}
    left_out = "|".join([*LEFT_OUT, *(() if is_real else (NEED_GUESTS,))])
    packages = ("tempest.api.compute", *(("tempest.scenario",) if is_real else ()))
    report, wanted = folder / "report.jsonl", os.environ.get("TEMPEST", "")
    command = (
        PROGRAMS / "python",
        "-P",
        HERE / "tempest_driver.py",
        report,
        wanted,
        left_out,
        *packages,
    )
    subprocess.run(command, cwd=folder, env=prepare(folder, told), timeout=DEADLINE_S, check=True)
    judge([json.loads(line) for line in report.read_text().splitlines()], is_real=is_real)
    assert cloud.surprises() == []
    until(lambda: not user.ask("GET", f"{NOVA}/os-drift")["drift"])


def upload(user: User, image: Path, name: str) -> str:
    """Return the id of a new public image."""
    about = {"disk_format": image.suffix[1:], "container_format": "bare", "visibility": "public"}
    image_id = user.ask("POST", f"{GLANCE}/images", {"name": name, **about})["id"]
    headers = {"x-auth-token": user._token, "content-type": "application/octet-stream"}
    url = f"http://{user._address}{GLANCE}/images/{image_id}/file"
    request = Request(url, image.read_bytes(), headers, method="PUT")
    build_opener(ProxyHandler({})).open(request, timeout=300).close()
    return image_id


def judge(outcomes: list[dict[str, Any]], *, is_real: bool) -> None:
    failed = [f"{one['test']}\n{one['text']}" for one in outcomes if one["outcome"] == "failed"]
    assert not failed, "\n".join(failed)
    known = [*SKIPPED, *(() if is_real else ("validation",))]
    reasons = {one["text"] for one in outcomes if one["outcome"] == "skipped"}
    assert [one for one in reasons if not any(part.lower() in one.lower() for part in known)] == []
    assert any(one["outcome"] == "passed" for one in outcomes)


def test_on_simulated_hosts(
    tmp_path: Path, tiny_image: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PYTHONPATH", f"{HERE}{os.pathsep}{HERE.with_name('chassis')}")
    cloud, image = RunningCloud(tmp_path / "data"), tmp_path / "image.raw"
    monkeypatch.undo()
    image.write_bytes(b"boots")
    cloud.start(*FLAGS, *QUICK, "--registry", "simulated_hosts")
    try:
        run(cloud, tmp_path, image, is_real=False)
    finally:
        cloud.end()


def test_with_real_guests(tmp_path: Path, tiny_image: Path) -> None:
    with two_hosts(tmp_path, *QUICK) as hosts:
        run(hosts.one, tmp_path, tiny_image, is_real=True)
