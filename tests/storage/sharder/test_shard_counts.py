"""Counting, comparing and auditing large containers, and what operators see of a split."""

import pytest
import trio

from storage.auditor import collection_audit
from storage.auditor.collection_audit import audit_collections
from storage.container import shards as device_shards
from storage.device.comparison import range_of
from storage.duties.duty import free_duty
from storage.model import paging
from storage.model.collections import Collections
from storage.model.mutation import PurgeRows, PutRow, WithdrawRow
from storage.model.row import Row
from storage.model.sums import read_sum
from storage.model.version_rows import versions_id
from storage.proxy.listings import counting
from storage.replica import reads
from storage.replica.local import LocalReplica
from storage.replicator import row_repair
from storage.writer.recount import count_sums
from tests.storage.ledger.test_ledger import fsck, ledger_of
from tests.storage.memory_store import memory_store
from tests.storage.replicator.test_row_repair import replicate
from tests.storage.sharder.shard_steps import current, put, run_sharder, split, start

NAMES = "abcdefghijkl"


@pytest.fixture
async def four():
    async with memory_store(devices=4, replicas=3) as memory:
        await memory.store.create_container("a", "c", {})
        await put(memory.store, await current(memory.store), *NAMES)
        yield memory


@pytest.fixture
async def read_names(four, monkeypatch):
    """The reads of all devices, except those of the root's versions."""
    container_id = (await current(four.store)).id
    names, read = [], LocalReplica.read

    async def recorded(replica, what, *arguments):
        if arguments[:1] != (versions_id(container_id),):
            names.append(what.name)
        return await read(replica, what, *arguments)

    monkeypatch.setattr(LocalReplica, "read", recorded)
    return names


async def add_rows(memory, location, number, *names, timestamp):
    owner = memory.hasher("a"), location.name_hash, location.id
    rows = [PutRow(*owner, name, Row(timestamp, False)) for name in names]
    await memory.devices[number].replica.take(rows, 1)


async def test_shards_with_the_same_devices_are_counted_in_one_read(
    four, autojump_clock, read_names
):
    root = await split(four.store, *(name.encode() for name in NAMES[1:]))
    read_names.clear()
    assert (await four.store.counters(root)).objects == len(NAMES)
    assert read_names.count("all_counters") + read_names.count("counters") <= 4 * 3 * 2


async def test_a_batch_does_not_trust_a_lagging_replica(four, autojump_clock):
    root = await split(four.store, *(name.encode() for name in NAMES[1:]))
    for position, location in enumerate(four.store.containers.locations(root)):
        timestamp = four.clock.now()
        for number in set(location.voters) - {location.voters[position % 3]}:
            await add_rows(four, location, number, f"{NAMES[position]}2", timestamp=timestamp)
    assert (await four.store.counters(root)).objects == 2 * len(NAMES)


async def test_busy_shards_of_a_batch_are_counted_concurrently(four, autojump_clock, monkeypatch):
    root = await split(four.store, *(name.encode() for name in NAMES[1:]))
    for name, location in zip(NAMES, four.store.containers.locations(root), strict=True):
        for number in location.voters:
            await add_rows(four, location, number, f"{name}{number}", timestamp=four.clock.now())
    compare = counting.exact_counters

    async def compare_slowly(*arguments, **options):
        await trio.sleep(1)
        return await compare(*arguments, **options)

    monkeypatch.setattr(counting, "exact_counters", compare_slowly)
    with trio.fail_after(1.5):
        assert (await four.store.counters(root)).objects == 4 * len(NAMES)


async def test_writes_in_flight_do_not_cause_a_comparison_of_rows(
    four, autojump_clock, read_names, monkeypatch
):
    monkeypatch.setattr(counting, "ROWS_PER_SAMPLE", 1)
    root, timestamp = await current(four.store), four.clock.now()
    (location,) = four.store.containers.locations(root)
    first, second, third = location.voters
    await add_rows(four, location, second, "x", timestamp=timestamp)
    await add_rows(four, location, third, "x", "y", timestamp=timestamp)

    async def arrive():
        await trio.sleep(2 * counting.SAMPLE_PAUSE_S)
        await add_rows(four, location, third, "z", timestamp=timestamp)
        await add_rows(four, location, first, "x", "y", timestamp=timestamp)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(arrive)
        assert (await four.store.counters(root)).objects == len(NAMES) + 2
    assert not {"ranges", "sparse_ranges"} & {*read_names}


async def test_replicas_that_never_agree_are_compared(four, autojump_clock, monkeypatch):
    monkeypatch.setattr(counting, "ROWS_PER_SAMPLE", 1)
    root, timestamp = await current(four.store), four.clock.now()
    (location,) = four.store.containers.locations(root)
    for missing, number in zip("xyz", location.voters, strict=True):
        await add_rows(four, location, number, *({*"xyz"} - {missing}), timestamp=timestamp)
    assert (await four.store.counters(root)).objects == len(NAMES) + 3


