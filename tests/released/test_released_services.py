"""What the services of a release stored opens in this version, and what they began is finished."""

import json
from pathlib import Path

import pytest

from tests.cloud.running_cloud import ATOLL, RunningCloud
from tests.cloud.volume_commands import qemu_io, volume
from tests.compute.real_cloud import FLAGS, end
from tests.compute.real_user import BOOT, GLANCE, NOVA
from tests.compute.simulated_hosts import simulated_cloud
from tests.released import inventory, stored

HERE = Path(__file__).parent
RELEASED = HERE.parents[1] / "build" / "df910c93" / ".venv" / "bin" / "atoll"


@pytest.mark.sandbox
@pytest.mark.parametrize("release", ["df910c93", "8d4f489d", "d155c9b8"])
@pytest.mark.sample(release=["df910c93"])  # the oldest goes through every migration
def test_a_cloud_that_was_killed_amid_its_work(release, tmp_path):
    data = stored.unpack(HERE / release / "half_done.tar.xz", tmp_path)
    facts = json.loads((data / "facts.json").read_text())
    with simulated_cloud(data) as cloud:
        owner, half_done = inventory.Owner(cloud), facts["half_done"]
        owner.becomes(half_done["server"])
        image = f"{GLANCE}/images/{half_done['image']}"
        owner.reaches(image, "active")
        assert owner.transfer("GET", f"{image}/file") == inventory.IMAGE
        owner.reaches(half_done["stack"], "CREATE_COMPLETE", "stack_status")
        servers = owner.ask("GET", f"{NOVA}/servers/detail")["servers"]
        assert [server["status"] for server in servers] == ["ACTIVE"] * 3
        catalog = owner.ask("GET", "/v3/auth/catalog")["catalog"]
        assert "placement" in [service["type"] for service in catalog if service["endpoints"]]
        assert owner.ask("GET", f"/placement/allocations/{half_done['server']}")["allocations"]
        stored.check(cloud, facts["store"])
        inventory.check(owner, facts["services"])
    assert cloud.surprises() == []


@pytest.mark.long
@pytest.mark.guest
@pytest.mark.sandbox
def test_a_whole_cloud_with_a_real_guest(tmp_path):
    if not RELEASED.exists():
        pytest.skip("df910c93 is not built: `make test-long` does it if the history has it")
    cloud = RunningCloud(tmp_path / "data")
    try:
        cloud.program = [str(RELEASED)]
        cloud.start(*FLAGS, "--devices", "3", "--policy", "2", "--policy", "cold=ec:2+1")
        owner = inventory.Owner(cloud)
        objects, services = stored.store(cloud), inventory.fill(owner)
        fill_block_store(cloud)
        first_boot = owner.inside(f"echo kept >/root/note; sync; {BOOT}")
        assert cloud.atoll("down", patience_s=300).returncode == 0
        assert cloud.wait() == 0

        cloud.program = ATOLL
        cloud.start(*FLAGS)
        owner = inventory.Owner(cloud)
        stored.check(cloud, objects)
        inventory.check(owner, services)
        check_block_store(cloud)
        assert owner.inside(BOOT) != first_boot
        assert owner.inside("cat /root/note") == "kept"
        verified = cloud.atoll("meter", "verify")
        assert verified.returncode == 0, verified.stdout + verified.stderr
    finally:
        end(cloud)
    assert cloud.surprises() == []


def fill_block_store(cloud):
    volume(cloud, "create", "disk", "--size", "64M")
    uri = volume(cloud, "attach", "disk")["uri"]
    qemu_io(uri, "write -P 1 0 64k", "write -P 2 63M 64k")
    volume(cloud, "snapshot", "disk", "monday")
    volume(cloud, "backup", "disk@monday", "kept")
    volume(cloud, "clone", "disk@monday", "twin")
    qemu_io(uri, "write -P 9 0 64k")


def check_block_store(cloud):
    volume(cloud, "restore", "kept", "restored")
    for name, first in (("disk", 9), ("twin", 1), ("restored", 1)):
        path = cloud.folder.root.with_name(f"{name}.raw")
        assert cloud.atoll("volume", "export", name, str(path)).returncode == 0
        expected = (bytes([first]) * 2**16).ljust(63 << 20, b"\0") + b"\2" * 2**16
        is_equal = path.read_bytes() == expected.ljust(64 << 20, b"\0")  # too large for a diff
        assert is_equal, name
