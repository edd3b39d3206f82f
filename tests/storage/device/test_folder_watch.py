"""A device in use is given up when it is gone or failed, and not for a single bad read."""

from dataclasses import replace
from pathlib import Path

import pytest

from atoll.world import DiskError
from atoll.world.simulated import MemoryDisk, simulated_world
from storage.device.folder import LOOKS_FAILED_MAX, LOOKS_GOOD_MIN, DeviceFolder, FolderWatch
from storage.device.memory_index import MemoryIndex

ROOT = Path("/devices/d0")


class BadDisk(MemoryDisk):
    """Answers so many of the next reads with an error."""

    errors = 0

    def open(self, path: Path):  # type: ignore[no-untyped-def]
        if self.errors:
            self.errors -= 1
            raise DiskError("read", path, "Input/output error")
        return super().open(path)


@pytest.fixture
def disk() -> BadDisk:
    return BadDisk(1 << 20)


@pytest.fixture
def watch(disk: BadDisk) -> FolderWatch:
    folder = DeviceFolder(disk, ROOT)
    folder.format(replace(simulated_world(1), disk=disk), "aa" * 16, 0, 1 << 20)
    description = folder.read()
    assert description is not None
    return FolderWatch(folder, description.device_id, MemoryIndex())


def test_single_errors_pass(disk: BadDisk, watch: FolderWatch) -> None:
    for _ in range(3 * LOOKS_FAILED_MAX):
        disk.errors = 1
        assert watch.look() is None
        assert watch.look() is None


def test_a_disk_that_cannot_be_read_any_more_is_given_up(disk: BadDisk, watch: FolderWatch) -> None:
    disk.errors = LOOKS_FAILED_MAX
    reasons = [watch.look() for _ in range(LOOKS_FAILED_MAX)]
    assert reasons[:-1] == [None] * (LOOKS_FAILED_MAX - 1)
    assert reasons[-1] is not None
    assert "Input/output error" in reasons[-1]


def test_what_was_failed_or_replaced_is_given_up_at_once(disk: BadDisk, watch: FolderWatch) -> None:
    folder = DeviceFolder(disk, ROOT)
    folder.fail("damaged")
    assert watch.look() == "it was failed: damaged"
    disk.unlink(ROOT / "failed")
    assert watch.look() is None
    folder.format(replace(simulated_world(2), disk=disk), "aa" * 16, 0, 1 << 20)
    assert watch.look() == "it was taken away"


def test_a_disk_that_comes_and_goes_is_not_trusted(disk: BadDisk, watch: FolderWatch) -> None:
    disk.errors = LOOKS_FAILED_MAX
    assert [watch.look() for _ in range(LOOKS_FAILED_MAX)][-1]
    for _ in range(LOOKS_GOOD_MIN - 1):
        assert not watch.is_back()
    disk.errors = 1
    assert not watch.is_back()
    assert [watch.is_back() for _ in range(LOOKS_GOOD_MIN)].index(True) == LOOKS_GOOD_MIN - 1
