"""The devices of a node, as one of its processes has them open."""

from __future__ import annotations

import shutil
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest
import trio
from trio.testing import MockClock, wait_all_tasks_blocked

from atoll.world import real_world
from storage.data_folder import StorageFolder
from storage.device.folder import LOOKS_GOOD_MIN, DeviceFolder
from storage.device.lmdb_index import LmdbIndex
from storage.model.index import IndexFailedError, IndexFullError
from storage.node.local_devices import CLOSE_DELAY_S, LocalDevices
from storage.placement.node_file import ALONE
from storage.placement.rings import Rings
from storage.placement.rollback import CommitHistory
from storage.replica.interface import Replica
from storage.simulation.cluster import IDENTITY

INTERVAL_S, AWAITED_S = 60.0, 0.1
MAP_SIZE_BYTES = 16 * 1024 * 1024


async def test_a_device_is_taken_up_at_once_when_its_index_is_made(
    tmp_path: Path, nursery: trio.Nursery, autojump_clock: MockClock
) -> None:
    world, node = real_world(), StorageFolder(tmp_path)
    folder = DeviceFolder(world.disk, node.device(0))
    folder.format(world, IDENTITY.cluster_id, 0, MAP_SIZE_BYTES, is_filled=False)
    replicas = cast(dict[int, Replica], {})
    local = LocalDevices(
        world, node, IDENTITY, ALONE, replicas, LmdbIndex, CommitHistory(world.disk, node.past)
    )
    local.follow(cast(Rings, SimpleNamespace(devices={0: SimpleNamespace()})))
    nursery.start_soon(local.run, INTERVAL_S, AWAITED_S)
    await wait_all_tasks_blocked()
    folder.open_index(folder.check(IDENTITY.cluster_id, 0), writable=True).close()
    begin_s = trio.current_time()
    await local.changed.wait()
    assert trio.current_time() - begin_s <= 2 * AWAITED_S
    assert list(local.by_number) == [0]
    nursery.cancel_scope.cancel()
    local.close()


async def test_a_device_that_was_away_is_used_again(
    tmp_path: Path, nursery: trio.Nursery, autojump_clock: MockClock
) -> None:
    """As when a disk is mounted again: nobody has to start anything anew."""
    world, node = real_world(), StorageFolder(tmp_path)
    folder = DeviceFolder(world.disk, node.device(0))
    folder.format(world, IDENTITY.cluster_id, 0, MAP_SIZE_BYTES)
    folder.open_index(folder.check(IDENTITY.cluster_id, 0), writable=True).close()
    replicas = cast(dict[int, Replica], {})
    local = LocalDevices(
        world, node, IDENTITY, ALONE, replicas, LmdbIndex, CommitHistory(world.disk, node.past)
    )
    await local.open_all(cast(Rings, SimpleNamespace(devices={0: SimpleNamespace()})), 0)
    nursery.start_soon(local.run, AWAITED_S, AWAITED_S)
    elsewhere = tmp_path / "elsewhere"
    for _ in range(2):
        folder.root.rename(elsewhere)
        await trio.sleep(1)
        assert not replicas[0].is_reachable
        elsewhere.rename(folder.root)
        await trio.sleep(LOOKS_GOOD_MIN * AWAITED_S + 2 * CLOSE_DELAY_S)
        assert local.by_number[0].replica.failed is None
        assert replicas[0] is local.by_number[0].replica
    nursery.cancel_scope.cancel()
    local.close()


async def test_a_device_that_is_remounted_between_two_checks_is_opened_again(
    tmp_path: Path, nursery: trio.Nursery, autojump_clock: MockClock
) -> None:
    """The files that are open belong to the old mount, and would never show another commit."""
    world, node = real_world(), StorageFolder(tmp_path)
    folder = DeviceFolder(world.disk, node.device(0))
    folder.format(world, IDENTITY.cluster_id, 0, MAP_SIZE_BYTES)
    folder.open_index(folder.check(IDENTITY.cluster_id, 0), writable=True).close()
    past = CommitHistory(world.disk, node.past)
    local = LocalDevices(world, node, IDENTITY, ALONE, {}, LmdbIndex, past)
    await local.open_all(cast(Rings, SimpleNamespace(devices={0: SimpleNamespace()})), 0)
    remounted = shutil.copytree(folder.root, tmp_path / "new")
    writer = LmdbIndex(remounted / "index", map_size_bytes=MAP_SIZE_BYTES, writable=True)
    with writer.batch() as batch:
        batch.put("inline", b"key", b"value")
    writer.close()
    folder.root.rename(tmp_path / "old")
    remounted.rename(folder.root)
    nursery.start_soon(local.run, AWAITED_S, AWAITED_S)
    await wait_all_tasks_blocked()
    assert not local.by_number[0].replica.is_reachable
    await trio.sleep(LOOKS_GOOD_MIN * AWAITED_S + 2 * CLOSE_DELAY_S)
    assert local.by_number[0].replica.is_reachable
    with local.by_number[0].index.snapshot() as snapshot:
        assert snapshot.get("inline", b"key") == b"value"
    nursery.cancel_scope.cancel()
    local.close()


async def test_a_device_without_space_for_its_recovery_is_awaited(
    tmp_path: Path, nursery: trio.Nursery, autojump_clock: MockClock
) -> None:
    world, node = real_world(), StorageFolder(tmp_path)
    folder = DeviceFolder(world.disk, node.device(0))
    folder.format(world, IDENTITY.cluster_id, 0, MAP_SIZE_BYTES)
    folder.open_index(folder.check(IDENTITY.cluster_id, 0), writable=True).close()

    def open_index(path, **options):
        if trio.current_time() < 1:
            raise IndexFullError("No space left on device")
        return LmdbIndex(path, **options)

    past = CommitHistory(world.disk, node.past)
    local = LocalDevices(world, node, IDENTITY, ALONE, {}, open_index, past)
    with pytest.raises(IndexFailedError, match="no space to replay"):
        await local.open_all(cast(Rings, SimpleNamespace(devices={0: SimpleNamespace()})), 0)
    nursery.start_soon(local.run, INTERVAL_S, AWAITED_S)
    with trio.fail_after(2):
        await local.changed.wait()
    assert list(local.by_number) == [0]
    nursery.cancel_scope.cancel()
    local.close()


@pytest.mark.parametrize(
    "later_rings", [[[0]], [[]], [[], [0]]], ids=["stays", "leaves", "reenters"]
)
async def test_a_missing_disk_that_returns_is_opened_only_if_the_rings_still_have_it(
    tmp_path, nursery, autojump_clock, later_rings
):
    world, node = real_world(), StorageFolder(tmp_path)
    past, replicas = CommitHistory(world.disk, node.past), {}
    local = LocalDevices(world, node, IDENTITY, ALONE, replicas, LmdbIndex, past)
    local.follow(SimpleNamespace(devices={0: SimpleNamespace()}))
    nursery.start_soon(local.run, AWAITED_S, AWAITED_S)
    await trio.sleep(1)
    for numbers in later_rings:
        local.follow(SimpleNamespace(devices={number: SimpleNamespace() for number in numbers}))
        if not numbers:
            replicas.clear()  # as `Peers.follow` does in a node
        await trio.sleep(1)
    folder = DeviceFolder(world.disk, node.device(0))
    folder.format(world, IDENTITY.cluster_id, 0, MAP_SIZE_BYTES)
    folder.open_index(folder.check(IDENTITY.cluster_id, 0), writable=True).close()
    await trio.sleep(1)
    opened = list(local.by_number)
    nursery.cancel_scope.cancel()
    local.close()
    assert opened == later_rings[-1]
