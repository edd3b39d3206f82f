"""Splits and merges in one process, with each rule of the protocol at the moment that needs it."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest
import trio

from atoll.world.simulated import simulated_world
from storage.device.folder import DeviceFolder
from storage.device.memory_index import MemoryIndex
from storage.duties.duty import free_duty
from storage.model.container import VERSIONING
from storage.model.due import ROW_PATIENCE_S
from storage.model.errors import (
    ContainerMissingError,
    ContainerNotEmptyError,
    QuotaExceededError,
    StoreError,
    UnavailableError,
)
from storage.model.listing import Query
from storage.model.mutation import CopyRows, PutContainer, PutRow, Status
from storage.model.object import object_prefix
from storage.model.row import Row
from storage.model.shards import ShardMap, shard_map, shard_name, shard_record, with_map
from storage.model.version_rows import VersionQuery
from storage.placement.epochs import Epochs
from storage.proxy.engine import Versioning
from storage.proxy.listings import containers
from storage.proxy.registers.routing import Router
from storage.proxy.store import Store
from storage.reaper.due import settle_due
from storage.reaper.reaper import reap
from storage.salvage.repairs import match_listings
from storage.sharder.copier import ShardCopier
from storage.sharder.resharding import Resharding
from storage.writer.writer import Writer
from tests.storage.memory_store import memory_store
from tests.storage.sharder.shard_steps import (
    current,
    names_in,
    put,
    resharding,
    run_sharder,
    split,
    start,
    stored_rows,
)

NAMES = [f"n{number:02}" for number in range(24)]


@pytest.fixture(params=[(4, 3), (4, 1), pytest.param((8, 3), marks=pytest.mark.long)], ids=str)
async def memory(request, autojump_clock):
    devices, replicas = request.param
    async with memory_store(devices=devices, replicas=replicas) as memory:
        await memory.store.create_container("a", "c", {})
        yield memory


@pytest.fixture
async def four(autojump_clock):
    async with memory_store(devices=4, replicas=3) as memory:
        await memory.store.create_container("a", "c", {})
        yield memory


async def copy(store, root):
    await ShardCopier(store, root, Epochs(), free_duty(store.world.clock)).run(root)


async def finish(store, root):
    await store.containers.replace_map(root, shard_map(root).finished())


async def test_a_container_is_split_as_it_grows_and_merged_as_it_shrinks(memory, autojump_clock):
    store = memory.store
    for at in range(0, len(NAMES), 4):  # ascending names, as timestamps are
        await put(store, await current(store), *NAMES[at : at + 4])
        await run_sharder(memory, 6)
    root = await current(store)
    assert len(shard_map(root).active) >= 4
    assert await names_in(store) == NAMES
    assert sum(stored_rows(memory)) == len(NAMES) * len(store.containers.locations(root)[0].voters)
    assert (await store.counters(root))[:3] == (24, 24, 72)
    assert (await store.account("a"))[1][:3] == (1, 24, 72)
    assert [entry.name for entry in await store.list_containers("a", Query())] == ["c"]
    await store.delete_objects(root, NAMES[1:])
    await run_sharder(memory, 6)
    assert len(shard_map(await current(store)).active) == 1
    assert await names_in(store) == NAMES[:1]


@pytest.mark.parametrize(("devices", "is_upgraded"), [(4, False), (3, True)])
async def test_no_split_with_an_old_node_or_without_a_further_device(
    autojump_clock, devices, is_upgraded
):
    async with memory_store(devices=devices, replicas=3) as memory:
        await memory.store.create_container("a", "c", {})
        before = await current(memory.store)
        await put(memory.store, before, "a", "b", "c")
        await run_sharder(memory, 1, is_upgraded=is_upgraded)
        assert await current(memory.store) == before


async def test_records_from_before_a_split_still_write_and_read(memory, autojump_clock):
    store = memory.store
    stale = [await current(store)]
    await put(store, stale[0], *NAMES[:8])
    stale += [await start(store, b"n04"), await split(store, b"n02"), await split(store, b"n09")]
    for number, root in enumerate(stale):
        await put(store, root, *NAMES[8 + number :: 4])
        await store.delete_object(root, NAMES[number])
    for _ in range(2):  # before and after the purge
        for root in stale:
            assert await names_in(store, root) == NAMES[4:]
            assert (await store.counters(root)).objects == 20
        await run_sharder(memory)


@pytest.mark.parametrize("is_leased_during_copy", [False, True])
async def test_a_lease_of_another_process_does_not_hide_a_split(
    four, is_leased_during_copy, autojump_clock
):
    settings = four.store.records.context.settings
    other = Store(four.world, four.clock, four.hasher, four.placement, four.voters, settings)
    leased = await current(other)
    if is_leased_during_copy:
        root = await start(four.store, b"m")
        await copy(four.store, root)
        leased = await current(other)
        await finish(four.store, root)
    else:
        await split(four.store, b"m")
    await put(four.store, await current(four.store), "a")
    assert await names_in(other, leased) == ["a"]


async def test_writes_behind_the_copier_reach_the_new_shards(memory, autojump_clock):
    store = memory.store
    before = await current(store)
    await put(store, before, "a", "y")
    root = await start(store, b"m")
    await copy(store, root)
    await put(store, before, "b")
    await put(store, root, "z")
    await store.delete_object(before, "a")
    await store.delete_object(root, "y")
    await finish(store, root)
    assert await names_in(store) == ["b", "z"]


async def test_writes_do_not_wait_for_a_keeper(memory, autojump_clock):
    """The keeper died after each change of the map, before any shard knew of it."""
    store = memory.store
    root = await start(store, b"m")
    await put(store, root, "a", "z")
    await finish(store, root)
    await put(store, root, "b")
    assert await names_in(store) == ["a", "b", "z"]


async def test_the_copier_reads_only_from_devices_that_know_of_it(
    four, monkeypatch, autojump_clock
):
    await split(four.store, b"m")
    root = await start(four.store, b"c")

    async def lose(*_):
        await trio.lowlevel.checkpoint()
        return True

    monkeypatch.setattr(Router, "publish", lose)
    with pytest.raises(UnavailableError, match="0 of 3 replicas"):
        await copy(four.store, root)


async def test_a_split_does_not_finish_before_even_an_empty_target_exists(four, autojump_clock):
    root = await start(four.store, b"m")
    (source,) = four.store.containers.locations(root)
    targets = [four.store.records.router.location(root, n) for _, n in shard_map(root).targets]
    target = next(one for one in targets if set(one.voters) != set(source.voters))
    for number in [
        *(set(target.voters) - set(source.voters)),
        min({*target.voters} & {*source.voters}),
    ]:
        four.devices[number].replica.failed = "down"
    with pytest.raises(UnavailableError):
        await resharding(four.store).run_once("a", "c")


async def test_a_row_that_only_a_minority_has_is_not_copied(four, autojump_clock):
    store, root = four.store, await current(four.store)
    await put(store, root, "real")
    (location,) = store.containers.locations(root)
    row = Row(four.clock.now(), False)
    ask = PutRow(four.hasher("a"), location.name_hash, root.id, "phantom", row)
    await four.devices[location.voters[0]].replica.take([ask], 1)
    await split(store, b"m")
    assert await names_in(store) == ["real"]


@pytest.mark.parametrize("down", range(4))
async def test_a_split_with_a_device_down_loses_nothing(four, down, autojump_clock):
    store, root = four.store, await current(four.store)
    lagging = four.devices[(down + 1) % 4].replica
    await put(store, root, "deleted")
    lagging.failed = "down"
    await put(store, root, "a", "z")
    await store.delete_object(root, "deleted")
    lagging.failed, four.devices[down].replica.failed = None, "down"
    await split(store, b"m")
    four.devices[down].replica.failed, lagging.failed = None, "down"
    assert await names_in(store) == ["a", "z"]


async def test_a_writer_that_dies_between_source_and_target_is_completed(
    four, monkeypatch, autojump_clock
):
    store = four.store
    root = await start(store, b"m")
    await copy(store, root)

    async def die(*_):
        raise ZeroDivisionError

    for name in NAMES[:8]:
        with monkeypatch.context() as patch, pytest.raises(ZeroDivisionError):  # noqa: PT012
            patch.setattr(Router, "write", die)
            await put(store, root, name)
    four.world.clock.offset_ns += (ROW_PATIENCE_S + 1) * 10**9
    await settle_due(four.world, store, [device.replica for device in four.devices.values()])
    await finish(store, root)
    assert await names_in(store) == NAMES[:8]


async def test_a_root_is_not_purged_for_a_map_that_no_majority_has(
    four, monkeypatch, autojump_clock
):
    async def stall(*_):
        await trio.lowlevel.checkpoint()
        return False

    monkeypatch.setattr(Resharding, "run_once", stall)
    store = four.store
    await put(store, await current(store), "a")
    root = await start(store, b"m")
    (location,) = store.containers.locations(root)
    outvoted = with_map(root, shard_map(root).finished(), four.clock.now())
    device = four.devices[location.voters[0]]
    await device.replica.take([PutContainer(four.hasher("a"), location.name_hash, outvoted)], 1)
    device.replica.is_filled = False  # so that readers do not finish that change
    before = device.index.measure()["rows"]
    await run_sharder(replace(four, devices={device.number: device}))
    assert device.index.measure()["rows"] == before


async def test_versions_stay_with_their_name(memory, autojump_clock):
    store = memory.store
    await store.update_container("a", "c", {VERSIONING: "Enabled"})
    root = await current(store)
    await put(store, root, *["a", "a", "ab", "b"] * 3, versioned=Versioning.ENABLED)
    await store.delete_object(root, "b", versioned=Versioning.ENABLED)
    before = await store.list_versions(root, VersionQuery()), await store.version_counters(root)
    await run_sharder(memory, 3)
    root = await current(store)
    assert [shard.start for shard in shard_map(root).active] == [b"", b"ab", b"b"]
    after = await store.list_versions(root, VersionQuery()), await store.version_counters(root)
    assert after == before


async def test_shards_refuse_a_writer_that_missed_a_switch_of_versioning(four, autojump_clock):
    root = await split(four.store, b"m")
    await four.store.update_container("a", "c", {VERSIONING: "Enabled"})
    with pytest.raises(StoreError):
        await put(four.store, root, "a")


async def test_a_quota_counts_all_shards(four, autojump_clock):
    await four.store.update_container("a", "c", {"x-container-meta-quota-count": "2"})
    root = await split(four.store, b"m")
    await put(four.store, root, "a", "z")
    with pytest.raises(QuotaExceededError):
        await put(four.store, root, "b")


@pytest.mark.parametrize("step", [start, split])
async def test_only_an_empty_container_is_deleted_and_its_shards_go_with_it(
    memory, step, autojump_clock
):
    store = memory.store
    await split(store, b"c")
    root = await step(store, b"m")
    await put(store, root, "z")
    with pytest.raises(ContainerNotEmptyError):
        await store.delete_container("a", "c")
    await store.delete_object(root, "z")
    await store.delete_container("a", "c")
    await store.create_container("a", "c", {})
    with pytest.raises(StoreError):
        await put(store, root, "late")
    await run_sharder(memory)
    assert await names_in(store) == await names_in(store, root) == []
    assert sum(stored_rows(memory)) == 0


@pytest.mark.parametrize("is_abandoned", [False, True])
async def test_a_write_and_a_deletion_cannot_both_succeed(
    memory, monkeypatch, is_abandoned, autojump_clock
):
    """The write arrives after the deletion has found its shard empty."""
    store = memory.store
    root = await split(store)
    count, counts = containers.exact_counters, []

    async def count_then_write(*arguments):
        counts.append(await count(*arguments))
        if len(counts) == 1:  # of the objects; those of the versions follow
            return counts[0]
        monkeypatch.undo()
        if is_abandoned:
            raise ZeroDivisionError
        await put(store, root, "z")
        return counts[1]

    monkeypatch.setattr(containers, "exact_counters", count_then_write)
    with pytest.raises(ZeroDivisionError if is_abandoned else ContainerNotEmptyError):
        await store.delete_container("a", "c")
    await put(store, root, "z")
    assert await names_in(store) == ["z"]


async def test_the_reaper_removes_a_sharded_container(four, autojump_clock):
    store = four.store
    await put(store, await split(store, b"m"), "a", "z")
    await store.delete_account("a")
    for _ in range(2):  # the objects, and then their container
        await reap(store, [device.index for device in four.devices.values()])
    with pytest.raises(ContainerMissingError):
        await store.update_container("a", "c", {})


async def test_salvage_finds_the_objects_of_a_shard(autojump_clock):
    async with memory_store() as memory:
        await memory.store.create_container("a", "c", {})
        await put(memory.store, await current(memory.store), "a", "lost", "z")
        await split(memory.store, b"m")
        lost, prefix = [], object_prefix(0, memory.hasher("a", "c", "lost"))
        with memory.devices[0].index.batch() as batch:
            batch.delete("objects", batch.seek("objects", prefix)[0])
            assert len(list(match_listings(batch, memory.hasher, lost.append))) == 1
        assert lost == ["a/c/lost"]


async def test_a_late_keeper_does_not_undo_a_newer_map(four, autojump_clock):
    old = await start(four.store, b"m")
    assert await resharding(four.store).run_once("a", "c")
    newer = await split(four.store, b"c")
    await finish(four.store, old)
    assert shard_map(await current(four.store)) == shard_map(newer)


async def test_a_full_device_takes_the_records_of_shards_but_no_copies(four, autojump_clock):
    root = await start(four.store, b"m")
    name = shard_name(root, shard_map(root).targets[0].number)
    record, hashes = (
        shard_record(four.hasher, root, name),
        (four.hasher("a"), four.hasher("a", name)),
    )
    writer = Writer(MemoryIndex(), four.devices[0].payloads, reclaim_age_s=1, reserve_bytes=1 << 62)
    rows = ((b"a", Row(root.latest, False)),)
    groups = [[PutContainer(*hashes, record)], [CopyRows(*hashes, record.id, root.latest, rows)]]
    assert [group[0].status for group in writer.apply(groups)] == [Status.ACCEPTED, Status.FULL]


async def test_a_device_gets_a_new_format_version_with_its_first_shard_map(four, autojump_clock):
    world = simulated_world(0)
    folder = DeviceFolder(world.disk, Path("/d"), lambda *_, **__: MemoryIndex())
    folder.format(world, "c0" * 16, 0, 1 << 20)
    index = folder.open_index(folder.read(), writable=True)
    writer = Writer(
        index, folder.payloads, reclaim_age_s=1, reserve_bytes=0, allow_shards=folder.allow_shards
    )
    plain = await current(four.store)
    for record, version in ((plain, 2), (with_map(plain, ShardMap(), four.clock.now()), 3)):
        writer.apply([[PutContainer(four.hasher("a"), four.hasher("a", "c"), record)]])
        assert folder.read().format_version == version
