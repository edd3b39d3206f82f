"""Writes to a sharded container that only one device has, because their writer died."""

from contextlib import suppress
from unittest.mock import patch

import pytest
import trio

from storage.model.container import VERSIONING
from storage.model.due import ROW_PATIENCE_S
from storage.model.errors import UnavailableError
from storage.model.listing import Query
from storage.model.mutation import PutObject, PutRow, Status
from storage.model.version_rows import object_row
from storage.proxy.registers.writes import Writes
from storage.reaper.due import settle_due
from tests.storage.memory_store import memory_store
from tests.storage.proxy.test_owed_rows import DiedError, notes_of
from tests.storage.sharder.shard_steps import (
    current,
    names_in,
    put,
    resharding,
    run_sharder,
    split,
    start,
)

HOUR_NS = 3600 * 10**9


@pytest.fixture
async def memory(autojump_clock):
    async with memory_store(devices=8, replicas=3) as memory:
        await memory.store.create_container("a", "c", {})
        await put(memory.store, await current(memory.store), "a", "x")
        await split(memory.store, b"m")
        yield memory


async def overwrite_on_one_device(memory):
    """Store a newer record of "a" and its row on one device; return the shard's other devices."""
    store, name_hash = memory.store, memory.hasher("a", "c", "a")
    root = await current(store)
    route = store.records.router.route(root, "a")
    shard = route.locations[0]
    number = next(one for one in memory.placement.object(0, name_hash) if one in shard.voters)
    now = memory.clock.now()
    record = await store.object(root, "a")
    record = record._replace(write_id=now, created=now, changed=now, etag="new")
    row = PutRow(memory.hasher("a"), b"", root.id, "a", object_row(record, now, 0))
    group = [PutObject(0, name_hash, record, b"a"), route.address(row, shard)]
    outcomes = await memory.devices[number].replica.commit(group, 5.0)
    assert {one.status for one in outcomes} == {Status.ACCEPTED}
    return [memory.devices[one] for one in shard.voters if one != number]


async def listed_etag(store):
    (entry,) = await store.list_objects(await current(store), Query(prefix="a"))
    return entry.row.etag


@pytest.mark.parametrize("is_splitting", [False, True])
async def test_a_write_from_the_future_is_taken_back(memory, is_splitting):
    store = memory.store
    root = await start(store, b"c") if is_splitting else await current(store)
    record = await store.object(root, "a")
    memory.world.clock.offset_ns += HOUR_NS
    await overwrite_on_one_device(memory)
    memory.world.clock.offset_ns -= HOUR_NS
    memory.clock.fall_back(memory.world.clock.wall_ns() // 10**6)
    await store.objects.settle(0, memory.hasher("a", "c", "a"))
    assert await store.object(root, "a") == record
    assert await resharding(store).run_once("a", "c") == is_splitting
    assert await listed_etag(store) == record.etag


async def test_failing_repairs_do_not_double_their_notes(memory):
    """The shard has no majority. Each attempt leaves a note, which asks for another attempt."""

    async def run_expirer():
        memory.world.clock.offset_ns += (ROW_PATIENCE_S + 1) * 10**9
        replicas = [device.replica for device in memory.devices.values()]
        return await settle_due(memory.world, memory.store, replicas)

    await run_expirer()
    await start(memory.store, b"c")
    away = await overwrite_on_one_device(memory)
    for device in away:
        device.replica.failed = "down"
    with pytest.raises(UnavailableError):
        await memory.store.objects.settle(0, memory.hasher("a", "c", "a"))
    for _ in range(rounds := 6):
        assert (await run_expirer()).postponed
    assert notes_of(memory) == 1 + rounds  # none is dropped before it succeeds
    for device in away:
        device.replica.failed = None
    for _ in range(2):
        await run_expirer()
    assert notes_of(memory) == 0
    assert await listed_etag(memory.store) == "new"


async def test_an_unfilled_device_keeps_its_note_of_a_missing_row(memory, autojump_clock):
    store, root = memory.store, await current(memory.store)
    with patch.object(Writes, "_follow", side_effect=DiedError):
        for name in "bcdefg":
            with suppress(DiedError):
                await put(store, root, name)
    await trio.sleep(ROW_PATIENCE_S + 1)
    notes, replicas = notes_of(memory), list(memory.voters.replicas.values())
    for replica in replicas:
        replica.is_filled = False
        await settle_due(memory.world, store, [replica])
        replica.is_filled = True
    assert notes_of(memory) == notes > 0
    await settle_due(memory.world, store, replicas)
    assert await names_in(store) == list("abcdefgx")


async def test_the_sharder_tells_a_shard_of_a_switch_of_versioning(memory, autojump_clock):
    store = memory.store
    with patch.object(store.containers, "_publish_versioning"):  # the writer dies before this
        await store.update_container("a", "c", {VERSIONING: "Enabled"})
    root = await current(store)
    (shard,) = store.records.router.route(root, "a").locations
    assert (await store.trace_container("a", shard.name)).versioned_since < root.versioned_since
    await run_sharder(memory)
    assert (await store.trace_container("a", shard.name)).versioned_since == root.versioned_since
    assert await names_in(store) == ["a", "x"]
