"""The copier reads ahead, so it must resume after the last page that it has stored."""

from itertools import count

import pytest
import trio

from storage.container import shards as device_shards
from storage.duties.duty import free_duty
from storage.model.errors import UnavailableError
from storage.model.shards import shard_map
from storage.placement.epochs import Epochs
from storage.sharder.copier import ShardCopier
from tests.storage.memory_store import memory_store
from tests.storage.sharder.shard_steps import current, names_in, put, start


@pytest.mark.parametrize("step", ["_read", "_write", "_relist"])
@pytest.mark.parametrize("is_paused", [True, False])
async def test_an_interrupted_copy_loses_no_row(autojump_clock, monkeypatch, step, is_paused):
    monkeypatch.setattr(device_shards, "PAGE_ROWS_MAX", 2)
    async with memory_store(devices=4, replicas=3) as memory:
        store = memory.store
        await store.create_container("a", "c", {})
        root = await current(store)
        (location,) = store.containers.locations(root)
        lagging, lost, _ = (memory.devices[number].replica for number in location.voters)
        await put(store, root, *"aceg")
        lagging.failed = "down"
        await put(store, root, *"bdf")
        await store.delete_object(root, "e")
        lagging.failed, lost.failed = None, "down"
        root = await start(store, b"d")
        copier = ShardCopier(store, root, Epochs(), free_duty(store.world.clock))
        original, calls = getattr(copier, step), count(1)

        async def interrupt_each_third_call(*arguments):
            if next(calls) % 3 == 0:
                await trio.sleep(3600 if is_paused else 1)
                raise UnavailableError("injected")
            return await original(*arguments)

        async def is_copied():
            with trio.move_on_after(60):
                try:
                    await copier.run(root)
                except UnavailableError:
                    return False
                return True
            return False

        monkeypatch.setattr(copier, step, interrupt_each_third_call)
        results = [await is_copied() for _ in range(6)]
        assert (results[0], results[-1]) == (False, True)
        await store.containers.replace_map(root, shard_map(root).finished())
        assert await names_in(store) == list("abcdfg")
