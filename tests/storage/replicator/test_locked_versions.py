"""Voters that differ about a lock and a deletion keep whichever of them was acknowledged."""

from contextlib import asynccontextmanager, suppress

import pytest

from ring import Ring
from ring.builder import Builder
from storage.model.errors import LockedError, UnavailableError
from storage.model.listing import Query
from storage.model.lock import HOLD
from storage.model.mutation import Authority, PutObject, WithdrawObject
from storage.model.version_rows import VersionQuery
from storage.placement.voters import Placement, Way
from storage.proxy.engine import Versioning
from storage.replica import reads
from tests.storage.memory_store import build_ring, memory_store
from tests.storage.proxy.objects.test_object_lock import amend, put_locked, system
from tests.storage.proxy.objects.version_model import Compared
from tests.storage.replicator.test_reclaim_age import FOURTH, place
from tests.storage.replicator.test_replicator import pass_time, replicator_of

THIRD = 2


@asynccontextmanager
async def bucket(voters):
    async with memory_store(devices=4, replicas=4) as memory:
        place(memory, voters)
        await memory.store.create_container("AUTH_a", "c", {})
        yield Compared(memory, await memory.store.container("AUTH_a", "c"))


async def delete(env, version):
    await env.store.delete_version(env.container, "o", version.version_id, bypass_governance=True)


async def held_by(env, number, version):
    prefix = bytes(2) + env.env.hasher("AUTH_a", "c", "o")
    return await env.env.devices[number].replica.read(reads.VERSION, prefix, version.version_id)


async def repair(env, number):
    pass_time(env.env, 60)
    return await replicator_of(env.env, number).run_once()


async def fill(env, voters):
    """Have the next device copy the version. It gets no writes until it joins."""
    place(env.env, voters, Way())
    assert (await repair(env, voters)).records_pulled == 1


async def fail_to_delete(env, version, missed_by):
    """Leave a tombstone on some voters only, as the crash of its writer does."""
    name_hash, before = env.env.hasher("AUTH_a", "c", "o"), await held_by(env, 0, version)
    await delete(env, version)
    grave = await held_by(env, 0, version)
    undo = WithdrawObject(0, name_hash, grave.write_id, grave.changed)
    put = PutObject(0, name_hash, before, b"locked", authority=Authority.MAJORITY)
    for number in missed_by:
        for mutation in (undo, put):
            await env.env.devices[number].replica.commit([mutation], 5)


async def listed(env):
    """Return the names that both listings have, whichever replica is away."""
    versions = [one.name for one in await env.store.list_versions(env.container, VersionQuery())]
    voters = env.env.placement.container(env.env.hasher("AUTH_a", "c"))
    for number in voters:
        replica = env.env.devices[number].replica
        replica.failed = "away" if len(voters) > 2 else None
        objects = await env.store.list_objects(env.container, Query())
        assert [one.name for one in objects] == versions
        replica.failed = None
    return versions


@pytest.mark.parametrize("voters", [1, 2, 3])
@pytest.mark.parametrize("how", ["bypass", "release", "null bypass", "null delete"])
async def test_a_new_voter_takes_the_removal_of_a_version_that_it_has_locked(
    autojump_clock, voters, how
):
    async with bucket(voters) as env:
        versioned = Versioning.OFF if "null" in how else Versioning.ENABLED
        version = await put_locked(env, "governance" if "bypass" in how else "hold", versioned)
        await fill(env, voters)
        if voters > THIRD:
            env.env.devices[THIRD].replica.failed = "dead"
        if "bypass" not in how:
            await amend(env, {})
        if how == "null delete":
            await env.store.delete_object(env.container, "o")
        else:
            await delete(env, version)

        place(env.env, voters, Way(joined=1))
        assert not (await repair(env, voters)).records_failed
        assert await held_by(env, voters, version) == await held_by(env, 0, version)
        assert await env.store.object(env.container, "o") is None


@pytest.mark.parametrize("versioned", [Versioning.OFF, Versioning.ENABLED])
async def test_a_deletion_wins_if_an_old_voter_has_missed_it_too(autojump_clock, versioned):
    async with bucket(3) as env:
        version = await put_locked(env, "governance", versioned)
        await fill(env, 3)
        env.env.devices[THIRD].replica.failed = "away"
        await delete(env, version)
        env.env.devices[THIRD].replica.failed = None
        place(env.env, 3, Way(joined=1))
        assert not (await repair(env, FOURTH)).records_failed
        assert not await listed(env)


async def hold_after_a_failed_deletion(env, was_locked):
    """The new voter joins without the hold, and the third voter has the tombstone."""
    version = await put_locked(env, "governance", Versioning.ENABLED)
    retention = system(env, "governance") if was_locked else {}
    await amend(env, retention, bypass=True)
    await fill(env, 3)
    await fail_to_delete(env, version, missed_by=(0, 1))
    env.env.devices[THIRD].replica.failed = "away"
    await amend(env, retention | {HOLD: "ON"}, bypass=True)
    env.env.devices[THIRD].replica.failed = None
    place(env.env, 3, Way(joined=1))
    return version


