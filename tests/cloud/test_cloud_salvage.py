"""The command that a damaged volume's refusal names brings the volume back."""

import os
import signal

import pytest

from native.volume import ENTRY_BYTES
from storage.volume.segments.layout import Layout
from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.cloud.volume_commands import qemu_io, volume

pytestmark = [pytest.mark.long, pytest.mark.slow]

FLAGS = ("--workers", "1", "--services", "storage")


def test_a_damaged_open_segment_is_salvaged(cloud: RunningCloud) -> None:
    cloud.start(*FLAGS)
    cloud.expected_errors += ("volume salvaged",)
    volume(cloud, "create", "disk", "--size", "1M")
    qemu_io(volume(cloud, "attach", "disk")["uri"], "write -D 7 0 40k")
    (path,) = (cloud.storage.device(0) / "open").iterdir()
    pid = cloud.pid("nbd")
    os.kill(pid, signal.SIGSTOP)
    with path.open("r+b") as file:
        file.seek(Layout().entry_offset(3))
        file.write(bytes(ENTRY_BYTES))
    os.kill(pid, signal.SIGKILL)
    wait_for(lambda: "atoll device salvage 0" in cloud.atoll("volume", "attach", "disk").stderr)
    assert "there is no device 1" in cloud.atoll("device", "salvage", "1").stderr
    done = cloud.atoll("device", "salvage", "0")
    assert done.returncode == 3, done.stderr
    assert done.stdout.startswith("lost     volume default/disk: 1 entries of segment")
    uri = volume(cloud, "attach", "disk")["uri"]
    qemu_io(uri, "read -D 7 0 8k", "read -P 0 8k 4k", "read -D 7 12k 28k")
    assert cloud.atoll("device", "salvage", "0").returncode == 0
