"""Control processes that share a database exclude each other, and elect one leader."""

from contextlib import AsyncExitStack

import pytest
import trio

from atoll.failures import UnavailableError
from atoll.reconciler import Duties
from atoll.saga import locks as module
from atoll.saga.locks import SharedLocks
from atoll.saga.model import SCHEMA
from atoll.sql import DatabaseSettings, open_database
from atoll.sql.rehearsal import rehearsal
from atoll.world import real_world

pytestmark = pytest.mark.slow


@pytest.fixture
async def processes(shared_database_url, tmp_path, monkeypatch):
    monkeypatch.setattr(module, "RETRY_S", 0.005)
    monkeypatch.setattr(module, "RENEWAL_S", 0.2)
    monkeypatch.setattr(module, "LEASE_S", 1.0)
    settings = DatabaseSettings(url=shared_database_url)
    async with AsyncExitStack() as stack:
        databases = [
            await stack.enter_async_context(open_database(SCHEMA, settings, tmp_path, real_world()))
            for _ in "ab"
        ]
        yield [SharedLocks(one, name) for one, name in zip(databases, "ab", strict=True)]


async def test_one_process_holds_a_lock_at_a_time(processes, nursery, monkeypatch):
    async def count(shared):
        with rehearsal():  # a dry run locks too
            async with shared.family("test")["counter"]:
                seen = len(counted)
                await trio.sleep(0.02)
                counted.append(seen)

    monkeypatch.setattr(module, "LEASE_S", 600)
    counted = []
    async with trio.open_nursery() as tasks:
        for shared in processes * 3:
            nursery.start_soon(shared.run)
            tasks.start_soon(count, shared)
    assert counted == list(range(6))


@pytest.mark.long
@pytest.mark.timing
async def test_a_lease_lasts_while_it_is_renewed_and_no_longer(processes, nursery):
    async def hold(task_status):
        with pytest.raises(UnavailableError):
            await holding(task_status)
        events.append("cancelled")

    async def holding(task_status):
        async with first.hold("name"):
            task_status.started()
            await trio.sleep_forever()

    (first, second), events = processes, []
    await nursery.start(hold)
    async with trio.open_nursery() as renewing:
        renewing.start_soon(first.run)
        with trio.move_on_after(1.5):
            async with second.hold("name"):
                events.append("stolen")
        renewing.cancel_scope.cancel()  # as if it lost the database
    with trio.fail_after(30):
        async with second.hold("name"):
            while not events:
                await trio.sleep(0.01)
    assert events == ["cancelled"]


@pytest.mark.long
@pytest.mark.timing
async def test_only_the_leader_runs_exclusive_duties(processes, nursery, monkeypatch):
    async def until(condition):
        with trio.fail_after(30):
            while not condition():
                await trio.sleep(0.01)

    def start(name, shared):
        async def run_once():
            runs.append(name)
            return {}

        duties = Duties(real_world(), shared.is_leader)
        duties.add("alarms", run_once, interval_s=0.01, is_exclusive=True)
        return duties

    monkeypatch.setattr("atoll.reconciler.STANDBY_S", 0.05)
    runs = []
    first, second = map(start, "ab", processes)
    async with trio.open_nursery() as leading:
        leading.start_soon(first.run)
        leading.start_soon(processes[0].run)
        await until(lambda: runs)
        nursery.start_soon(second.run)
        await until(lambda: second.status()["alarms"].get("runs_elsewhere"))
        assert set(runs) == {"a"}
        leading.cancel_scope.cancel()
    await until(lambda: "b" in runs)
