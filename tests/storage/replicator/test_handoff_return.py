"""What a device holds for others is given back, and kept while one of them lacks it."""

from __future__ import annotations

import pytest
import trio

from storage.device.comparison import range_of, ranges_mask
from storage.duties.copying import copy_record
from storage.duties.duty import free_duty
from storage.model.mutation import WithdrawObject
from storage.model.object import object_prefix
from storage.model.sums import RANGES, SUBRANGES, range_numbers, subrange_of
from storage.proxy.payloads.copying import set_aside
from storage.replica import reads
from storage.replicator.handoff_return import HandoffReturn
from storage.replicator.obsolete import ObsoleteRecords
from storage.rpc.bundles import read_bundle
from tests.storage.ledger.test_ledger import SMALL, made, put
from tests.storage.memory_store import MemoryStore, memory_store
from tests.storage.replicator.test_damage_repair import repair_of
from tests.storage.replicator.test_replicator import pass_time


def rot(env: MemoryStore, number: int, write_id: bytes) -> None:
    """Flip a bit of a payload that lies in a device's index; nobody has read it since."""
    index = env.devices[number].index
    with index.snapshot() as snapshot:
        stored = bytearray(snapshot.get("inline", write_id) or b"")
    stored[-1] ^= 1
    index.tables["inline"].put(write_id, bytes(stored))


@pytest.mark.parametrize("are_both_damaged", [False, True])
async def test_a_voter_whose_payload_rotted_gets_it_anew(
    autojump_clock: object, are_both_damaged: bool
) -> None:
    async with memory_store(devices=4, replicas=3) as env:
        await put(env, await made(env), "o", SMALL)
        name_hash = env.hasher("AUTH_a", "c", "o")
        voter, other, _ = env.placement.object(0, name_hash)
        (away,) = env.devices.keys() - set(env.placement.object(0, name_hash))
        replicas = {number: device.replica for number, device in env.devices.items()}
        duty = free_duty(env.world.clock)
        _, (copy,) = await replicas[other].read(reads.BUNDLE, 0, [name_hash])
        assert await copy_record(copy, 0, replicas[other], replicas[away], duty)
        for number in (voter, away) if are_both_damaged else (voter,):
            rot(env, number, copy.record.payload_id)

        back = HandoffReturn(env.placement, replicas, replicas[away], duty, env.store.collector)
        assert (await back.run_once()).returned == 0
        if are_both_damaged:
            assert (await repair_of(env, voter).run_once()).repaired == 1
        assert (await back.run_once()).returned == 1
        _, (repaired,) = await replicas[voter].read(reads.BUNDLE, 0, [name_hash])
        assert repaired.payload == SMALL
        assert await replicas[away].read(reads.BUNDLE, 0, [name_hash]) == (1, [])


async def hand_off(env):
    """Give device 0 copies of objects that it does not vote on; return their voters by hash."""
    container, duty, foreign = await made(env), free_duty(env.world.clock), {}
    for name in map(str, range(100)):
        name_hash = env.hasher("AUTH_a", "c", name)
        if 0 not in (voters := env.placement.object(0, name_hash)):
            foreign[name_hash] = frozenset(voters)
            await put(env, container, name, SMALL)
            source = env.devices[max(voters)].replica
            _, (copy,) = await source.read(reads.BUNDLE, 0, [name_hash])
            assert await copy_record(copy, 0, source, env.devices[0].replica, duty)
    return foreign


async def return_handoffs(env):
    replicas = {number: device.replica for number, device in env.devices.items()}
    duty = free_duty(env.world.clock)
    return await HandoffReturn(
        env.placement, replicas, replicas[0], duty, env.store.collector
    ).run_once()


async def holders(env, name_hash):
    return {
        number
        for number, device in env.devices.items()
        if (await device.replica.read(reads.BUNDLE, 0, [name_hash]))[1]
    }


async def test_ranges_with_the_same_voters_are_returned_together(monkeypatch):
    async def count_read(voter, *arguments):
        asked.append(voter.number)
        return await read_bundle(voter, *arguments)

    asked = []
    monkeypatch.setattr("storage.replicator.handoff_return.read_bundle", count_read)
    async with memory_store(devices=5, replicas=3) as env:
        foreign = await hand_off(env)
        assert (await return_handoffs(env)).returned == len(foreign)
        assert 3 < len(asked) == 3 * len(set(foreign.values())) < len(foreign)
        assert {name_hash: await holders(env, name_hash) for name_hash in foreign} == foreign


async def test_short_groups_pages_and_bundles_skip_no_name(monkeypatch):
    monkeypatch.setattr("storage.replicator.shares.SPAN_RANGES_MAX", 5)
    monkeypatch.setattr("storage.device.comparison.NAMES_MAX", 3)
    monkeypatch.setattr("storage.replicator.handoff_return.NAMES_MAX", 3)
    monkeypatch.setattr(
        "storage.replicator.handoff_return.read_bundle",
        lambda voter, policy, names: read_bundle(voter, policy, names[:2]),
    )
    async with memory_store(devices=4, replicas=3) as env:
        foreign = await hand_off(env)
        report = await return_handoffs(env)
        assert (report.returned, report.records_pushed) == (len(foreign), 0)


