"""Payload files on a real ext4. A copy of its device, taken while mounted, is a power cut."""

import os
import shutil

import pytest

from atoll.world import real_world
from atoll.world.direct import DirectDisk
from storage.device.payload import PayloadFolder
from tests.storage.device.ext4 import make_ext4, mount, run

WRITE_ID = bytes(range(12))
DATA = os.urandom(600_001)


@pytest.fixture(params=["has_journal", "^has_journal"])
def mounted(request, tmp_path):
    device, folder = tmp_path / "device", tmp_path / "mounted"
    with mount(make_ext4(device, request.param), folder):
        yield device, folder


@pytest.mark.process
@pytest.mark.parametrize(
    "disk", [real_world().disk, DirectDisk(crowd_min=1)], ids=["cached", "direct"]
)
def test_a_published_payload_survives(disk, mounted, tmp_path):
    device, folder = mounted
    payloads = PayloadFolder(disk, folder)
    payloads.format()
    run("sync", "--file-system", folder)
    writer = payloads.create(WRITE_ID)
    writer.write(DATA)
    writer.publish({})
    payloads.disk.sync_folder(payloads.folder(WRITE_ID))

    left = shutil.copyfile(device, tmp_path / "left")
    run("e2fsck", "-fy", left, check=False)
    found = run("debugfs", "-R", f"cat {payloads.path(WRITE_ID).relative_to(folder)}", left)
    assert found.stdout.startswith(DATA), found.stderr