@pytest.mark.parametrize("was_locked", [False, True])
@pytest.mark.parametrize("is_read_first", [False, True])
async def test_a_new_voter_does_not_help_a_failed_deletion_against_a_hold(
    autojump_clock, was_locked, is_read_first
):
    async with bucket(3) as env:
        version = await hold_after_a_failed_deletion(env, was_locked)
        if is_read_first:
            assert await env.read("o", None) == b"locked"
        assert not (await repair(env, FOURTH)).records_failed
        assert (await held_by(env, FOURTH, version)).system.get(HOLD) == "ON"
        assert await env.read("o", version.version_id) == b"locked"
        assert await listed(env) == ["o"]


@pytest.mark.parametrize("voters", [2, 4])
async def test_a_bypass_that_reached_half_of_the_voters_is_finished(autojump_clock, voters):
    async with bucket(voters) as env:
        version = await put_locked(env, "governance", Versioning.ENABLED)
        await fail_to_delete(env, version, missed_by=range(voters // 2, voters))
        for number in range(voters):
            await repair(env, number)
        assert await env.store.object(env.container, "o") is None
        assert not await listed(env)


def replace_first(env, way):
    """The fourth device replaces the first."""
    builder = Builder(4, 3)
    for number in range(4):
        where = {"region": 1, "zone": 1, "node": "127.0.0.1", "port": 6200}
        builder.add_device(**where, device=f"d{number}", weight=float(number > 0))
    builder.rebalance(1, 0.0)
    old, new, known = build_ring(3, 3), Ring.load(builder.dump()), env.env.placement.known
    coming = Placement(new, new, {0: new}, known)
    env.env.placement.adopt(Placement(old, old, {0: old}, known, coming, way))


@pytest.mark.parametrize("is_deleted", [False, True])
async def test_a_node_with_older_rings_keeps_what_the_next_voters_acknowledged(
    autojump_clock, is_deleted
):
    """Either write is on only two of the four voters that this node knows."""
    async with bucket(3) as env:
        version = await put_locked(env, "governance", Versioning.ENABLED)
        replace_first(env, Way(joined=1))
        await repair(env, FOURTH)
        if not is_deleted:
            await fail_to_delete(env, version, missed_by=(1, FOURTH))
        replace_first(env, Way(joined=1, left=1))
        env.env.devices[THIRD].replica.failed = "away"
        if is_deleted:
            await delete(env, version)
        else:
            await amend(env, system(env, "governance") | {HOLD: "ON"})
        env.env.devices[THIRD].replica.failed = None

        replace_first(env, Way(joined=1))
        with suppress(UnavailableError):
            await env.store.object(env.container, "o")
        replace_first(env, Way(joined=1, left=1))
        for number in (1, THIRD, FOURTH):
            await repair(env, number)
        assert await listed(env) == ([] if is_deleted else ["o"])
        assert (await held_by(env, THIRD, version)).is_visible != is_deleted


async def test_the_deletion_of_a_version_under_a_hold_is_sent_to_no_voter(
    autojump_clock, monkeypatch
):
    """A voter that had missed the hold would drop its copy."""
    async with bucket(3) as env:
        version = await put_locked(env, "hold", Versioning.ENABLED)
        monkeypatch.setattr(env.store.records.writes, "send", None)
        with pytest.raises(LockedError):
            await delete(env, version)


@pytest.mark.parametrize("is_filled", [True, False])
async def test_a_new_voter_with_a_failed_deletion_is_incomplete_until_the_hold_has_won(
    autojump_clock, monkeypatch, is_filled
):
    """Otherwise the deletion becomes a majority when a voter with the hold leaves."""

    async def time_out(*_):
        raise UnavailableError("timed out")

    async with bucket(3) as env:
        version = await hold_after_a_failed_deletion(env, was_locked=False)
        new = env.env.devices[FOURTH].replica
        grave = await held_by(env, THIRD, version)
        name_hash = env.env.hasher("AUTH_a", "c", "o")
        await new.commit([PutObject(0, name_hash, grave, b"", authority=Authority.PEER)], 5)
        assert await held_by(env, FOURTH, version) == grave
        new.is_filled = is_filled
        with monkeypatch.context() as patch:
            patch.setattr(env.store.objects, "settle", time_out)
            assert (await repair(env, FOURTH)).records_failed

        await repair(env, 0)
        assert not (await repair(env, FOURTH)).records_failed
        new.is_filled = True
        replace_first(env, Way(joined=1, left=1))
        for number in (1, THIRD, FOURTH):
            await repair(env, number)
        assert await env.read("o", version.version_id) == b"locked"
        assert await listed(env) == ["o"]


@pytest.mark.parametrize("versioned", [Versioning.OFF, Versioning.SUSPENDED])
async def test_no_voter_is_asked_to_replace_a_held_null_version(
    autojump_clock, monkeypatch, versioned
):
    """A voter that has missed the hold would comply, and a ring change could spread its record."""
    async with bucket(3) as env:
        await put_locked(env, "governance", Versioning.OFF)
        await amend(env, {HOLD: "ON"}, bypass=True)

        async def send(*_, **__):
            pytest.fail("the deletion was sent")

        monkeypatch.setattr(env.store.records.writes, "send", send)
        with pytest.raises(LockedError):
            await env.store.delete_object(env.container, "o", lambda _: None, versioned=versioned)
