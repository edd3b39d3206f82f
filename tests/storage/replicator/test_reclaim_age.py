"""A device without a vote does not bring back what was deleted longer ago than the reclaim age."""

from __future__ import annotations

from functools import partial

import pytest

from storage.duties.copying import copy_record
from storage.duties.duty import free_duty
from storage.model.listing import Query
from storage.model.mutation import ForgetObject, ForgetRow, WithdrawRow
from storage.model.object import NULL_VERSION, object_prefix
from storage.model.sums import SUBRANGE_BITS
from storage.model.version_rows import VersionQuery
from storage.placement.voters import Placement, Way
from storage.proxy.agreement.voters import Voters
from storage.proxy.engine import Versioning
from storage.reaper.due import settle_due
from storage.replica import reads
from storage.replicator.handoff_return import HandoffReturn
from storage.replicator.obsolete import ObsoleteRecords
from tests.storage.memory_store import BytesBody, build_ring, memory_store
from tests.storage.replicator.test_collection_return import PLAIN, container_of, forget
from tests.storage.replicator.test_replicator import pass_time, replicator_of

RECLAIM_AGE_S = 3600
FOURTH = 3
NOTHING = {"objects": [], "rows": [], "versions": [], "containers": []}


def place(env, voters, way=None, power=4, *, final=4):
    """Use this many devices; with a way, others are being added, up to the final number."""

    def placement(count, *change):
        ring, objects = build_ring(count, count), build_ring(count, count, power)
        return Placement(ring, ring, {0: objects}, env.placement.known, *change)

    env.placement.adopt(placement(voters, *(() if way is None else (placement(final), way))))


async def create(env):
    for name in ("c", "empty"):
        await env.store.create_container("a", name, {})
    container = await container_of(env)
    await env.store.put_object(container, "plain", PLAIN, BytesBody(b"x"))
    await env.store.put_object(
        container, "versioned", PLAIN, BytesBody(b"x"), versioned=Versioning.ENABLED
    )
    await env.store.accounts.collect()


async def delete(env):
    container = await container_of(env)
    await env.store.delete_object(container, "plain", is_exact=False)  # leaves no promise
    (entry,) = await env.store.list_versions(container, VersionQuery())
    await env.store.delete_version(container, entry.name, entry.version)
    await env.store.delete_container("a", "empty")
    await env.store.accounts.collect()


async def reclaim(env):
    pass_time(env, 2 * RECLAIM_AGE_S)
    return await settle_due(env.world, env.store, [one.replica for one in env.devices.values()])


async def reclaim_some(env):
    assert (await reclaim(env)).reclaimed


async def remains(env):
    """Return the deleted names that any read still finds."""
    store, container = env.store, await container_of(env)
    return {
        "objects": [one for one in ("plain", "versioned") if await store.object(container, one)],
        "rows": [one.name for one in await store.list_objects(container, Query())],
        "versions": [one.name for one in await store.list_versions(container, VersionQuery())],
        "containers": [one.name for one in await store.list_containers("a", Query(marker="c"))],
    }


async def delete_while_filling(env):
    """The newcomer gets no writes, and its next pass may start only after the reclaim age."""
    place(env, 3)
    await create(env)
    place(env, 3, Way())
    pass_time(env, 60)
    assert (await replicator_of(env, FOURTH).run_once()).records_pulled == 2
    await delete(env)


@pytest.mark.parametrize("absent", range(FOURTH))
async def test_deletions_outlast_a_long_filling(autojump_clock, absent):
    async with memory_store(devices=4, replicas=4) as env:
        await delete_while_filling(env)
        await reclaim(env)

        place(env, 3, Way(joined=1))
        env.devices[absent].replica.failed = "away"  # so each majority includes the newcomer
        assert await remains(env) == NOTHING

        env.devices[absent].replica.failed = None
        await replicator_of(env, FOURTH).run_once()
        report = await reclaim(env)
        assert report.reclaimed
        assert not report.postponed


@pytest.mark.parametrize("power", [4, SUBRANGE_BITS], ids=["whole", "split"])
async def test_tombstones_wait_for_the_last_newcomer(autojump_clock, power):
    async with memory_store(devices=4, replicas=4) as env:
        await create(env)
        await delete(env)
        place(env, 2, Way(joined=1), power)
        report = await reclaim(env)
        assert report.postponed
        assert not report.reclaimed


async def test_only_the_first_replica_of_a_tombstone_has_it_forgotten(autojump_clock, monkeypatch):
    sent, write = [], Voters.write

    def record(voters, groups, *arguments, **options):
        sent.extend((number, change) for number, group in groups.items() for change in group)
        return write(voters, groups, *arguments, **options)

    async with memory_store(devices=3, replicas=3) as env:
        await create(env)
        await delete(env)
        monkeypatch.setattr(Voters, "write", record)
        assert not (await reclaim(env)).postponed
        assert {type(change) for _, change in sent} == {ForgetObject, ForgetRow}
        assert len(sent) == len(set(sent))


async def hand_on(env, meanwhile=None):
    """Hand on the fourth device's records; `meanwhile` runs after their first check."""
    pending = [meanwhile] if meanwhile else []

    class Overtaken(ObsoleteRecords):
        async def find(self, *arguments):
            found = await super().find(*arguments)
            if pending:
                await pending.pop()()
            return found

    replicas, duty = env.voters.replicas, free_duty(env.world.clock)
    handoffs = HandoffReturn(env.placement, replicas, replicas[FOURTH], duty, env.store.collector)
    return await handoffs.run_once(Overtaken(env.store, RECLAIM_AGE_S))


