"""Processes that change the description of a device at once do not undo each other."""

import threading

import pytest

from atoll.world import DiskError, real, real_world
from atoll.world.real import RealDisk
from storage.device.folder import DeviceFolder


def test_a_vote_does_not_undo_the_format_of_shards(tmp_path):
    world = real_world()
    writers_folder = DeviceFolder(world.disk, tmp_path)
    writers_folder.format(world, "c0" * 16, 0, 1 << 20, is_filled=False)
    writer = threading.Thread(target=writers_folder.allow_shards)

    class SlowDisk(RealDisk):
        def replace(self, path, data):
            writer.start()
            writer.join(0.05)
            super().replace(path, data)

    DeviceFolder(SlowDisk(), tmp_path).set_filled()
    writer.join()
    description = writers_folder.read()
    assert description.is_filled
    assert description.has_shards


def test_the_wait_for_a_stuck_process_has_a_deadline(tmp_path, monkeypatch):
    monkeypatch.setattr(real, "LOCK_WAIT_MS_MAX", 10)
    world = real_world()
    folder = DeviceFolder(world.disk, tmp_path)
    folder.format(world, "c0" * 16, 0, 1 << 20)
    with world.disk.locked(tmp_path), pytest.raises(DiskError, match="timed out"):
        folder.allow_shards()
    folder.allow_shards()
    assert folder.read().has_shards
