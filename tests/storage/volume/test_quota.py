"""A pool's quota holds against overlapping requests, and crashes leak none of it."""

import re
from contextlib import suppress
from functools import partial

import pytest
import trio

from storage.simulation.seeded import run_seeded
from storage.volume.catalog.documents import decode
from storage.volume.catalog.register import Phase, Register
from storage.volume.errors import ERRORS, NoRoomError
from storage.volume.maintenance import STALE_S, TIDY_S
from tests.storage.volume.volume_rig import SIZE_BYTES, A, B, C, nodes


def total_bytes(fleet):
    stored = [item for item in fleet.registers.items() if item[0].startswith("volumes/")]
    registers = [decode(Register, *item) for item in stored]
    return sum(register.size_bytes for register in registers if register.phase == Phase.READY)


def after_next_count(node, action):
    """Run an action between a node's reading of the pool and its decision about the quota."""

    async def of_pool(pool):
        del catalog.of_pool
        registers = await catalog.of_pool(pool)
        await action()
        return registers

    catalog = node.volumes.catalog
    catalog.of_pool = of_pool


async def abandon(node, request):
    """Stop a request after it has stored its claim, as a crash does."""
    after_next_count(node, trio.sleep_forever)
    with trio.move_on_after(1):
        await request


@pytest.mark.parametrize("loss", ["refused resize", "smaller resize", "maintenance"])
@pytest.mark.parametrize("rival", ["create", "clone", "resize"])
async def test_a_resize_that_lost_its_claim_cannot_use_another(autojump_clock, loss, rival):
    async def overlap():
        if loss == "maintenance":
            await first.process.upkeep.tidy()
        else:
            with suppress(NoRoomError):
                await second.volumes.resize(A, (9 if loss == "refused resize" else 2) * SIZE_BYTES)
        await {
            "create": partial(second.volumes.create, C, SIZE_BYTES),
            "clone": partial(second.volumes.clone, B, None, C),
            "resize": partial(second.volumes.resize, B, 2 * SIZE_BYTES),
        }[rival]()
        await abandon(second, second.volumes.resize(A, 3 * SIZE_BYTES))

    async with nodes(2) as (first, second):
        await first.volumes.create(B, SIZE_BYTES)
        await first.volumes.set_quota("default", 4 * SIZE_BYTES)
        after_next_count(first, overlap)
        with pytest.raises(NoRoomError):
            await first.volumes.resize(A, 3 * SIZE_BYTES)
        assert total_bytes(first.fleet) <= 4 * SIZE_BYTES


async def test_a_resize_that_a_revert_overtakes_is_checked(autojump_clock):
    async def named(key):
        register = await second.register(key)
        await second.volumes.revert(A, "small", A)
        await second.volumes.create(B, SIZE_BYTES)
        await abandon(second, second.volumes.resize(A, 2 * SIZE_BYTES))
        return register

    async with nodes(2) as (first, second):
        await first.volumes.set_quota("default", 2 * SIZE_BYTES)
        await first.volumes.snapshot(A, "small")
        await first.volumes.resize(A, 2 * SIZE_BYTES)
        first.volumes.catalog.named = named
        with pytest.raises(NoRoomError):
            await first.volumes.resize(A, 2 * SIZE_BYTES)


async def test_overlapping_repetitions_of_a_resize_all_succeed(autojump_clock):
    async with nodes(5) as cluster, trio.open_nursery() as nursery:
        await cluster[0].volumes.set_quota("default", 2 * SIZE_BYTES)
        cluster[0].fleet.delay_s = cluster[0].world.random.random
        for node in cluster:
            nursery.start_soon(node.volumes.resize, A, 2 * SIZE_BYTES)


async def test_a_resize_succeeds_after_an_older_node_rewrote_the_register(autojump_clock):
    async def rewrite():
        stored, name = node.fleet.registers, f"volumes/{A}"
        stored[name], count = re.subn(rb'"claim_id":"\w+",', b"", stored[name])
        assert count == 1

    async with nodes() as (node,):
        await node.volumes.set_quota("default", 2 * SIZE_BYTES)
        after_next_count(node, rewrite)
        assert (await node.volumes.resize(A, 2 * SIZE_BYTES)).size_bytes == 2 * SIZE_BYTES


@pytest.mark.slow
async def test_the_claims_of_a_dead_node_are_released(autojump_clock):
    async with nodes(3) as (first, second, _):
        await first.volumes.set_quota("default", 4 * SIZE_BYTES)
        await abandon(first, first.volumes.create(B, SIZE_BYTES))
        await abandon(first, first.volumes.clone(A, None, C))
        await abandon(first, first.volumes.resize(A, 2 * SIZE_BYTES))
        first.machine.die()
        assert (await second.volumes.room("default")).provisioned_bytes == 4 * SIZE_BYTES
        await trio.sleep(STALE_S + TIDY_S)
        await second.volumes.create("default/rest", 3 * SIZE_BYTES)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_random_requests_and_faults_never_exceed_the_quota(seed):
    async def send_requests(node):
        random = node.world.random
        for _ in range(100):
            process = await node.machine.started()
            volumes, key = process.volumes, (A, B, C)[random.randrange(3)]
            size_bytes = (1 + random.randrange(5)) * SIZE_BYTES
            requests = [
                partial(volumes.create, key, SIZE_BYTES),
                partial(volumes.clone, A, None, key),
                partial(volumes.snapshot, key, "s"),
                partial(volumes.revert, key, "s", key),
                partial(volumes.delete, key, with_snapshots=True),
                *[partial(volumes.resize, key, size_bytes)] * 5,
            ]
            with suppress(*ERRORS), trio.move_on_after(5 * random.random()) as scope:
                await process.do(requests[random.randrange(len(requests))])
            if scope.cancelled_caught:
                await node.restart()
            assert total_bytes(node.fleet) <= 5 * SIZE_BYTES

    async def main():
        async with nodes(4) as cluster, trio.open_nursery() as nursery:
            await cluster[0].volumes.set_quota("default", 5 * SIZE_BYTES)
            fleet, random = cluster[0].fleet, cluster[0].world.random
            fleet.delay_s = lambda: random.random() ** 30
            fleet.is_lost = lambda: random.random() < 0.01
            for node in cluster:
                nursery.start_soon(send_requests, node)

    run_seeded(seed, main)
