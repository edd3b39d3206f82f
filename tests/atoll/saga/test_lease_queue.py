"""The queue that runs all leased background work."""

import trio
from trio.testing import wait_all_tasks_blocked

from atoll.saga import LeaseQueue


class Table:
    """Keys with a number of remaining steps. A step waits until `may_step` is set."""

    def __init__(self, concurrency=10, **steps):
        self.steps, self.active, self.failing, self.may_step = steps, [], set(), trio.Event()
        self.queue = LeaseQueue(
            "test", poll=self.poll, take=self.take, advance=self.advance, concurrency=concurrency
        )

    async def poll(self):
        return [key for key, count in self.steps.items() if count]

    async def take(self, key):
        job = key if self.steps[key] else None
        await trio.sleep(0 if job else 1)  # a commit may arrive after the table was read
        return job

    async def advance(self, key):
        if key in self.failing:
            raise OSError("the database is away")
        self.active.append(key)
        await self.may_step.wait()
        self.active.remove(key)
        self.steps[key] -= 1
        return key if self.steps[key] else None


async def test_each_key_has_one_task_and_tasks_are_limited(nursery):
    table = Table(concurrency=2, a=2, b=2, c=2)
    for _ in range(2):
        await table.queue.resume(nursery)
        table.queue.start("a", nursery)
        await wait_all_tasks_blocked()
    assert len(table.active) == len(set(table.active)) == 2
    table.may_step.set()
    await wait_all_tasks_blocked()
    assert table.steps == {"a": 0, "b": 0, "c": 0}


async def test_work_added_while_the_table_is_read_is_not_missed(autojump_clock):
    table = Table(a=0)
    table.may_step.set()
    async with trio.open_nursery() as nursery:
        table.queue.start("a", nursery)
        await trio.sleep(0.5)
        table.steps["a"] = 1
        table.queue.start("a", nursery)
    assert table.steps == {"a": 0}


async def test_failed_work_is_resumed_and_does_not_stop_other_work():
    table = Table(a=1, b=1)
    table.may_step.set()
    for failing, expected in (({"a"}, {"a": 1, "b": 0}), (set(), {"a": 0, "b": 0})):
        table.failing = failing
        async with trio.open_nursery() as nursery:
            await table.queue.resume(nursery)
        assert table.steps == expected
        assert not table.queue.running


async def test_work_in_the_callers_task_is_not_resumed_meanwhile(nursery):
    table = Table(a=1)
    nursery.start_soon(table.queue.run, "a")
    await wait_all_tasks_blocked()
    assert await table.queue.waiting() == []
