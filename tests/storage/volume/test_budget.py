"""The volumes of a node share one memory budget fairly."""

import pytest
import trio

from atoll.world.simulated import simulated_world
from storage.volume.budget import BUFFERS_SHARE, MemoryBudget, fair_share


@pytest.mark.parametrize(
    ("sizes", "limit"), [([], 90), ([5], 90), ([5, 5, 200], 80), ([10, 50, 60], 40), ([99] * 3, 30)]
)
def test_large_maps_divide_what_small_ones_leave(sizes, limit):
    assert fair_share(90, sizes) == limit


async def test_a_large_buffer_runs_alone_and_is_not_overtaken(autojump_clock):
    async def use(size_bytes):
        async with budget.buffer(size_bytes):
            reserved.append(budget.buffer_bytes)
            await trio.sleep(10)

    budget, reserved = MemoryBudget(simulated_world(0).clock, int(100 / BUFFERS_SHARE)), []
    async with trio.open_nursery() as nursery:
        for size_bytes in (40, 50, 500, 1):
            nursery.start_soon(use, size_bytes)
            await trio.sleep(1)
    assert (reserved, budget.buffer_bytes) == ([40, 90, 500, 1], 0)
