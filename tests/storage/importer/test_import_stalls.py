"""A run with `--delete` that stalls, as in a suspended machine, and resumes after a later one."""

import math
from contextlib import asynccontextmanager

import pytest
import trio

from storage.importer import runner


@pytest.fixture
def stalled(both, monkeypatch):
    """Stall a run at its first call of a method, until a block has ended."""
    monkeypatch.setattr(runner, "SAVE_INTERVAL_S", math.inf)

    @asynccontextmanager
    async def stall(owner, method):
        has_stalled, resumed, original = trio.Event(), trio.Event(), getattr(owner, method)

        async def wait(*arguments, **options):
            monkeypatch.setattr(owner, method, original)
            has_stalled.set()
            await resumed.wait()
            return await original(*arguments, **options)

        await both.start(deletes=True)
        monkeypatch.setattr(owner, method, wait)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(both.copy)
            await has_stalled.wait()
            await both.copy()
            yield
            resumed.set()

    return stall


async def test_it_deletes_nothing_after_the_source_was_emptied(both, stalled, autojump_clock):
    await both.create()
    await both.old.put("key")
    await both.run()
    async with stalled(runner._Run, "_list"):
        await both.old.call("DeleteObject", "key")
    assert await both.new.get("key") == b"data"


async def test_it_keeps_a_later_copy_of_the_name(both, stalled, autojump_clock):
    await both.create()
    await both.old.put("key")
    await both.run()
    await both.old.call("DeleteObject", "key")
    async with stalled(both.target.memory.store, "delete_version"):
        await trio.sleep(2)
        await both.old.put("key", b"again")
        await both.run()
        await both.old.call("DeleteObject", "key")  # or a read would fetch it from there
    assert await both.new.get("key") == b"again"
