"""Work in threads: its result arrives, and a caller that gives up leaves it to itself."""

import threading
from contextvars import ContextVar

import pytest
import trio
import trio.testing

from atoll.world import real_world

THREADS = real_world().threads
asked: ContextVar[str] = ContextVar("asked", default="")


async def test_the_result_arrives() -> None:
    asked.set("by me")
    assert await THREADS.run_apart(divmod, 7, 2) == (3, 1)
    assert await THREADS.run_apart(threading.get_ident) != threading.get_ident()
    assert await THREADS.run_apart(asked.get) == "by me"
    with pytest.raises(ZeroDivisionError):
        await THREADS.run_apart(divmod, 7, 0)


async def test_a_cancelled_caller_starts_nothing() -> None:
    done: list[int] = []
    with trio.CancelScope() as scope:
        scope.cancel()
        await THREADS.run_apart(done.append, 1)
    assert scope.cancelled_caught
    assert await THREADS.run_apart(done.copy) == []


async def test_work_that_was_left_behind_keeps_its_thread() -> None:
    pool, end, began = THREADS.limited(1), threading.Event(), trio.Event()
    token = trio.lowlevel.current_trio_token()

    def hang() -> None:
        token.run_sync_soon(began.set)
        end.wait()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(pool.run_apart, hang)
        await began.wait()
        nursery.cancel_scope.cancel()  # does not wait for the work
    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(pool.run_apart, int)
            await trio.testing.wait_all_tasks_blocked()
            assert nursery.child_tasks  # there is no room for other work
            end.set()
    finally:
        end.set()
