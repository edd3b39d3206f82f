"""The audit repairs rows that are wrong on all their replicas, and leaves correct ones alone."""

from functools import partial

import pytest
import trio

from storage.auditor import listing_audit
from storage.auditor.listing_audit import AGE_S_MIN, Checkpoint, ListingAudit, read_checkpoint
from storage.device.ledger import LISTING_AUDIT
from storage.duties.budget import Budget
from storage.duties.duty import Duty, free_duty
from storage.model.container import Stage
from storage.model.listing import Query
from storage.model.mutation import Prove, WithdrawRow
from storage.model.version_rows import VersionQuery, version_row_name, versions_id
from storage.placement.epochs import Epochs
from storage.proxy.engine import Attributes, Versioning
from storage.replica import reads
from tests.storage.memory_store import memory_store
from tests.storage.pauses import paused
from tests.storage.proxy.moving_env import ACCOUNT, CONTAINER, Moving, moving
from tests.storage.replicator.test_replicator import pass_time
from tests.storage.sharder.shard_steps import replacing, run_sharder, split

INTERVAL_S = 1000
PLACE = ACCOUNT, CONTAINER
LONG = "n" * 900


@pytest.fixture
async def env(autojump_clock):
    async with moving() as env:
        yield env


@pytest.fixture
async def alone(autojump_clock):
    async with memory_store() as memory:
        await memory.store.create_container(*PLACE, {})
        yield Moving(memory)


def audit_of(env, number=0, on_wrong_row=id, duty=None, epochs=None):
    device, duty = env.memory.devices[number], duty or free_duty(env.memory.world.clock)
    parts = env.store, epochs or Epochs(), device.index, device.replica
    return ListingAudit(*parts, duty, INTERVAL_S, on_wrong_row)


async def audit(env, after_s=INTERVAL_S):
    """Run a pass on each device; return the names with wrong rows."""
    pass_time(env.memory, after_s)
    wrong = []
    for number in env.memory.devices:
        assert not (await audit_of(env, number, wrong.append).run_once()).skipped
    return {row.address.path.name for row in wrong}


async def lose_row(env, name, created=None):
    shard = env.store.records.router.route(await env.container(), name).locations[0]
    key = (versions_id(shard.id), version_row_name(name, created)) if created else (shard.id, name)
    for number in shard.voters:
        replica = env.memory.devices[number].replica
        row = await replica.read(reads.ROW, *key)
        owner = env.memory.hasher(ACCOUNT), shard.name_hash
        await replica.commit([WithdrawRow(*owner, *key, row.timestamp)], 5)


async def forge_row(env, name, record, kind="current"):
    writes = env.store.records.writes
    target = writes.target(await env.container(), name)
    await writes.list(target, [getattr(target.rows, kind)(record, env.store.clock.now())])


async def listings(env):
    """Return all that clients see of the rows."""
    store, container = env.store, await env.container()
    objects = await store.list_objects(container, Query())
    versions = await store.list_versions(container, VersionQuery())
    return (
        [(entry.name, entry.row.etag, entry.row.modified) for entry in objects],
        [(*entry[:4], entry.row.etag, entry.row.created) for entry in versions],
        (await store.counters(container))[:3],
    )


async def falsify(env):
    """Make rows wrong in every way; return their names, and the correct listings."""
    store, container = env.store, await env.container()
    plain = ("unlisted", "outdated", "deleted", "hidden", "doubled", "marked", "tagged", LONG)
    first = {name: await env.put(name, name.encode()) for name in plain}
    await env.put("outdated", b"newer")
    await store.delete_object(container, "deleted")
    await env.put("hidden", b"newer", Versioning.ENABLED)
    await store.delete_object(container, "marked", versioned=Versioning.ENABLED)
    marker = await store.current_version(container, "marked")
    history = [await env.put("history", bytes([n]), Versioning.ENABLED) for n in range(35)]
    await store.delete_version(container, "history", history[1].version_id)
    tagged = await env.put("tagged", b"newer", Versioning.ENABLED)
    for record in (tagged, first["tagged"]):
        tags = Attributes(record.content_type, {"a": "b"}, {})
        await store.amend_object(container, "tagged", lambda _, tags=tags: tags, record.version_id)
    correct = await listings(env)

    for name in ("unlisted", LONG):
        await lose_row(env, name)
    for record in (first["hidden"], marker, history[0]):
        await lose_row(env, record.name, record.created)
    for name in ("outdated", "deleted", "ghost"):
        await forge_row(env, name, first["outdated"])
    for record in (history[1], first["doubled"]):
        await forge_row(env, record.name, record, "version")
    return {*plain, "history", "ghost"} - {"tagged"}, correct


