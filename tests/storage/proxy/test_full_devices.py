"""Users can read and delete while some or all of a container's devices are full."""

import pytest

from storage.model.errors import StoreError
from tests.storage.memory_store import memory_store
from tests.storage.sharder.shard_steps import names_in, put, start

CHANGES = {
    "metadata": lambda store: store.update_container("a", "c", {"x-container-meta-a": "b"}),
    "split": lambda store: start(store, b"m"),
}


@pytest.fixture
async def memory(autojump_clock):
    async with memory_store(devices=3, replicas=3) as memory:
        await memory.store.create_container("a", "c", {})
        yield memory


def fill(memory, count, *, is_full=True):
    for device in list(memory.devices.values())[:count]:
        device.writer._reserve_bytes = 1 << 62 if is_full else 0


@pytest.mark.parametrize("change", CHANGES)
async def test_a_change_that_only_one_device_took_does_not_block_the_container(memory, change):
    store = memory.store
    before = await store.container("a", "c")
    await put(store, before, "a", "z")
    fill(memory, 2)
    with pytest.raises(StoreError):
        await CHANGES[change](store)
    assert await store.container("a", "c") == before
    await store.delete_object(before, "a")
    assert await names_in(store) == ["z"]

    fill(memory, 2, is_full=False)
    assert await store.container("a", "c") != before, "a reader finishes the change"
    assert await names_in(store) == ["z"]


async def test_a_creation_that_only_one_device_took_is_not_visible(memory):
    fill(memory, 2)
    with pytest.raises(StoreError):
        await memory.store.create_container("a", "new", {})
    assert await memory.store.container("a", "new") is None


async def test_a_change_that_only_one_device_took_does_not_block_the_account(memory):
    before = await memory.store.account("a")
    fill(memory, 2)
    with pytest.raises(StoreError):
        await memory.store.update_account("a", {"x-account-meta-a": "b"})
    assert await memory.store.account("a") == before


@pytest.mark.parametrize("full_count", [2, 3])
async def test_an_empty_container_can_be_deleted(memory, full_count):
    fill(memory, full_count)
    await memory.store.delete_container("a", "c")
    assert await memory.store.container("a", "c") is None
