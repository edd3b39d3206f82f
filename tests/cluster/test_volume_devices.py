"""A guest writes while the devices under its volume rot, hang, are replaced, added and drained."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from storage.volume.segments.layout import Layout
from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.cloud.volume_commands import ask, qemu_io, writing_guest
from tests.cluster.faulty_disk import FaultyDisk

pytestmark = pytest.mark.long

FLAGS = (
    *("--services", "storage", "--workers", "1", "--devices", "3", "--replicas", "3"),
    *("--set", "storage.write_deadline_s=5"),
    *("--set", "supervisor.silence_s_max=120"),
)


@pytest.fixture
def cloud(tmp_path: Path) -> Iterator[RunningCloud]:
    cloud = RunningCloud(tmp_path / "data")
    try:
        yield cloud
    finally:
        cloud.end()
    assert cloud.surprises() == []


def attach(cloud: RunningCloud, name: str = "disk") -> str:
    ask(cloud, lambda it: it.create(name, 2**30))
    return ask(cloud, lambda it: it.attach(name, "guest")).uri or ""


def test_the_newest_writes_are_counted_and_repaired(cloud: RunningCloud) -> None:
    def count(command: str) -> tuple[int, object]:
        done = cloud.atoll(command, "--json")
        return done.returncode, json.loads(done.stdout)["open_segments"]["short"]

    def written() -> list[Path]:
        """Leave out the next segment, which is created ahead of time."""
        files = cloud.storage.devices.glob("*/open/*")
        return [path for path in files if path.read_bytes()[Layout().block_offset(3)]]

    def flip(path: Path) -> None:
        with path.open("r+b") as file:
            file.seek(Layout().block_offset(3))
            file.write(b"rot")

    cloud.start(*FLAGS)
    qemu_io(uri := attach(cloud), "write -D 1 0 1M", "write -P 1 1M 4k")
    flip(written()[0])
    assert count("fsck") == (1, {"default/disk": 2})
    wait_for(lambda: count("fsck") == (0, {}), 120)
    qemu_io(uri, "read -D 1 0 1M", "write -D 2 0 1M", "write -P 2 1M 4k", "sleep 1000")
    assert cloud.stop() == 0
    first, *others = written()
    first.unlink()
    assert "default/disk: some of its newest writes lack a copy" in cloud.atoll("durability").stdout
    for path in others:
        flip(path)
    assert count("fsck") == (3, {"default/disk": 0})


@pytest.mark.root
def test_guests_go_on_without_a_disk_that_hangs(cloud: RunningCloud, tmp_path: Path) -> None:
    disk = FaultyDisk(tmp_path / "disk", cloud.storage.device(2))
    if not disk.mount():
        pytest.skip("may not mount")
    try:
        cloud.start(*FLAGS)
        with writing_guest(attach(cloud)) as go_on:
            assert list(disk.folder.glob("open/*"))
            with disk.hanging():
                go_on()
                qemu_io(attach(cloud, "new"), "write -D 1 0 1M", "read -D 1 0 1M")
    finally:
        cloud.end()
        disk.unmount()


def test_devices_are_replaced_added_and_drained_under_a_guest(cloud: RunningCloud) -> None:
    cloud.start(*FLAGS)
    cloud.expected_errors += ("atoll.world.interface.DiskError",)  # a write may still come there
    with writing_guest(attach(cloud)) as go_on:
        cloud.storage.device(0).rename(cloud.storage.root / "pulled")
        for change in (("replace", "0"), ("add",), ("drain", "1")):
            go_on()
            done = cloud.atoll("device", *change, patience_s=600)
            assert done.returncode == 0, done.stderr
        assert not list(cloud.storage.device(1).glob("open/*"))
        cloud.kill("nbd")
    wait_for(lambda: cloud.atoll("fsck").returncode == 0, 300)
