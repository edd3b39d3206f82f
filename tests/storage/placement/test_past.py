"""A device that was set back to an older copy of itself does not vote."""

from __future__ import annotations

import errno
import os
import shutil
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest
import trio

from atoll.world import real_world
from storage.data_folder import StorageFolder
from storage.device.folder import DeviceFolder
from storage.device.lmdb_index import LmdbIndex
from storage.model.index import TABLES, IndexFailedError
from storage.node.local_devices import LocalDevices
from storage.node.node import spare_indexes
from storage.placement.node_file import ALONE, NodeIdentity
from storage.placement.rings import Rings
from storage.placement.rollback import CommitHistory
from storage.replica import reads
from storage.replica.interface import ReplicaFailedError
from storage.simulation.cluster import IDENTITY

MAP_SIZE_BYTES = 16 * 1024 * 1024
ONE_OF_SEVERAL = NodeIdentity("1" * 32, 0, "127.0.0.1:1")
RINGS = cast(
    Rings,
    SimpleNamespace(
        devices={
            0: SimpleNamespace(
                node="127.0.0.1", port=1, replication_node=None, replication_port=None
            )
        }
    ),
)


def write(folder: DeviceFolder, count: int) -> None:
    """Make so many commits."""
    index = folder.open_index(folder.check(IDENTITY.cluster_id, 0), writable=True)
    for number in range(count):
        with index.batch() as batch:
            batch.put(TABLES[0], b"key", b"%d" % number)
    index.close()


async def devices_of(data: StorageFolder, node: NodeIdentity) -> LocalDevices:
    """Open the device as a process does."""
    world = real_world()
    past = CommitHistory(world.disk, data.past)
    devices = LocalDevices(world, data, IDENTITY, node, {}, LmdbIndex, past)
    await devices.open_all(RINGS, 0)
    devices.look_back()
    past.save(devices.by_number)
    return devices


@pytest.fixture
async def data(tmp_path: Path) -> StorageFolder:
    """Return a node whose device was further when its node last looked."""
    world, data = real_world(), StorageFolder(tmp_path)
    folder = DeviceFolder(world.disk, data.device(0))
    folder.format(world, IDENTITY.cluster_id, 0, MAP_SIZE_BYTES)
    write(folder, 1)
    older = tmp_path / "older"
    shutil.copytree(folder.root, older)
    write(folder, 5)
    devices = await devices_of(data, ONE_OF_SEVERAL)
    assert list(devices.by_number) == [0]
    devices.close()
    shutil.rmtree(folder.root)
    older.rename(folder.root)
    return data


async def test_it_is_failed_where_others_have_the_rest(data: StorageFolder) -> None:
    devices = await devices_of(data, ONE_OF_SEVERAL)
    assert not devices.by_number
    assert "it was set back" in (DeviceFolder(real_world().disk, data.device(0)).failure() or "")


async def test_it_is_all_that_a_lone_node_has(data: StorageFolder) -> None:
    devices = await devices_of(data, ALONE)
    assert devices.by_number[0].replica.failed is None
    devices.close()


async def test_an_emptied_device_has_no_past(data: StorageFolder) -> None:
    folder = DeviceFolder(real_world().disk, data.device(0))
    shutil.rmtree(folder.root)
    folder.format(real_world(), IDENTITY.cluster_id, 0, MAP_SIZE_BYTES, is_filled=False)
    write(folder, 1)
    devices = await devices_of(data, ONE_OF_SEVERAL)
    assert devices.by_number[0].replica.failed is None
    devices.close()


async def test_others_tell_a_node_that_forgot_it_too(data: StorageFolder) -> None:
    """As when a whole machine is set back."""
    told = CommitHistory(real_world().disk, data.past).of([0])
    assert told
    data.past.unlink()
    devices = await devices_of(data, ONE_OF_SEVERAL)
    assert devices.by_number[0].replica.failed is None
    devices._past.hear(told)
    devices.look_back()
    assert "it was set back" in (devices.by_number[0].replica.failed or "")
    devices.close()


async def test_an_index_that_vanishes_after_compaction_fails_only_its_device(data):
    data.past.unlink()
    devices = await devices_of(data, ONE_OF_SEVERAL)
    device = devices.by_number[0]
    device.index._environment.set_flag(True)
    device.index.folder.rename(data.root / "unmounted")
    with trio.move_on_after(0.01):
        await spare_indexes(local=devices, intakes=SimpleNamespace(inline_size_bytes_max=4096))
    devices.look_back()
    assert "No such file" in device.replica.failed
    assert devices.commit_counts() == {}
    devices.close()
    (data.root / "unmounted").rename(device.index.folder)
    devices = await devices_of(data, ONE_OF_SEVERAL)
    assert list(devices.commit_counts()) == [0]
    devices.close()


async def test_a_device_is_opened_once_descriptors_are_free_again(data, autojump_clock):
    def open_index(*arguments, **options):
        if trio.current_time() < 5:
            raise IndexFailedError(os.strerror(errno.EMFILE))
        return LmdbIndex(*arguments, **options)

    data.past.unlink()
    world = real_world()
    past = CommitHistory(world.disk, data.past)
    replicas = {}
    devices = LocalDevices(world, data, IDENTITY, ONE_OF_SEVERAL, replicas, open_index, past)
    await devices.open_all(RINGS, 0)
    with pytest.raises(ReplicaFailedError, match="Too many open files"):
        await replicas[0].read(reads.OWED, b"", 1)
    with trio.move_on_after(10):
        await devices.run(1, 1)
    assert list(devices.by_number) == [0]
    devices.close()


@pytest.mark.parametrize("method", ["commits", "snapshot"])
async def test_an_index_whose_first_read_fails_is_closed(data, monkeypatch, method):
    def fail(index):
        opened.append(index)
        raise IndexFailedError("Input/output error")

    opened = []
    data.past.unlink()
    monkeypatch.setattr(LmdbIndex, method, fail)
    assert not (await devices_of(data, ONE_OF_SEVERAL)).by_number
    monkeypatch.undo()
    with pytest.raises(IndexFailedError, match="it is closed"):
        opened[0].snapshot()


def test_what_cannot_be_read_is_not_known(tmp_path: Path) -> None:
    path = tmp_path / "past.json"
    for text in ("{", "[]", '{"0": 1}', '{"x": ["a", 1]}'):
        path.write_text(text)
        assert CommitHistory(real_world().disk, path).of(range(9)) == {}