@pytest.mark.parametrize("page_steps", [1, 256])
async def test_rows_are_repaired_in_both_directions(alone, page_steps, monkeypatch, autojump_clock):
    monkeypatch.setattr(listing_audit, "PAGE_STEPS", page_steps)
    names, correct = await falsify(alone)
    assert not await audit(alone, after_s=AGE_S_MIN - 10)
    assert await audit(alone) == names
    assert await listings(alone) == correct
    assert not await audit(alone)


async def test_a_repair_reaches_the_shards_of_a_running_split(env, autojump_clock):
    names, correct = await falsify(env)
    async with replacing(env.store, PLACE):
        assert await audit(env) == names
    assert await listings(env) == correct
    assert not await audit(env)


@pytest.mark.slow
@pytest.mark.sample(stage=[Stage.NOW])
@pytest.mark.parametrize("stage", [Stage.SOON, Stage.NOW, Stage.DONE])
async def test_rows_are_repaired_during_a_policy_move(env, stage, autojump_clock):
    names, correct = await falsify(env)
    wrong = set()

    async def audit_at(reached):
        if reached is stage:
            for name in ("unlisted", "tagged", "deleted") if stage is Stage.NOW else ():
                await env.store.migration.carry(await env.container(), name)
            wrong.update(await audit(env))

    env.at = audit_at
    await env.move("two")
    assert wrong == names
    assert await listings(env) == correct
    assert not await audit(env)


@pytest.mark.parametrize("change", ["split", "move"])
async def test_an_outdated_container_record_raises_no_alarm(env, change, autojump_clock):
    await env.put("o", b"data")

    async def expect_nothing():
        assert not await audit(env, after_s=0)

    pass_time(env.memory, INTERVAL_S)
    async with paused(expect_nothing, env.store, "recent_container", after=True):
        if change == "move":
            await env.move("two")
        else:
            await split(env.store, b"m", place=PLACE)
            await run_sharder(env.memory)


@pytest.mark.parametrize("write", ["put", "delete"])
@pytest.mark.parametrize("step", ["prepare", "records", "list"])
async def test_a_repair_does_not_undo_a_concurrent_write(env, write, step, autojump_clock):
    record, records = await env.put("o", b"old"), env.store.records
    if write == "put":
        await env.store.delete_object(await env.container(), "o")
    await forge_row(env, "o", record if write == "put" else None)
    pass_time(env.memory, INTERVAL_S)
    owner = {"prepare": records.ballots, "records": records.registers, "list": records.writes}[step]
    async with paused(partial(audit, env, 0), owner, step):
        if write == "put":
            await env.put("o", b"new")
        else:
            await env.store.delete_object(await env.container(), "o")
        written = await listings(env)
    assert await listings(env) == written


async def test_a_write_whose_row_is_on_its_way_is_left_alone(env, autojump_clock):
    await env.put("o", b"old")
    pass_time(env.memory, INTERVAL_S)

    async def expect_nothing():
        assert not await audit(env, after_s=0)

    async with paused(expect_nothing, listing_audit, "check_row"):
        await env.put("o", b"new")
        await lose_row(env, "o")


@pytest.mark.parametrize("versioned", [Versioning.OFF, Versioning.ENABLED])
async def test_a_record_of_an_earlier_bucket_is_never_listed(env, versioned, autojump_clock):
    record = await env.put("o", b"of a failed write", versioned)
    await lose_row(env, "o")
    if not record.is_null:
        await lose_row(env, "o", record.created)
    await env.store.delete_container(*PLACE)
    assert not await audit(env)
    await env.store.create_container(*PLACE, {})
    assert not await audit(env)
    await forge_row(env, "o", record._replace(container_id=(await env.container()).id))
    assert await audit(env) == {"o"}
    assert await listings(env) == ([], [], (0, 0, 0))


