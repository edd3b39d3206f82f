"""What a real guest sees when its server is suspended, grown and rescued."""

import json
from base64 import b64encode
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cloud.running_cloud import RunningCloud
from tests.compute.real_cloud import FLAGS, end, is_over, process_of
from tests.compute.real_user import BOOT, NOVA, User, until

pytestmark = [pytest.mark.long, pytest.mark.sandbox]
SAME_ADDRESS = ("--set", "control.listen=127.0.0.1:5000")
GROWS = {"hw:live_resize": "true"}


@pytest.fixture(scope="module")
def cloud(tmp_path_factory: pytest.TempPathFactory, tiny_image: Path) -> Iterator[RunningCloud]:
    cloud = RunningCloud(tmp_path_factory.mktemp("changes") / "data")
    cloud.start(*FLAGS, *SAME_ADDRESS)
    yield cloud
    end(cloud)
    assert cloud.surprises() == []


@pytest.fixture(scope="module")
def user(cloud: RunningCloud) -> User:
    return User(cloud.folder.root)


@pytest.fixture(scope="module")
def server_id(user: User) -> str:
    made = user.create(
        flavorRef=user.flavor("small", 1, 128, **GROWS),
        config_drive=True,
        user_data=b64encode(b"#!/bin/sh\nexit 7\n").decode(),
        personality=[{"path": "/opt/note", "contents": b64encode(b"hello").decode()}],
    )
    user.first_boot(made)
    return made


def test_it_reads_its_metadata_and_answers(user: User, server_id: str) -> None:
    told = user.first_boot(server_id)
    assert (told["state"], told["step"], told["exit_code"]) == ("failed", "user-data", 7)
    assert user.inside("cat /opt/note") == "hello"
    read = "mount -r $(/sbin/blkid -L config-2) /mnt && cat /mnt/openstack/latest/meta_data.json"
    assert json.loads(user.inside(f"{read} && umount /mnt"))["uuid"] == server_id
    user.inside("curl -d c2VjcmV0 http://169.254.169.254/openstack/latest/password")
    assert (
        user.ask("GET", f"{NOVA}/servers/{server_id}/os-server-password")["password"] == "c2VjcmV0"
    )


def test_it_grows_without_a_reboot(user: User, server_id: str) -> None:
    boot = user.inside(BOOT)
    user.act(server_id, "resize", {"flavorRef": user.flavor("large", 2, 384, disk=2, **GROWS)})
    user.becomes(server_id, "VERIFY_RESIZE")
    user.act(server_id, "confirmResize")
    user.becomes(server_id)
    until(lambda: user.inside("nproc; cat /sys/block/vda/size").split() == ["2", str(2**22)])
    until(lambda: int(user.inside("grep MemTotal /proc/meminfo").split()[1]) > 300_000)
    assert user.inside(BOOT) == boot


def test_it_sleeps_while_its_cloud_is_down(cloud: RunningCloud, user: User, server_id: str) -> None:
    boot, process = user.inside(BOOT), process_of(cloud, server_id)
    user.act(server_id, "suspend")
    user.becomes(server_id, "SUSPENDED")
    assert is_over(process)
    assert cloud.stop() == 0
    assert cloud.atoll("down").returncode == 0
    cloud.start(*FLAGS, *SAME_ADDRESS)
    user.act(server_id, "resume")
    user.becomes(server_id)
    assert user.inside(f"touch /root/awake; sync; {BOOT}") == boot


def test_its_disk_is_mended_from_another(user: User, server_id: str) -> None:
    user.act(server_id, "rescue", {})
    user.becomes(server_id, "RESCUE")
    user.inside("mount /dev/vdb2 /mnt && echo mended >/mnt/root/note && umount /mnt")
    user.act(server_id, "unrescue")
    user.becomes(server_id)
    assert user.inside("cat /root/note") == "mended"
