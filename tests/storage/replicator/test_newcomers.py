"""A device that a ring change adds is filled quickly, also while clients write."""

from unittest.mock import patch

import pytest
import trio

from storage.placement.voters import Placement, Way
from storage.replica import reads
from storage.replicator import object_repair
from storage.replicator.filling import Filling
from tests.distinct import distinct_bytes
from tests.storage.memory_store import build_ring, memory_store
from tests.storage.replicator.test_replaced_during_proof import ring_without_device_2
from tests.storage.replicator.test_replicator import LARGE, SETTLE_S, put, read_at, replicator_of


@pytest.fixture
async def env():
    """Device 3 is about to replace device 2."""
    async with memory_store(devices=4, replicas=4) as env:
        old, new, known = build_ring(3, 3), ring_without_device_2(), env.placement.known
        coming = Placement(new, new, {0: new}, known)
        env.placement.adopt(Placement(old, old, {0: old}, known, coming, Way()))
        await env.store.create_container("AUTH_a", "c", {})
        await put(env, "o", LARGE)
        await trio.sleep(2 * SETTLE_S)
        yield env


async def test_an_overwrite_during_a_copy_does_not_fail_the_pass(autojump_clock, env):
    newer, copy_record = distinct_bytes(200_000), object_repair.copy_record

    async def overwrite_first(copy, *arguments):
        if copy.record.size_bytes == len(LARGE):
            await put(env, "o", newer)
            await trio.sleep(1)
        return await copy_record(copy, *arguments)

    replicator = replicator_of(env, 3)
    with patch.object(object_repair, "copy_record", overwrite_first):
        assert replicator.is_filled_by(await replicator.run_once(), but_for_young=True)
    assert await read_at(env, 3, "o") == newer


async def test_a_copy_that_always_fails_still_fails_the_pass(autojump_clock, env):
    replicator = replicator_of(env, 3)
    with patch.object(object_repair, "copy_record", return_value=False):
        assert not replicator.is_filled_by(await replicator.run_once(), but_for_young=True)


@pytest.mark.parametrize("has_witness", [True, False])
async def test_rows_are_copied_in_bulk_if_a_second_voter_confirms_them(
    autojump_clock, env, has_witness
):
    container, counts, fill_rows = await env.store.container("AUTH_a", "c"), [], Filling.fill_rows

    async def count_rows(self, peer, others, *arguments):
        counts.append(await fill_rows(self, peer, others if has_witness else [], *arguments))
        return counts[-1]

    with patch.object(Filling, "fill_rows", count_rows):
        await replicator_of(env, 3).run_once()
    assert counts == [has_witness]
    assert await env.devices[3].replica.read(reads.ROW, container.id, "o")