@pytest.mark.parametrize("is_in_flight", [True, False])
async def test_the_replicator_compares_rows_only_if_one_stays_missing(
    four, autojump_clock, read_names, monkeypatch, is_in_flight
):
    monkeypatch.setattr(row_repair, "ROWS_PER_SAMPLE", 1)
    (location,) = four.store.containers.locations(await current(four.store))
    late, *others = location.voters
    timestamp = four.clock.now()
    for number in others:
        await add_rows(four, location, number, "x", timestamp=timestamp)
    await trio.sleep(60)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(replicate, four, late)
        await trio.sleep(2 * counting.SAMPLE_PAUSE_S)
        if is_in_flight:
            await add_rows(four, location, late, "x", timestamp=timestamp)
    assert ("ranges" in read_names) != is_in_flight
    assert await four.devices[late].replica.read(reads.ROW, location.id, "x")


async def test_a_voter_leaves_a_missing_row_to_the_first_split_unless_that_stalls(
    four, autojump_clock, monkeypatch
):
    monkeypatch.setattr(paging, "RANGE_ROWS", 2)
    monkeypatch.setattr(paging, "RANGES_MAX", 1)
    (location,) = four.store.containers.locations(await current(four.store))
    late, *others = location.voters
    timestamp = four.clock.now()
    for number in others:
        await add_rows(four, location, number, "x", timestamp=timestamp)
    await start(four.store, b"g")
    await trio.sleep(60)
    await replicate(four, late)
    assert await four.devices[late].replica.read(reads.ROW, location.id, "x") is None
    await trio.sleep(3600)
    await replicate(four, late)
    assert await four.devices[late].replica.read(reads.ROW, location.id, "x")


async def test_the_audit_pays_for_each_page_and_reads_a_busy_container_once(
    four, autojump_clock, monkeypatch
):
    monkeypatch.setattr(collection_audit, "ROWS_A_SNAPSHOT", 2)
    (location,) = four.store.containers.locations(await current(four.store))
    duty, number, charges = free_duty(four.world.clock), location.voters[0], []

    async def spend_and_write(_, operations):
        charges.append(operations)
        await add_rows(four, location, number, "a", timestamp=four.clock.now())

    monkeypatch.setattr(duty, "spend", spend_and_write)
    index, range_number = four.devices[number].index, range_of(location.name_hash)
    findings = await audit_collections(index, Collections.CONTAINERS, range_number, duty)
    assert (findings.unproven, findings.faults) == (1, [])
    assert len(NAMES) <= findings.rows < 2 * len(NAMES)
    assert len(charges) >= findings.rows // 2


async def test_a_write_that_fails_during_the_audit_is_no_fault(four, autojump_clock, monkeypatch):
    monkeypatch.setattr(collection_audit, "ROWS_A_SNAPSHOT", 2)
    (location,) = four.store.containers.locations(await current(four.store))
    duty, device = free_duty(four.world.clock), four.devices[location.voters[0]]
    timestamp, row = four.clock.now(), (location.name_hash, location.id, "c2")
    writes = [PutRow(four.hasher("a"), *row, Row(timestamp, False))]
    writes.append(WithdrawRow(four.hasher("a"), *row, timestamp))

    async def spend_and_write(*_):
        if writes:
            await device.replica.take([writes.pop(0)], 1)

    monkeypatch.setattr(duty, "spend", spend_and_write)
    range_number = range_of(location.name_hash)
    findings = await audit_collections(device.index, Collections.CONTAINERS, range_number, duty)
    assert (findings.unproven, findings.faults, writes) == (0, [], [])


async def test_a_partly_purged_root_has_all_its_copies(four, autojump_clock):
    await split(four.store, b"g")
    name_hash = four.hasher("a", "c")
    await four.devices[four.placement.container(name_hash)[0]].replica.take(
        [PurgeRows(name_hash)], 1
    )
    counts = await ledger_of(four).read()
    assert counts.short == fsck(four).counts.short == 0
    for device in four.devices.values():
        findings = await audit_collections(
            device.index, Collections.CONTAINERS, range_of(name_hash), free_duty(four.world.clock)
        )
        assert findings.faults == []
        with device.index.snapshot() as snapshot:
            sums = count_sums(snapshot)
            assert sums == {key: read_sum(snapshot, key) for key in sums}


async def test_the_keeper_reports_its_progress_and_its_shards(four, autojump_clock, monkeypatch):
    monkeypatch.setattr(device_shards, "PAGE_ROWS_MAX", len(NAMES) // 2)
    duty, percentages = free_duty(four.store.world.clock), []

    async def spend(*_):
        percentages.append(duty.progress.facts().get("percent"))

    monkeypatch.setattr(duty, "spend", spend)
    sharder = await run_sharder(four, len(NAMES) - 1, duty=duty)
    assert [percent for percent in percentages if percent][:2] == [50, 100]
    assert duty.progress.facts() == {}
    assert sum(sharder.shard_counts.values()) == 2 * 3
