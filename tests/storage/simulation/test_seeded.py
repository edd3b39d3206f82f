"""The virtual clock, and processes that are stopped and go on."""

from __future__ import annotations

import pytest
import trio
from trio.lowlevel import reschedule

from storage.simulation.scheduler import owner
from storage.simulation.seeded import current_scheduler, run_seeded

LONG_S = 1e6


def test_time_jumps_to_the_next_deadline() -> None:
    async def main() -> list[tuple[str, float]]:
        seen: list[tuple[str, float]] = []

        async def wait(name: str, seconds: float) -> None:
            await trio.sleep(seconds)
            seen.append((name, trio.current_time()))

        async with trio.open_nursery() as nursery:
            nursery.start_soon(wait, "late", LONG_S)
            nursery.start_soon(wait, "soon", 1.0)
        return seen

    assert run_seeded(0, main) == [("soon", 1.0), ("late", LONG_S)]


def test_a_stopped_owner_goes_on_later() -> None:
    async def main() -> dict[str, list[float]]:
        scheduler = current_scheduler()
        seen: dict[str, list[float]] = {"a": [], "b": []}

        async def tick(name: str) -> None:
            owner.set(name)
            for _ in range(4):
                await trio.sleep(1.0)
                seen[name].append(trio.current_time())

        async with trio.open_nursery() as nursery:
            nursery.start_soon(tick, "a")
            nursery.start_soon(tick, "b")
            await trio.sleep(1.5)
            scheduler.stop("a")
            await trio.sleep(10.0)
            scheduler.resume("a")
            scheduler.resume("b")  # which was not stopped
        return seen

    assert run_seeded(0, main) == {"a": [1.0, 11.5, 12.5, 13.5], "b": [1.0, 2.0, 3.0, 4.0]}


def test_the_seed_decides_the_order_of_tasks() -> None:
    async def main() -> tuple[int, ...]:
        order: list[int] = []
        event = trio.Event()

        async def wait(number: int) -> None:
            await event.wait()
            order.append(number)

        async with trio.open_nursery() as nursery:
            for number in range(8):
                nursery.start_soon(wait, number)
            await trio.sleep(1)
            event.set()
        return tuple(order)

    orders = [run_seeded(seed, main) for seed in range(5)]
    assert orders == [run_seeded(seed, main) for seed in range(5)]
    assert len(set(orders)) == len(orders)


def test_a_function_that_was_imported_from_trio_earlier_still_works() -> None:
    async def main() -> float:
        task = trio.lowlevel.current_task()
        current_scheduler().call_at(3.0, lambda: reschedule(task))
        await trio.lowlevel.wait_task_rescheduled(lambda _: trio.lowlevel.Abort.FAILED)
        return trio.current_time()

    assert run_seeded(0, main) == 3.0


def test_trio_is_restored_after_a_failure() -> None:
    async def main() -> None:
        with trio.fail_after(LONG_S):
            await trio.Event().wait()

    originals = dict(vars(trio)), dict(vars(trio.lowlevel))
    with pytest.raises(trio.TooSlowError):
        run_seeded(0, main)
    assert (vars(trio), vars(trio.lowlevel)) == originals
    trio.run(trio.sleep, 0)