async def test_a_cancelled_newcomer_hands_on_nothing_that_was_deleted(autojump_clock):
    """The cancellation releases the overdue tombstones just when the device checks its records."""
    async with memory_store(devices=4, replicas=4) as env:
        await delete_while_filling(env)
        await reclaim(env)
        place(env, 3)
        report = await hand_on(env, partial(reclaim_some, env))
        assert await remains(env) == NOTHING
        assert not report.foreign


async def test_nothing_deleted_is_handed_on_when_a_late_voter_catches_up(autojump_clock):
    """That voter still has the record when the former voter checks it."""

    async def catch_up():
        await replicator_of(env, 0).run_once()
        await reclaim_some(env)

    async with memory_store(devices=4, replicas=4) as env:
        await create(env)
        place(env, 3)
        env.devices[0].replica.failed = "away"
        await delete(env)
        env.devices[0].replica.failed = None
        pass_time(env, 2 * RECLAIM_AGE_S)
        await hand_on(env, catch_up)
        assert await remains(env) == NOTHING
        assert not (await hand_on(env)).foreign


@pytest.mark.parametrize("step", ["copy", "check"])
async def test_nothing_deleted_replaces_a_late_voters_older_record(
    autojump_clock, monkeypatch, step
):
    """The voter catches up, and the tombstone is reclaimed, during this step.

    Correct code does not reach the copy, because it sees the tombstone first.
    """

    async def catch_up():
        await replicator_of(env, 0).run_once()
        await reclaim(env)

    async def copy_late(*arguments, **named):
        await catch_up()
        return await copy_record(*arguments, **named)

    async def read_late(question, *arguments):
        if question is reads.VERSION and arguments[1] == NULL_VERSION:
            monkeypatch.undo()
            await catch_up()
        return await read(question, *arguments)

    async with memory_store(devices=4, replicas=4) as env:
        await create(env)
        env.devices[0].replica.failed = "away"
        await env.store.put_object(await container_of(env), "plain", PLAIN, BytesBody(b"newer"))
        place(env, 3)
        await delete(env)
        env.devices[0].replica.failed = None
        pass_time(env, 2 * RECLAIM_AGE_S)
        read = env.devices[1].replica.read
        if step == "copy":
            monkeypatch.setattr("storage.replicator.handoff_return.copy_record", copy_late)
        else:
            monkeypatch.setattr(env.devices[1].replica, "read", read_late)
        await hand_on(env)
        assert env.devices[1].replica.read is not read_late
        await catch_up()
        assert not (await hand_on(env)).foreign
        assert await remains(env) == NOTHING


@pytest.mark.parametrize("is_last_down", [False, True])
async def test_an_old_record_is_handed_on_to_a_voter_that_missed_it(autojump_clock, is_last_down):
    async with memory_store(devices=4, replicas=4) as env:
        first, last = env.devices[0].replica, env.devices[2].replica
        first.failed = "away"
        await create(env)
        first.failed, last.failed = None, "away" if is_last_down else None
        place(env, 3)
        pass_time(env, 2 * RECLAIM_AGE_S)
        report = await hand_on(env)
        assert (report.records_pushed, report.returned) == (2, 0 if is_last_down else 2)
        prefix = object_prefix(0, env.hasher("a", "c", "plain"))
        assert await first.read(reads.VERSION, prefix, NULL_VERSION)


async def test_an_old_record_is_handed_on_if_it_is_newer_than_the_tombstone(autojump_clock):
    async with memory_store(devices=4, replicas=4) as env:
        await create(env)
        await delete(env)
        async with memory_store(devices=4, replicas=4) as other:  # no voter got this write
            pass_time(other, 60)
            await create(other)
            source, duty = other.devices[0].replica, free_duty(env.world.clock)
            _, (newer,) = await source.read(reads.BUNDLE, 0, [env.hasher("a", "c", "plain")])
            pass_time(env, 2 * RECLAIM_AGE_S)
            assert await copy_record(newer, 0, source, env.devices[FOURTH].replica, duty)
        place(env, 3)
        await hand_on(env)
        assert (await remains(env))["objects"] == ["plain"]


async def test_a_former_voter_hands_on_the_row_of_an_existing_container(autojump_clock):
    async with memory_store(devices=4, replicas=4) as env:
        await create(env)
        place(env, 3)
        account, name_hash = await env.store.accounts.find("a"), env.hasher("a")
        row = await env.devices[FOURTH].replica.read(reads.ROW, account.id, "empty")
        for number in range(FOURTH):
            lost = WithdrawRow(name_hash, name_hash, account.id, "empty", row.timestamp)
            await env.devices[number].replica.take([lost], 5.0)
        assert (await remains(env))["containers"] == []
        await forget(env, FOURTH)
        assert (await remains(env))["containers"] == ["empty"]


async def test_a_former_voter_does_not_list_a_deleted_container_again(autojump_clock):
    async with memory_store(devices=4, replicas=4) as env:
        await create(env)
        place(env, 3)
        await delete(env)
        assert (await reclaim(env)).reclaimed
        forgotten = await forget(env, FOURTH) + await forget(env, FOURTH)
        assert await remains(env) == NOTHING
        assert forgotten == 3  # the account and both containers
