"""A whole store on a real ext4. A copy of the device, taken while mounted, is a power cut."""

import os
import random
import signal
from contextlib import contextmanager
from subprocess import run

import pytest

from tests.cloud.swift_client import SwiftClient
from tests.cloud.volume_commands import qemu_io, volume

pytestmark = [pytest.mark.long, pytest.mark.root]

SIZES = (0, 4096, 60_000, 100_000, 3_000_000)
MENDED = 1  # exit code of e2fsck


@contextmanager
def running_on(device, cloud):
    run(["mount", "-o", "loop", device, cloud.folder.root], check=True)
    try:
        cloud.start()
        yield
    finally:
        cloud.end()
        run(["umount", "--lazy", cloud.folder.root], check=True)


@pytest.mark.parametrize("feature", ["has_journal", "^has_journal"])
def test_what_was_answered_survives(cloud, tmp_path, feature):
    if os.geteuid():
        pytest.skip("may not mount")
    device, left = tmp_path / "device", tmp_path / "left"
    bodies = {f"/c/{n}": random.Random(n).randbytes(size) for n, size in enumerate(4 * SIZES)}
    run(["mkfs.ext4", "-q", "-O", feature, device, "4G"], check=True)
    cloud.folder.root.mkdir()

    with running_on(device, cloud), SwiftClient(cloud) as client:
        volume(cloud, "create", "disk", "--size", "64M")
        uri = volume(cloud, "attach", "disk")["uri"]
        client.put("/c")
        qemu_io(uri, "write -D 5 0 24M", "write -P 6 -f 24M 4k")
        for path, body in bodies.items():
            assert client.put(path, body).status == 201
        stopped = cloud.role_pids()
        for pid in stopped:
            os.kill(pid, signal.SIGSTOP)
        run(["cp", "--sparse=always", device, left], check=True)
        for pid in stopped:
            os.kill(pid, signal.SIGKILL)

    assert run(["e2fsck", "-fy", left], check=False).returncode <= MENDED
    with running_on(left, cloud), SwiftClient(cloud) as client:
        assert [path for path, body in bodies.items() if client.get(path).body != body] == []
        assert {f"/c/{row['name']}" for row in client.listing("/c")} == bodies.keys()
        qemu_io(uri, "read -D 5 0 24M", "read -P 6 24M 4k")
        folders = os.listdir(cloud.folder.root / "devices/d0/payload")
        assert set(folders) == {"packs", *(f"{number:02x}" for number in range(256))}
