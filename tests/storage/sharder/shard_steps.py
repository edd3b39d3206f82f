"""Steps that the tests of sharding share."""

from __future__ import annotations

from types import SimpleNamespace

import trio

from storage.duties.duty import free_duty
from storage.model.listing import Query
from storage.model.row import TABLE
from storage.model.shards import shard_map
from storage.placement.epochs import Epochs
from storage.proxy.engine import Attributes
from storage.sharder.resharding import Resharding
from storage.sharder.sharder import Sharder
from tests.storage.memory_store import BytesBody

PLAIN = Attributes("text/plain", {}, {})


def resharding(store, rows_max=0, *, is_upgraded=True):
    async def upgraded():
        await trio.lowlevel.checkpoint()
        return is_upgraded

    return Resharding(store, Epochs(), free_duty(store.world.clock), rows_max, upgraded)


async def run_sharder(memory, rows_max=0, *, is_upgraded=True):
    """Run the keeper's duty until it has nothing left to do."""
    store = memory.store
    devices = {
        number: SimpleNamespace(index=device.index, replica=device.replica)
        for number, device in memory.devices.items()
    }
    steps = resharding(store, rows_max, is_upgraded=is_upgraded)
    sharder = Sharder(store, devices, steps, Epochs(), free_duty(store.world.clock), rows_max)
    for _ in range(50):
        first, second = await sharder.run_once(), await sharder.run_once()
        if not (first.replaced or first.purged or second.replaced or second.purged):
            return
    raise AssertionError("the sharder does not come to rest")


async def current(store):
    return await store.container("a", "c")


async def start(store, *boundaries):
    """Start replacing all shards of the container; return its record."""
    root = await current(store)
    count = len(shard_map(root).active)
    await resharding(store).replace(root, range(count), [b"", *boundaries], [1] * count)
    return await current(store)


async def split(store, *boundaries):
    await start(store, *boundaries)
    assert await resharding(store).run_once("a", "c")
    return await current(store)


async def put(store, container, *names, **options):
    for name in names:
        await store.put_object(container, name, PLAIN, BytesBody(name.encode()), **options)


async def names_in(store, container=None):
    container = container or await current(store)
    return [entry.name for entry in await store.list_objects(container, Query())]


def stored_rows(memory):
    """Return how many rows each device has, including the account's."""
    return [device.index.measure()[TABLE] for device in memory.devices.values()]
