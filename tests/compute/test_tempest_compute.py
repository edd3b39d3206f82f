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

from real_user import GLANCE, NOVA, User, until
from running_cloud import RunningCloud
from simulated_hosts import simulated_cloud
from test_tempest_smoke import PROGRAMS, configuration, prepare
from two_hosts import two_hosts

from compute.api.versions import MICROVERSIONS
from volume.api.versions import MICROVERSIONS as OF_VOLUMES

HERE = Path(__file__).parent
DEADLINE_S = 8 * 3600
pytestmark = [pytest.mark.long, pytest.mark.sandbox(deadline_s=DEADLINE_S)]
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
    "out of the configuration range": "it needs a later microversion, of compute or of volumes",
    "Neutron allows": "it is for nova-network",
    "Neutron does not check": "it is for nova-network",
    "nova-network is not available": "it is for nova-network",
    "no known-for-sure existing network": "each project makes its own",
    "Swapping volumes": "volumes are not swapped",
    "multi-backend": "moving an attached volume is a swap",
    "manager role": "migrations are for administrators",
    "Serial console": "the test adds bytes to text, and passes on no cloud",
    "Change password": "the small image has no guest agent",
    "IDE bus": "all disks are on virtio",
    "virtio-scsi": "all disks are virtio-blk",
    "vTPM": "there is no key manager",
    "certified_image": "there is no key manager",
    "Encrypted volume": "there is no key manager",
    "placement based QoS": "there is no Placement API",
    "unified limits": "it needs Nova's and Glance's names of registered limits",
    "migration_source_host": "the same tests run without naming hosts",
    "Horizon": "the dashboard is another one",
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
        "scheduler_enabled_filters": "all",
        "ide_bus": False,
        "dhcp_domain": "",
    }
    told["volume"] |= {
        "build_interval": 0.3,
        "max_microversion": OF_VOLUMES.highest,
        "volume_type_multiattach": "shared",
    }
    told["validation"]["run_validation"] = is_real
    told["network-feature-enabled"] |= dict.fromkeys(
        ("ipv6", "ipv6_subnet_attributes", "port_security"), True
    )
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


def test_on_simulated_hosts(tmp_path: Path, tiny_image: Path) -> None:
    image = tmp_path / "image.raw"
    image.write_bytes(b"boots")
    with simulated_cloud(tmp_path / "data", *QUICK) as cloud:
        run(cloud, tmp_path, image, is_real=False)


def test_with_real_guests(tmp_path: Path, tiny_image: Path) -> None:
    with two_hosts(tmp_path, *QUICK) as hosts:
        run(hosts.one, tmp_path, tiny_image, is_real=True)
