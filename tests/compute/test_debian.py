"""Debian with an unchanged cloud-init, as tools/long/debian.sh builds it."""

from base64 import b64encode
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cloud.running_cloud import RunningCloud
from tests.compute.real_cloud import FLAGS, Client, end
from tests.compute.real_user import User

pytestmark = [pytest.mark.long, pytest.mark.sandbox]

IMAGE = Path(__file__).parents[2] / "build" / "debian.qcow2"
BOOT_PATIENCE_S = 1200
USER_DATA = b"""#cloud-config
locale: false
ssh_genkeytypes: [ed25519]
fs_setup: [{device: /dev/vdb, filesystem: ext4}]
mounts: [[/dev/vdb, /srv]]
runcmd: ["echo hello > /srv/note", "exit 3"]
"""


@pytest.fixture
def cloud(tmp_path: Path, tiny_image: Path) -> Iterator[RunningCloud]:
    assert IMAGE.exists(), "tools/long/debian.sh"
    cloud = RunningCloud(tmp_path / "data")
    cloud.start(*FLAGS)
    yield cloud
    end(cloud)
    assert cloud.surprises() == []


def test_it_comes_up_with_key_name_user_data_and_a_volume(cloud: RunningCloud) -> None:
    user = User(cloud.folder.root)
    kind = ("--disk-format", "qcow2", "--property", "hw_qemu_guest_agent=yes")
    image = Client(cloud).run(
        "image", "create", "--file", str(IMAGE), *kind, "-f", "json", "debian"
    )
    blank = {"source_type": "blank", "destination_type": "volume", "volume_size": 1}
    server_id = user.create(
        imageRef=image["id"],
        flavorRef=user.flavor("debian", 1, 512, disk=2),
        user_data=b64encode(USER_DATA).decode(),
        block_device_mapping_v2=[{**blank, "boot_index": -1}],
    )
    told = user.first_boot(server_id, BOOT_PATIENCE_S)
    assert (told["state"], told["step"], told["exit_code"]) == ("failed", "scripts-user", 3), told
    seen = user.inside("hostname; findmnt -no SOURCE /srv; cat /srv/note", user="debian")
    assert seen.split() == ["web", "/dev/vdb", "hello"]
    user.act(server_id, "changePassword", {"adminPass": "a new one"})
    assert user.inside("echo 'a new one' | su -c whoami", user="debian") == "root"
