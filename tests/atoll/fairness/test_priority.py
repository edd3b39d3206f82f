"""Quiet tenants go first in the queues behind admission control."""

import threading

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from atoll.fairness.priority import PriorityLimiter, PriorityLot, start_priority
from atoll.fairness.shares import URGENT_IN_ROW_MAX
from atoll.world.threads import TrioThreads


async def start_in_order(nursery, names, work):
    """Start a task for each letter; capitals have priority."""

    async def request(name):
        if name.isupper():
            start_priority()
        await work(name)

    for name in names:
        nursery.start_soon(request, name)
        await wait_all_tasks_blocked()


async def test_priority_starves_nobody():
    async def wait(name):
        await lot.park()
        order.append(name)
        lot.unpark()

    lot, order, run = PriorityLot(), [], "Q" * URGENT_IN_ROW_MAX
    async with trio.open_nursery() as nursery:
        await start_in_order(nursery, f"ab{run}R", wait)
        lot.unpark()
    assert "".join(order) == f"{run}aRb"


@pytest.mark.parametrize("method", ["run", "run_apart"])
async def test_a_quiet_tenant_gets_the_next_thread(method):
    run, order, done = getattr(TrioThreads().limited(1), method), [], threading.Event()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(run, done.wait, 10)
        await wait_all_tasks_blocked()
        await start_in_order(nursery, "abQcR", lambda name: run(order.append, name))
        done.set()
    assert "".join(order) == "QRabc"


async def test_a_cancelled_waiter_takes_no_token(autojump_clock):
    limiter = PriorityLimiter(1)
    await limiter.acquire_on_behalf_of("holder")
    with trio.move_on_after(1):
        await limiter.acquire_on_behalf_of("cancelled")
    limiter.release_on_behalf_of("holder")
    limiter.acquire_on_behalf_of_nowait("next")
    with pytest.raises(trio.WouldBlock):
        limiter.acquire_on_behalf_of_nowait("excess")
