"""Disks are found at whichever device's folder they are mounted."""

import shutil
from itertools import permutations

import pytest

from atoll.errors import RefusedError
from atoll.world import real_world
from storage.data_folder import StorageFolder
from storage.device.folder import DeviceFolder
from storage.device.mounts import locate_devices

WORLD = real_world()


def mount(folder, numbers, foreign=()):
    shutil.rmtree(folder.devices, ignore_errors=True)
    for point, number in enumerate(numbers):
        (path := folder.devices / f"d{point}").mkdir(parents=True)
        if number is not None:
            cluster = "theirs" if point in foreign else "ours"
            fields = f'"cluster_id": "{cluster}", "device_id": "", "number": {number}'
            (path / "device.json").write_text(f'{{{fields}, "map_size_bytes": 1}}')
    return locate_devices(WORLD, folder, "ours", (0, 1, 5))


def test_any_order_after_any_other(tmp_path):
    folder = StorageFolder(tmp_path)
    for order in permutations((0, 1, 5, None)):
        mount(folder, order)
        for number in (0, 1, 5):
            device = DeviceFolder(WORLD.disk, folder.device(number))
            assert device.check("ours", number)
            assert device.index_link.name == f"d{number}.index"
        assert len({folder.device(number) for number in range(7)}) == 7


def test_copies_and_foreign_disks_are_not_adopted(tmp_path):
    folder = StorageFolder(tmp_path)
    assert mount(folder, (None, 0, 0, 1), foreign={3}) == []
    assert not folder.mounts.exists()
    folder.mounts.write_text('{"devices": {"0": 1}}')
    with pytest.raises(RefusedError, match="delete it"):
        folder.device(0)


def test_the_disk_of_a_removed_device_displaces_none(tmp_path):
    folder = StorageFolder(tmp_path)
    assert mount(folder, (0, 7)) == []
    assert folder.device(1).name == "d1"


def test_a_replaced_disk_is_not_adopted_while_its_successor_is_unreadable(tmp_path):
    folder = StorageFolder(tmp_path)
    mount(folder, (0, 1, 0))
    (folder.device(0) / "device.json").write_text("damaged")
    assert locate_devices(WORLD, folder, "ours", (0, 1)) == []
    assert folder.device(0).name == "d0"
