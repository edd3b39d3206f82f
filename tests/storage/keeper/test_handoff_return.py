"""What a device holds for others is given back, and kept while one of them lacks it."""

from __future__ import annotations

import pytest

from storage.duties.copying import copy_record
from storage.duties.duty import free_duty
from storage.replica import reads
from storage.replicator.handoff_return import HandoffReturn
from tests.storage.keeper.test_damage_repair import repair_of
from tests.storage.keeper.test_ledger import SMALL, made, put
from tests.storage.memory_store import MemoryStore, memory_store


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

        back = HandoffReturn(env.placement, replicas, replicas[away], duty)
        assert (await back.run_once()).returned == 0
        if are_both_damaged:
            assert (await repair_of(env, voter).run_once()).mended == 1
        assert (await back.run_once()).returned == 1
        _, (mended,) = await replicas[voter].read(reads.BUNDLE, 0, [name_hash])
        assert mended.payload == SMALL
        assert await replicas[away].read(reads.BUNDLE, 0, [name_hash]) == (1, [])