async def test_an_outage_postpones_the_check(env, autojump_clock):
    await env.put("o", b"data")
    await lose_row(env, "o")
    pass_time(env.memory, INTERVAL_S)
    async with trio.open_nursery() as nursery:
        async with paused(partial(audit, env, 0), listing_audit, "check_row"):
            for device in env.memory.devices.values():
                device.replica.failed = "down"
            nursery.start_soon(bring_back, env)
    assert await env.names() == ["o"]


async def bring_back(env):
    await trio.sleep(90)
    for device in env.memory.devices.values():
        device.replica.failed = None


async def test_a_damaged_record_keeps_its_row_and_blocks_no_other(alone, autojump_clock):
    await alone.put("damaged", b"data")
    table = alone.memory.devices[0].index.tables["objects"]
    ((key, value),) = table.values.items()
    for number in range(20):
        await alone.put(f"o{number}", b"data")
    await lose_row(alone, "o7")
    table.put(key, value[:-1] + bytes([value[-1] ^ 1]))
    pass_time(alone.memory, INTERVAL_S)
    report = await audit_of(alone).run_once()
    assert report.skipped
    assert {"damaged", "o7"} <= set(await alone.names())


async def test_a_pass_keeps_to_its_budget_and_survives_restarts(alone, monkeypatch, autojump_clock):
    """At one check a second, it takes 80 s, and no process lives that long."""
    monkeypatch.setattr(listing_audit, "PAGE_STEPS", 4)
    clock, index, epochs = alone.memory.world.clock, alone.memory.devices[0].index, Epochs()
    for number in range(40):
        record = await alone.put(f"o{number}", b"data")
    await forge_row(alone, "the last row", record)
    pass_time(alone.memory, INTERVAL_S)
    starts = 0
    while starts < 20 and (not starts or read_checkpoint(index).position):
        starts += 1
        duty = Duty("auditor", clock, Budget(clock, 1, listing_audit.CHECK_OPERATIONS))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(audit_of(alone, duty=duty, epochs=epochs).run_once)
            await trio.sleep(20)
            epochs.enter(starts, 0)
            assert epochs.oldest == starts  # a ring change does not wait for the budget
            nursery.cancel_scope.cancel()
    assert 4 < starts < 9
    assert "the last row" not in await alone.names()
    assert not (await audit_of(alone).run_once()).checked


async def test_a_ring_change_waits_for_a_repair(alone, autojump_clock):
    await forge_row(alone, "ghost", await alone.put("o", b"data"))
    pass_time(alone.memory, INTERVAL_S)
    epochs = Epochs()
    async with paused(audit_of(alone, epochs=epochs).run_once, alone.store, "relist"):
        await trio.sleep(1)
        epochs.enter(1, 0)
        assert epochs.oldest == 0


async def test_the_stored_checkpoint(alone, autojump_clock):
    device, checkpoint = alone.memory.devices[0], Checkpoint(258, b"okey")
    assert checkpoint.encode() == b"LA\1\0\0\0\0\0\0\1\2okey"
    for stored, expected in ((checkpoint.encode(), checkpoint), (b"LA\2newer", Checkpoint())):
        await device.replica.commit([Prove(LISTING_AUDIT, stored)], 5)
        assert read_checkpoint(device.index) == expected


@pytest.mark.parametrize("versioned", [Versioning.OFF, Versioning.ENABLED])
async def test_writes_do_not_list_a_record_of_an_earlier_bucket(env, versioned, autojump_clock):
    leftover = await env.put("o", b"of a failed write", versioned)
    await lose_row(env, "o")
    if not leftover.is_null:
        await lose_row(env, "o", leftover.created)
    await env.store.delete_container(*PLACE)
    await env.store.create_container(*PLACE, {})
    record = await env.put("o", b"new", Versioning.ENABLED)
    assert len((await listings(env))[1]) == 1
    await env.store.delete_version(await env.container(), "o", record.version_id)
    assert await listings(env) == ([], [], (0, 0, 0))
    assert not await audit(env)
    await env.store.delete_container(*PLACE)
