"""Users can read and delete while some or all of a container's devices are full."""

import pytest

from storage.model.errors import StoreError
from tests.storage.memory_store import memory_store
from tests.storage.sharder.shard_steps import names_in, put, start

CHANGES = {
    "container": lambda store: store.update_container("a", "c", {"x-container-meta-a": "b"}),
    "account": lambda store: store.update_account("a", {"x-account-meta-a": "b"}),
    "split": lambda store: start(store, b"m"),
}


@pytest.fixture
async def memory(request, autojump_clock):
    """Four voters occur during a ring change."""
    voters = getattr(request, "param", 3)
    async with memory_store(devices=voters, replicas=voters) as memory:
        await memory.store.create_container("a", "c", {})
        yield memory


def fill(memory, count, *, is_full=True):
    for device in list(memory.devices.values())[:count]:
        device.writer._reserve_bytes = 1 << 62 if is_full else 0


@pytest.mark.parametrize("change", CHANGES)
@pytest.mark.parametrize(("memory", "full_count"), [(3, 2), (3, 3), (4, 2)], indirect=["memory"])
async def test_a_container_can_be_changed_emptied_and_deleted(memory, full_count, change):
    store = memory.store
    await put(store, await store.container("a", "c"), "a", "z")
    await store.account("a")
    fill(memory, full_count)
    await CHANGES[change](store)
    for name, rest in (("a", ["z"]), ("z", [])):
        await store.delete_object(await store.container("a", "c"), name)
        assert await names_in(store) == rest
    await store.delete_container("a", "c")
    assert await store.container("a", "c") is None
    assert await store.account("a") is not None


@pytest.mark.parametrize("kind", ["container", "account"])
async def test_a_creation_that_only_one_device_took_is_invisible_until_there_is_room(memory, kind):
    store = memory.store
    create, find, names = {
        "container": (store.create_container, store.container, ("a", "new")),
        "account": (store.update_account, store.account, ("new",)),
    }[kind]
    fill(memory, 2)
    with pytest.raises(StoreError):
        await create(*names, {})
    assert await find(*names) is None
    fill(memory, 2, is_full=False)
    assert await find(*names) is not None
