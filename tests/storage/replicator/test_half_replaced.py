"""With an even number of replicas, half of the disks can be filled although no majority exists."""

import trio

from storage.model.mutation import WithdrawObject
from tests.storage.memory_store import memory_store
from tests.storage.replicator.test_replicator import LARGE, put, read_at, replicator_of


async def test_two_of_four_disks_are_filled(autojump_clock):
    async with memory_store(devices=4, replicas=4) as env:
        await env.store.create_container("AUTH_a", "c", {})
        await put(env, "o", LARGE)
        await trio.sleep(1)
        record = await env.store.object(await env.store.container("AUTH_a", "c"), "o")
        loss = WithdrawObject(0, env.hasher("AUTH_a", "c", "o"), record.write_id, record.changed)
        for number in (2, 3):
            await env.devices[number].replica.take([loss], 5)
            env.devices[number].replica.is_filled = False
        for number in (2, 3):
            replicator = replicator_of(env, number)
            await replicator.run_once()
            await trio.sleep(60)
            assert replicator.is_filled_by(await replicator.run_once())
            env.devices[number].replica.is_filled = True
            assert await read_at(env, number, "o") == LARGE
