"""All of tempest's tests of servers: on simulated hosts, and with real guests on two hosts.

TEMPEST='test_server_rescue' pytest tests/compute/test_tempest_compute.py    runs some of them
"""

import subprocess
from pathlib import Path
from urllib.request import ProxyHandler, Request, build_opener

import pytest

from tests.cloud.running_cloud import RunningCloud
from tests.compute.real_user import GLANCE, NOVA, User, until
from tests.compute.simulated_hosts import simulated_cloud
from tests.compute.two_hosts import two_hosts
from tests.tempest.rig import QUICK_LOGINS, Configuration, configuration, judge, run

pytestmark = [pytest.mark.long, pytest.mark.sandbox(deadline_s=8 * 3600)]

CROWDED = ("--set", "compute.vcpus_a_processor=16")
LEFT_OUT = {
    "test_image_(size|stage)_quota": "they expect that one upload may exceed the quota",
    "test_assisted_volume_snapshots": "only Cinder's drivers for NFS ask for those",
}
"""Tests that are not run → why."""
NEED_GUESTS = (
    "test_novnc|test_get_console_output|test_live_migration_with_trunk"
    "|V293TestJSON.test_rebuild_volume_backed_server"
)
"""Tests that do not skip themselves where no guest boots and no packet moves."""
NEED_POWER_OFF = "test_stable_device_rescue_disk_virtio_with_volume_attached"
"""Tests that are not run with real guests, because they expect `unrescue` to cut the power.

Atoll shuts the rescue guest down, so that its repairs reach the disk. Tempest can log in to that
guest meanwhile, and then takes it for the restored server.
"""
NEED_VLANS = "test_live_migration_with_trunk"
"""Tests that are not run on a kernel without `8021q`, where no subport becomes active."""
SKIPPED = {
    "Skipped until bug": "tempest has switched it off",
    "range[1.29": "it needs Placement 1.29, and Atoll has 1.22",
    "out of the configuration range": "it needs a later microversion, of compute or of volumes",
    "Neutron allows": "it is for nova-network",
    "Neutron does not check": "it is for nova-network",
    "nova-network is not available": "it is for nova-network",
    "no known-for-sure existing network": "each project makes its own",
    "Swapping volumes": "tempest has switched its tests off; test_cloud_swap.py swaps volumes",
    "multi-backend": "this run names no second back end; test_cloud_swap.py moves attached volumes",
    "manager role": "migrations are for administrators",
    "Serial console": "the test adds bytes to text, and passes on no cloud",
    "Change password": "the small image has no guest agent",
    "IDE bus": "the small image cannot boot from IDE",
    "virtio-scsi": "the image does not ask for SCSI",
    "vTPM": "there is no key manager",
    "certified_image": "there is no key manager",
    "Encrypted volume": "there is no key manager",
    "unified limits": "limits are called instances, cores and ram",
    "migration_source_host": "the same tests run without naming hosts",
    "At least one L3 agent": "a host has one agent for all of its networks, of another type",
    "Horizon": "the dashboard is another one",
}
"""What tempest says of tests that it skips → why that is so."""


def furnish(cloud: RunningCloud, folder: Path, image: Path) -> Configuration:
    """Make what tempest needs beside a new cloud; return all that it has to know."""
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
    }
    register_in_region(user, told["identity"]["region"])
    told["volume"]["volume_type_multiattach"] = "shared"
    return told | {"scenario": {"img_file": image}, "image-feature-enabled": {"import_image": True}}


def register_in_region(user: User, region: str) -> None:
    """Have the limits of images for a region, where tempest sets them; the cloud's are for all."""
    glance = user.named("/v3/services", "glance")["id"]
    for one in user.ask("GET", f"/v3/registered_limits?service_id={glance}")["registered_limits"]:
        changes = {"registered_limit": {"region_id": region}}
        user.ask("PATCH", f"/v3/registered_limits/{one['id']}", changes)


def upload(user: User, image: Path, name: str) -> str:
    """Return the id of a new public image."""
    about = {"disk_format": image.suffix[1:], "container_format": "bare", "visibility": "public"}
    image_id = user.ask("POST", f"{GLANCE}/images", {"name": name, **about})["id"]
    headers = {"x-auth-token": user._token, "content-type": "application/octet-stream"}
    url = f"http://{user._address}{GLANCE}/images/{image_id}/file"
    request = Request(url, image.read_bytes(), headers, method="PUT")
    build_opener(ProxyHandler({})).open(request, timeout=300).close()
    return image_id


def has_vlans() -> bool:
    probe = "ip link add name trunk type bridge && ip link add link trunk name sub type vlan id 1"
    return subprocess.run(["unshare", "--net", "sh", "-c", probe]).returncode == 0


def check_in_order(cloud: RunningCloud) -> None:
    assert cloud.surprises() == []
    user = User(cloud.folder.root)
    until(lambda: not user.ask("GET", f"{NOVA}/os-drift")["drift"])


def test_on_simulated_hosts(tmp_path: Path, tiny_image: Path) -> None:
    image = tmp_path / "image.raw"
    image.write_bytes(b"boots")
    with simulated_cloud(tmp_path / "data", *QUICK_LOGINS) as cloud:
        settings = furnish(cloud, tmp_path, image)
        settings["validation"]["run_validation"] = False
        left_out = [*LEFT_OUT, NEED_GUESTS]
        outcomes = run(tmp_path, settings, "tempest.api.compute", left_out=left_out, workers=3)
        judge(outcomes, [*SKIPPED, "validation"])
        check_in_order(cloud)


def test_with_real_guests(tmp_path: Path, tiny_image: Path) -> None:
    with two_hosts(tmp_path, *QUICK_LOGINS, *CROWDED) as hosts:
        told = furnish(hosts.one, tmp_path, tiny_image)
        packages = "tempest.api.compute", "tempest.scenario"
        left_out = [*LEFT_OUT, NEED_POWER_OFF, *([] if has_vlans() else [NEED_VLANS])]
        judge(run(tmp_path, told, *packages, left_out=left_out, workers=3), SKIPPED)
        check_in_order(hosts.one)
