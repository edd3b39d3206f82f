"""Processes that change the description of a device at once do not undo each other."""

import threading

from atoll.world import real_world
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
