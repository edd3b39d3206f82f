"""The paths of the Block Storage API: images, backups, and both back ends."""

import os
import shutil
from contextlib import chdir, contextmanager
from pathlib import Path

import pytest

from tests.cloud.running_cloud import wait_for
from tests.cloud.volume_commands import run
from tests.conformance.blocks import DEADLINE_S
from tests.conformance.store import FIRST, SECOND, Store, configured_folder, evict
from tests.tiers import needs
from tests.volume.volume_cloud import volume_cloud

pytestmark = pytest.mark.long

HOST = os.uname().nodename
BACK_ENDS = ("store", "files")


@pytest.fixture(scope="module")
@needs("process")
def cloud(tmp_path_factory):
    """A cloud with a volume type for each back end."""
    data = configured_folder(tmp_path_factory.mktemp("cinder"))
    with volume_cloud(data) as cloud:
        cloud.do("PUT", "os-quota-class-sets/default", {"quota_class_set": {"volumes": 100}})
        for name in BACK_ENDS:
            volume_type = {"name": name, "extra_specs": {"volume_backend_name": name}}
            cloud.do("POST", "types", {"volume_type": volume_type})
        yield cloud
    shutil.rmtree(data)


@contextmanager
def attached(cloud, volume):
    """Yield the URI of a volume's export. It is relative, because a socket's path must be short."""
    request = {"volume_uuid": volume["id"], "connector": {"host": HOST}}
    attachment = cloud.do("POST", "attachments", {"attachment": request})
    cloud.do("POST", f"attachments/{attachment['id']}/action", {"os-complete": None})
    address, _, socket = attachment["connection_info"]["data"]["uri"].partition("?socket=")
    with chdir(Path(socket).parent):
        yield f"{address}?socket={Path(socket).name}"
    cloud.do("DELETE", f"attachments/{attachment['id']}")


def write(cloud, volume, blocks):
    with attached(cloud, volume) as uri:
        blocks.write(uri)


def check(cloud, volume, blocks):
    Store(cloud).drop_caches()
    evict(cloud.folder.root)  # The files back end is not on the store's devices.
    with attached(cloud, volume) as uri:
        blocks.check(uri)


def act(cloud, volume, action, **arguments):
    return cloud.do("POST", f"volumes/{volume['id']}/action", {action: arguments})


@pytest.mark.parametrize("disk_format", ["raw", "qcow2"])
@pytest.mark.parametrize("back_end", BACK_ENDS)
def test_from_an_image_and_to_an_image(cloud, tmp_path, back_end, disk_format):
    raw, image = tmp_path / "raw", tmp_path / "image"
    raw.write_bytes(FIRST.data)
    run("qemu-img", "convert", "-f", "raw", "-O", disk_format, raw, image)
    image_id = cloud.image(image.read_bytes(), disk_format)
    volume = cloud.make("volume", size=1, imageRef=image_id, volume_type=back_end)
    check(cloud, volume, FIRST)

    write(cloud, volume, SECOND)
    upload = act(cloud, volume, "os-volume_upload_image", image_name="a", disk_format=disk_format)
    path = f"v2/images/{upload['image_id']}"
    wait_for(lambda: cloud.do("GET", path, kind="image")["status"] == "active", DEADLINE_S)
    cloud.download(f"{path}/file", image)
    run("qemu-img", "convert", "-f", disk_format, "-O", "raw", image, raw)
    image.unlink()  # A raw one is as large as the volume.
    SECOND.check(raw)


@pytest.mark.parametrize("back_end", BACK_ENDS)
def test_snapshot_clone_and_incremental_backup(cloud, back_end):
    volume = cloud.make("volume", size=1, volume_type=back_end)
    write(cloud, volume, FIRST)
    snapshot = cloud.make("snapshot", volume_id=volume["id"])
    cloud.make("backup", volume_id=volume["id"])
    write(cloud, volume, SECOND)
    backup = cloud.make("backup", volume_id=volume["id"], incremental=True)
    check(cloud, cloud.make("volume", snapshot_id=snapshot["id"]), FIRST)
    check(cloud, cloud.make("volume", source_volid=volume["id"]), SECOND)
    check(cloud, cloud.make("volume", backup_id=backup["id"], volume_type=back_end), SECOND)


def test_migration_between_back_ends(cloud):
    volume = cloud.make("volume", size=1, volume_type="store")
    for blocks, back_end in ((FIRST, "files"), (SECOND, "store")):
        write(cloud, volume, blocks)
        act(cloud, volume, "os-retype", new_type=back_end, migration_policy="on-demand")
        assert f"@{back_end}" in cloud.settled(f"volumes/{volume['id']}")["os-vol-host-attr:host"]
        check(cloud, volume, blocks)