async def test_a_damaged_payload_after_the_end_of_a_bundle_is_noticed(monkeypatch):
    monkeypatch.setattr(
        "storage.replicator.handoff_return.read_bundle",
        lambda voter, policy, names: read_bundle(voter, policy, names[:2]),
    )
    async with memory_store(devices=4, replicas=3) as env:
        foreign = await hand_off(env)
        _, (last,) = await env.devices[0].replica.read(reads.BUNDLE, 0, [max(foreign)])
        rot(env, 2, last.record.payload_id)
        assert (await return_handoffs(env)).returned == len(foreign) - 1
        assert 0 in await holders(env, last.name_hash)


@pytest.mark.parametrize("away", [None, 1, 2, 3])
async def test_a_damaged_handoff_does_not_replace_an_acknowledged_object(away):
    async with memory_store(devices=4, replicas=3) as env:
        name_hash, handoff = min(await hand_off(env)), env.devices[0].replica
        _, (copy,) = await handoff.read(reads.BUNDLE, 0, [name_hash])
        async with memory_store(devices=4, replicas=3) as other:  # no voter got this overwrite
            pass_time(other, 1)
            await put(other, await made(other), copy.record.name, b"unacknowledged")
            source = other.devices[1].replica
            _, (newer,) = await source.read(reads.BUNDLE, 0, [name_hash])
            assert await copy_record(newer, 0, source, handoff, free_duty(env.world.clock))
        rot(env, 0, newer.record.payload_id)
        for down in (None, away):
            for number in (1, 2, 3):
                env.devices[number].replica.failed = "away" if number == down else None
            await return_handoffs(env)
        intact = 0
        for number in (1, 2, 3):
            env.devices[number].replica.failed = None
            _, (held,) = await env.devices[number].replica.read(reads.BUNDLE, 0, [name_hash])
            intact += held.payload == SMALL
        assert intact >= 2


@pytest.mark.parametrize("is_newcomer", [True, False])
async def test_an_obsolete_record_is_dropped_even_if_it_is_damaged(monkeypatch, is_newcomer):
    """It does not count in digests. Kept, it would be reported as lost for ever."""
    async with memory_store(devices=4, replicas=3) as env:
        replicas = {number: device.replica for number, device in env.devices.items()}
        hashes = sorted(await hand_off(env))
        _, copies = await replicas[0].read(reads.BUNDLE, 0, hashes[:3])
        for copy in copies:
            rot(env, 0, copy.record.payload_id)
            await set_aside(replicas[0], object_prefix(0, copy.name_hash), copy.record.write_id)
        for copy in copies[1:]:  # deleted long ago
            deleted = WithdrawObject(0, copy.name_hash, copy.record.write_id, copy.record.changed)
            for number in (1, 2, 3):
                await replicas[number].take([deleted], 5.0)
        pass_time(env, 200)
        monkeypatch.setattr("storage.replicator.handoff_return.DAMAGES_A_ROUND", 2)
        back = HandoffReturn(
            env.placement, replicas, replicas[0], free_duty(env.world.clock), env.store.collector
        )
        obsolete = ObsoleteRecords(env.store, 100)
        if is_newcomer:
            newcomers = [() if 0 in some else (0,) for some in env.placement.voters_of_objects(0)]
            monkeypatch.setattr(env.placement, "newcomers_of_objects", lambda _: newcomers)
            assert await back.drop_obsolete(obsolete)
        else:
            replicas[1].failed = "away"  # it might still hold them
            await back.run_once(obsolete)
            replicas[1].failed = None
            assert [await holders(env, one) for one in hashes[1:3]] == [{0}, {0}]
            await back.run_once(obsolete)
        assert [one for one in hashes if not await holders(env, one)] == hashes[1:3]
        assert await holders(env, hashes[0]) == {0, 1, 2, 3}  # damaged, but not obsolete
        if is_newcomer:
            assert await holders(env, hashes[3]) == {0, 1, 2, 3}


@pytest.mark.parametrize(("partitions", "locate"), [(RANGES, range_of), (SUBRANGES, subrange_of)])
async def test_damaged_ranges_are_found_on_whole_and_split_rings(monkeypatch, partitions, locate):
    monkeypatch.setattr("storage.replicator.handoff_return.DAMAGES_A_ROUND", 1)
    async with memory_store(devices=4, replicas=3) as env:
        local, hashes = env.devices[0].replica, sorted(await hand_off(env))
        _, copies = await local.read(reads.BUNDLE, 0, hashes[:2])
        for copy in copies:
            rot(env, 0, copy.record.payload_id)
            await set_aside(local, object_prefix(0, copy.name_hash), copy.record.write_id)
        back = HandoffReturn(
            env.placement, {0: local}, local, free_duty(env.world.clock), env.store.collector
        )

        async def find(numbers, policy=0):
            return await back._find_damaged_ranges(policy, ranges_mask(iter(numbers)))

        first, second = map(locate, hashes[:2])
        assert await find(range_numbers(partitions)) == {first, second}
        assert await find([first ^ 1, second]) == {second}  # if split, a sibling subrange
        assert await find(range_numbers(partitions), policy=1) == set()
        assert await find([]) == set()


async def test_groups_of_ranges_wait_for_their_voters_concurrently(autojump_clock, monkeypatch):
    async def read_slowly(*arguments):
        await trio.sleep(10)
        return await read_bundle(*arguments)

    async with memory_store(devices=5, replicas=3) as env:
        foreign = await hand_off(env)
        monkeypatch.setattr("storage.replicator.handoff_return.read_bundle", read_slowly)
        with trio.fail_after(3 * 10 + 5):  # each group asks its three voters in turn
            assert (await return_handoffs(env)).returned == len(foreign)
        assert len(set(foreign.values())) > 1
        assert {name_hash: await holders(env, name_hash) for name_hash in foreign} == foreign
