"""A damaged fragment is in no checksum, so only its repair note is sure to lead to it."""

import pytest
import trio

from storage.model.mutation import MarkFragmentDamaged
from storage.replica import reads
from tests.storage.reconstructor.reconstruction import AGE_S, WAIT_S, Keeper
from tests.storage.reconstructor.test_relocation import misplaced_write


@pytest.mark.parametrize("number", [4, 5], ids=["in place", "on a handoff"])
async def test_a_damaged_orphan_goes_although_the_keeper_restarts(autojump_clock, number):
    async with misplaced_write() as write:
        store, write_id = write.store, write.record.write_id
        device = write.leaving if number == 5 else write.own[number]
        replica, fragments = write.replica(device), (reads.FRAGMENTS, store.prefix("o"), write_id)
        await write.withdraw(write.own[:3])
        for voter in write.own[:3]:  # as if they had never received the record
            with store.memory.devices[voter].index.batch() as batch:
                batch.delete("fragment_debts", store.prefix("o") + write_id)
        store.rot(device, write_id, number, 100)
        await replica.take([MarkFragmentDamaged(*write.name, write_id, number)], 5)
        assert [fragment.is_damaged for fragment in await replica.read(*fragments)] == [True]
        await trio.sleep(AGE_S + 1)
        first = await Keeper(store).settle()
        restarted = Keeper(store)
        await restarted.settle()
        await trio.sleep(WAIT_S + 1)
        await restarted.collect()
        assert not await replica.read(*fragments)
        assert first.settled + (await restarted.settle()).settled == 1
        assert not await replica.read(reads.FRAGMENT_DEBTS, b"", 9)
