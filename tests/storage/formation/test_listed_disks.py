"""A listed node on real folders: its disks are swapped, emptied and damaged between starts."""

import shutil

import pytest
import trio

from atoll.config import load_config
from atoll.errors import OperatorError
from atoll.registry import CONFIG_SECTIONS
from atoll.world import real_world
from benchmarks.load import free_port
from storage.data_folder import StorageFolder
from storage.device.folder import DeviceFolder
from storage.formation.forming import Formation
from storage.formation.notes import formation_notes
from storage.formation.settings import FormationSettings
from storage.placement.rings import read_rings


class Node:
    def __init__(self, root):
        self.root, self.folder, self.world = root, StorageFolder(root / "data"), real_world()
        self.address = f"127.0.0.1:{free_port()}"

    async def start(self, disks="abc"):
        """Return the descriptions of its three devices."""
        flags = {
            "formation.nodes": [self.address],
            "formation.secret": "a shared secret",
            "formation.disks": [str(self.root / name) for name in disks],
        }
        config, disk = load_config(sections=CONFIG_SECTIONS, flags={"test": flags}), self.world.disk
        await Formation(self.world, self.folder.root, config, self.address, print).run()
        rings = read_rings(disk, self.folder.rings)
        self.notes = " ".join(formation_notes(disk, config[FormationSettings], rings))
        return [DeviceFolder(disk, self.folder.device(number)).read() for number in range(3)]


async def test_devices_follow_their_disks_and_only_an_empty_disk_is_formatted(tmp_path):
    node = Node(tmp_path)
    first = await node.start()
    assert all(one.is_filled for one in first)
    assert "loss of any 1 disk, except for one with a data folder" in node.notes
    assert "backup-keys" in node.notes
    assert (tmp_path / "a").stat().st_mode & 0o777 == 0o711

    for old, new in ("ax", "ba", "xb"):
        (tmp_path / old).rename(tmp_path / new)
    assert await node.start("abcd") == first
    assert f"{tmp_path}/d is not used" in node.notes

    (tmp_path / "c").rename(tmp_path / "old")
    assert await node.start("ab") == [*first[:2], None]
    *kept, new = await node.start()
    assert (kept, new.number, new.is_filled) == (first[:2], 2, False)
    with pytest.raises(OperatorError, match="are the same device"):
        await node.start([*"abc", "old"])

    (tmp_path / "a/d1/index/data.mdb").write_bytes(b"records")
    (tmp_path / "a/d1/device.json").unlink()
    assert await node.start("abcd") == [first[0], None, new]
    shutil.rmtree(node.folder.root)
    with pytest.raises(OperatorError, match=r"a/d1: this device has lost its device\.json"):
        await node.start()


async def test_keys_are_not_replaced_while_the_rings_and_disks_are_missing(tmp_path, capsys):
    node = Node(tmp_path)
    await node.start()
    keys = (tmp_path / "data/cluster.json").read_bytes()
    for name in (*"abc", "data/rings"):
        shutil.rmtree(tmp_path / name)
    for _ in range(2):
        with trio.fail_after(60):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(node.start)
                while "restore-keys" not in capsys.readouterr().out:
                    await trio.sleep(0.05)
                nursery.cancel_scope.cancel()
    assert (tmp_path / "data/cluster.json").read_bytes() == keys


async def test_the_disk_with_the_only_copy_is_not_replaced(tmp_path, capsys):
    node = Node(tmp_path)
    first = await node.start("a")
    (tmp_path / "a").rename(tmp_path / "unmounted")
    assert await node.start("a") == [None] * 3
    assert "had the only copy" in capsys.readouterr().out
    shutil.rmtree(tmp_path / "a")
    (tmp_path / "unmounted").rename(tmp_path / "a")
    assert await node.start("a") == first

    (tmp_path / "a").rename(tmp_path / "unmounted")
    assert await node.start("ba") == [None] * 3  # which prepares a folder on the spare disk
    (tmp_path / "unmounted").rename(tmp_path / "a")
    assert await node.start("ba") == first


async def test_a_disk_does_not_get_the_vote_that_its_predecessor_has_earned(tmp_path):
    node = Node(tmp_path)
    old, *_ = await node.start()
    shutil.rmtree(tmp_path / "a")
    new, *_ = await node.start()
    device = DeviceFolder(node.world.disk, node.folder.device(0))
    for filled in (old, new):
        device.set_filled((), filled.device_id)
        assert device.is_filled() == (filled is new)
