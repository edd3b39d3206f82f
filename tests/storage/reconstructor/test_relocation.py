"""A ring change moves the fragments that cannot be judged yet, instead of waiting for them."""

from contextlib import asynccontextmanager

import pytest
import trio

from storage.model.mutation import Authority, DropFragments, PutObject, WithdrawObject
from storage.proxy.erasure.repair import Finding
from storage.replica import reads
from tests.storage.proxy.erasure.erasure_env import coded, some_bytes
from tests.storage.reconstructor.reconstruction import Keeper
from tests.storage.reconstructor.test_concurrent_repairs import pause_before
from tests.storage.reconstructor.test_reconstructor import MIB, bring_back, places, pull


class Write:
    """A write whose last fragment is on a device that is to leave."""

    def __init__(self, store, record):
        self.store, self.record, self.own = store, record, store.devices("o")
        (self.leaving,) = places(store, record)[5]
        self.name = store.container.policy, store.prefix("o")[2:]

    def replica(self, number):
        return self.store.memory.devices[number].replica

    async def withdraw(self, voters):
        withdrawal = WithdrawObject(*self.name, self.record.write_id, self.record.changed)
        for number in voters:
            await self.replica(number).take([withdrawal], 5)

    async def checksum(self, number):
        prefix = self.store.prefix("o")
        (fragment,) = await self.replica(number).read(reads.FRAGMENTS, prefix, self.record.write_id)
        return fragment.checksum


@asynccontextmanager
async def misplaced_write(size=5000):
    async with coded(devices=7) as store:
        pull(store, store.devices("o")[5])
        await store.put("o", some_bytes(size))
        bring_back(store)
        yield Write(store, await store.memory.store.object(store.container, "o"))


@pytest.mark.parametrize("holders", [0, 1], ids=["in-flight", "minority"])
@pytest.mark.parametrize("size", [5000, 5 * MIB], ids=["small", "large"])
async def test_a_late_record_finds_its_moved_fragment(autojump_clock, holders, size):
    async with misplaced_write(size) as write:
        store, voters, checksum = write.store, write.own[:3], await write.checksum(write.leaving)
        await write.withdraw(voters[: 3 - holders])  # the first voter would repair it
        report = await Keeper(store).sweep({write.leaving})
        assert not report.misplaced
        assert places(store, write.record) == {n: [one] for n, one in enumerate(write.own)}
        assert await write.checksum(write.own[5]) == checksum  # or it could replace a rebuilt file
        put = PutObject(*write.name, write.record, authority=Authority.PEER)
        for number in voters:
            await write.replica(number).take([put], 5)
        pull(store, write.leaving, *write.own[3:5])
        assert await store.get("o") == some_bytes(size)


@pytest.mark.parametrize("holders", [0, 3], ids=["interrupted", "lost"])
async def test_a_fragment_that_cannot_be_rebuilt_is_moved(autojump_clock, holders):
    async with misplaced_write() as write:
        await write.withdraw(write.own[holders:3])
        for number in write.own:
            await write.replica(number).take([DropFragments(*write.name, write.record.write_id)], 5)
        await Keeper(write.store).sweep({write.leaving})
        assert places(write.store, write.record) == {5: [write.own[5]]}


async def test_a_device_that_stays_moves_only_what_a_voter_may_know(autojump_clock):
    async with misplaced_write() as write:
        await write.withdraw(write.own[:3])
        await Keeper(write.store).sweep(set())
        assert places(write.store, write.record)[5] == [write.leaving]
        pull(write.store, write.own[0])
        assert not (await Keeper(write.store).sweep(set())).misplaced
        assert places(write.store, write.record)[5] == [write.own[5]]


async def test_a_fragment_stays_while_its_own_device_is_away(autojump_clock):
    async with misplaced_write() as write:
        await write.withdraw(write.own[1:3])
        pull(write.store, write.own[5])
        assert (await Keeper(write.store).sweep({write.leaving})).misplaced == 1
        assert places(write.store, write.record)[5] == [write.leaving]


async def test_a_move_that_outlasts_its_rings_removes_nothing(autojump_clock):
    async with misplaced_write() as write:
        await write.withdraw(write.own[:3])
        keeper = Keeper(write.store)
        resume = pause_before(keeper.repairs, "_remove_duplicates")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(keeper.sweep, {write.leaving})
            await trio.sleep(1)
            keeper.epochs.enter(1, 0)
            resume.set()
        assert set(places(write.store, write.record)[5]) == {write.leaving, write.own[5]}


async def test_a_damaged_fragment_is_dropped_only_if_no_voter_knows_its_write(autojump_clock):
    async with misplaced_write() as write:
        write_id, keeper = write.record.write_id, Keeper(write.store)
        write.store.rot(write.leaving, write_id, 5, 100)
        for voters, count in ((write.own[:2], 1), (write.own[2:3], 0)):
            await write.withdraw(voters)
            for _ in range(2):  # the first sweep finds the damage
                await keeper.sweep({write.leaving})
            prefix = write.store.prefix("o")
            held = await write.replica(write.leaving).read(reads.FRAGMENTS, prefix, write_id)
            assert [one.is_damaged for one in held] == [True] * count


async def test_a_damaged_fragment_of_a_lost_object_leaves_only_its_quarantined_file(autojump_clock):
    async with misplaced_write() as write:
        store, write_id = write.store, write.record.write_id
        store.rot(write.leaving, write_id, 5, 100)
        for number in write.own[:2]:
            await write.replica(number).take([DropFragments(*write.name, write_id)], 5)
        for leaving, count in ((None, 1), (set(), 1), ({write.leaving}, 0)):
            report = await Keeper(store).sweep(leaving)
            source = write.replica(write.leaving)
            assert len(await source.read(reads.FRAGMENTS, store.prefix("o"), write_id)) == count
        assert report.short == report.lost > 0
        assert places(store, write.record) == {n: [write.own[n]] for n in (2, 3, 4)}
        payloads = store.memory.devices[write.leaving].payloads
        assert len(payloads.disk.entries(payloads.quarantine)) == 1


@pytest.mark.parametrize("are_voters_away", [False, True])
async def test_a_damaged_fragment_stays_unless_a_majority_shows_its_record(
    autojump_clock, are_voters_away
):
    async with misplaced_write() as write:
        store, write_id, source = write.store, write.record.write_id, write.replica(write.leaving)
        store.rot(write.leaving, write_id, 5, 100)
        for number in write.own[:2]:
            await write.replica(number).take([DropFragments(*write.name, write_id)], 5)
        await Keeper(store).sweep()
        (fragment,) = await source.read(reads.FRAGMENTS, store.prefix("o"), write_id)
        assert fragment.is_damaged
        if are_voters_away:
            pull(store, *write.own[:2])
        else:
            await write.withdraw(write.own[:2])
        assert not await Keeper(store).repairs.relocate(fragment, source, Finding.LOST)
        assert await source.read(reads.FRAGMENTS, store.prefix("o"), write_id) == [fragment]
