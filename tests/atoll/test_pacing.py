"""Bulk operations leave the event loop responsive, however slow the machine is."""

import pytest
import trio

from atoll.pacing import ITEMS_MAX, Pacer


@pytest.mark.parametrize(("item_s", "most"), [(0.0, ITEMS_MAX), (0.01, 64)])
async def test_concurrency_follows_the_speed_of_the_machine(autojump_clock, item_s, most):
    pacer, running, peaks = Pacer(), set(), []

    async def item(number):
        async with pacer:
            running.add(number)
            peaks.append(len(running))
            for _ in range(4):
                autojump_clock.jump(item_s)
                await trio.lowlevel.checkpoint()
            running.remove(number)

    async with trio.open_nursery() as nursery:
        for number in range(1500):
            nursery.start_soon(item, number)
    assert len(peaks) == 1500
    assert most / 4 <= max(peaks[300:]) <= most


async def test_cancelled_items_leave_their_places(autojump_clock):
    pacer = Pacer()

    async def item():
        async with pacer:
            await trio.sleep_forever()

    with trio.move_on_after(1):
        async with trio.open_nursery() as nursery:
            for _ in range(2 * ITEMS_MAX):
                nursery.start_soon(item)
    with trio.fail_after(1):
        async with pacer:
            pass
