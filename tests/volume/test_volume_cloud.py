"""Volumes in a real cloud: while its processes die, and through OpenStack's clients."""

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import trio

from atoll.world import real_world
from identity.roster.folder import IdentityFolder
from storage.volume.nbd.client import open_export
from tests.distinct import distinct_bytes
from tests.volume.disk_rigs import MIB, qemu_io
from tests.volume.volume_cloud import CLIENTS, PATIENCE_S, VolumeCloud, volume_cloud

pytestmark = [pytest.mark.long, pytest.mark.sandbox]

HOST = os.uname().nodename
COMMANDS = f"""
volume type create --property volume_backend_name=files local
volume qos create --property total_iops_sec=500 slow
volume qos associate slow local
volume qos list
volume type list --long --encryption-type
volume type show local
volume create --size 1 --hint same_host=DATA --property a=b --read-only other
volume list --long
volume set --size 2 --name more --bootable --image-property a=b other
volume set --type local --migration-policy on-demand more
volume snapshot list --long
volume backup create --name next --incremental data
volume backup set --property a=b nightly
volume backup list --long
volume backup restore nightly restored
volume backup record export nightly
volume group type create any
volume group create --volume-group-type any --volume-type local --name all
volume group list
volume group show --volumes all
volume group snapshot list
volume group delete all
volume transfer request create --name offer gift
volume transfer request list
volume snapshot create --volume root tuesday
image create --volume root --disk-format qcow2 picture
volume summary
volume attachment list
volume message list
volume service list --long
volume service set --disable --disable-reason test {HOST}@files cinder-volume
volume backend pool list --long
volume backend capability show {HOST}@files
block storage cluster list --long
block storage log level list
block storage resource filter list
block storage volume manageable list {HOST}@files
availability zone list --volume
consistency group create --volume-type __DEFAULT__ old
volume create --size 1 --consistency-group old member
consistency group add volume old log
consistency group set --description both old
consistency group show old
consistency group snapshot create --consistency-group old moment
consistency group snapshot list --long --consistency-group old
consistency group snapshot show moment
consistency group create --snapshot moment twin
consistency group list --long
consistency group snapshot delete moment
consistency group remove volume old log
consistency group delete --force twin
quota set --volumes 20 --volume-type local demo
quota show --volume --usage
volume revert monday
"""
SCRIPT = """
import sys, time, openstack
from openstackclient.shell import main
cloud, failed = openstack.connect(), []
for line in sys.stdin.read().strip().splitlines():
    for kind in ("volumes", "snapshots"):
        while cloud.block_storage.get(f"/{kind}?status=creating").json()[kind]:
            time.sleep(0.2)
    failed += [line] if main(line.split()) else []
assert cloud.delete_volume(cloud.create_volume(1, name="by sdk", wait=True).id, wait=True)
sys.exit(str(failed) if failed else 0)
"""


@pytest.fixture
def real(tmp_path: Path) -> Iterator[VolumeCloud]:
    with volume_cloud(tmp_path / "data") as cloud:
        yield cloud


def inside(cloud: VolumeCloud, volume: Any, *commands: str) -> bool:
    """Attach a volume for some commands of `qemu-io`; return whether they succeed."""
    asked = {"volume_uuid": volume["id"], "connector": {"host": HOST}}
    one = cloud.do("POST", "attachments", {"attachment": asked})
    is_done = trio.run(qemu_io, one["connection_info"]["data"]["uri"], *commands)
    cloud.do("DELETE", f"attachments/{one['id']}")
    return is_done


def test_data_goes_through_backups_and_both_back_ends(real: VolumeCloud) -> None:
    volume = real.make("volume", size=1, imageRef=real.image(distinct_bytes(MIB, seed=97)))
    assert inside(real, volume, "write -P 99 500M 4k")
    real.make("backup", volume_id=volume["id"])
    assert inside(real, volume, "write -P 98 900M 4k", "discard 500M 4k")
    backup = real.make("backup", volume_id=volume["id"], incremental=True)
    volume = real.make("volume", backup_id=backup["id"])
    assert inside(real, volume, "read -P 0 500M 4k")
    path = f"volumes/{volume['id']}"
    for host in (f"{HOST}@files", f"{HOST}@store"):
        real.do("POST", f"{path}/action", {"os-migrate_volume": {"host": host}})
        assert real.settled(path)["os-vol-host-attr:host"].startswith(host)
        assert inside(real, volume, "read -D 97 0 1M", "read -P 0 1M 1M", "read -P 98 900M 4k")


def test_every_state_ends_whichever_process_dies(real: VolumeCloud) -> None:
    for role in ("volume", "nbd", "control"):
        asked, pid = (
            {"size": 1, "imageRef": real.image(distinct_bytes(64 * MIB, seed=97))},
            real.pid(role),
        )
        begun = [real.do("POST", "volumes", {"volume": asked}) for _ in range(3)]
        os.kill(pid, 9)
        real.wait_until_running()
        for volume in begun:
            path = f"volumes/{volume['id']}"
            if real.settled(path)["status"] == "error":
                assert role == "nbd", real.do("GET", "messages")
                assert real.do("GET", f"messages?resource_uuid={volume['id']}")
            else:
                assert inside(real, volume, "read -D 97 0 64M")
            real.do("DELETE", path)


async def test_attachments_end_that_their_client_left(real: VolumeCloud) -> None:
    paths, uris = [], []
    for volume in [real.make("volume", size=1) for _ in range(2)]:
        asked = {"volume_uuid": volume["id"], "connector": {"host": HOST}}
        one = real.do("POST", "attachments", {"attachment": asked})
        paths.append(f"volumes/{volume['id']}")
        uris.append(one["connection_info"]["data"]["uri"])
    async with open_export(real_world().network, uris[0]) as guest:
        await trio.to_thread.run_sync(real.kill, "control")
        await trio.to_thread.run_sync(real.wait_until_running)
        assert [real.settled(path)["status"] for path in paths] == ["in-use", "available"]
        await guest.write(0, b"it lives")
    real.do("DELETE", paths[1])


def test_the_command_line_and_the_sdk(real: VolumeCloud) -> None:
    names = ("data", "gift", "root", "log")
    data, *_ = (real.make("volume", size=1, name=name)["id"] for name in names)
    real.make("snapshot", volume_id=data, name="monday")
    real.make("backup", volume_id=data, name="nightly")
    clouds = {
        "OS_CLOUD": "atoll",
        "OS_CLIENT_CONFIG_FILE": str(IdentityFolder(real.folder.root).clouds),
    }
    done = subprocess.run(
        [CLIENTS / "openstack/bin/python", "-c", SCRIPT],
        input=COMMANDS.replace("DATA", data),
        env={**os.environ, **clouds},
        capture_output=True,
        text=True,
        timeout=5 * PATIENCE_S,
        check=False,
    )
    assert done.returncode == 0, done.stderr
