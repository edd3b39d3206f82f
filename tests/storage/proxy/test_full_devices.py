"""Users can read and delete while some or all of a container's devices are full."""

from functools import partial
from pathlib import Path
from unittest.mock import AsyncMock

import pytest
import trio

from storage.model.errors import StoreError, StoreFullError
from storage.proxy.agreement.capacity import Capacity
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


def fill(memory, count, reserve_ratio=1.5):
    """Make the reserve of some devices this many times their free space."""
    for device in list(memory.devices.values())[:count]:
        device.writer._reserve_bytes = int(reserve_ratio * memory.disk.free_bytes(Path("/")))


async def records(store):
    return await store.container("a", "c"), await store.accounts.find("a")


@pytest.mark.parametrize("change", CHANGES)
async def test_half_of_the_reserve_is_kept_for_deletions(memory, change, autojump_clock):
    store = memory.store
    before = await records(store)
    await put(store, before[0], "a", "z")
    fill(memory, 2, 3)
    with pytest.raises(StoreFullError):
        await CHANGES[change](store)
    assert await records(store) == before
    await store.delete_object(before[0], "a")
    assert await names_in(store) == ["z"]


@pytest.mark.parametrize("change", CHANGES)
@pytest.mark.parametrize(("memory", "full_count"), [(3, 2), (3, 3), (4, 2)], indirect=["memory"])
async def test_a_container_can_be_changed_emptied_and_deleted(
    memory, full_count, change, autojump_clock
):
    store = memory.store
    await put(store, await store.container("a", "c"), "a", "z")
    await store.account("a")
    before = await records(store)
    fill(memory, full_count)
    await CHANGES[change](store)
    assert await records(store) != before
    for name, rest in (("a", ["z"]), ("z", [])):
        await store.delete_object(await store.container("a", "c"), name)
        assert await names_in(store) == rest
    await store.delete_container("a", "c")
    assert await store.container("a", "c") is None
    assert await store.account("a") is not None


async def test_an_empty_container_can_be_deleted_with_the_rest_of_the_reserve(
    memory, autojump_clock
):
    fill(memory, 3, 3)
    await memory.store.delete_container("a", "c")
    assert await memory.store.container("a", "c") is None


@pytest.mark.parametrize("kind", ["container", "account"])
@pytest.mark.parametrize("is_raced", [False, True])
async def test_a_refused_creation_is_invisible(memory, kind, is_raced, monkeypatch, autojump_clock):
    """If devices fill up just after the probe, one stores it, and it counts once there is space."""
    if is_raced:
        monkeypatch.setattr(Capacity, "require", AsyncMock())
    store = memory.store
    create, find, names = {
        "container": (store.create_container, store.container, ("a", "new")),
        "account": (store.update_account, store.account, ("new",)),
    }[kind]
    fill(memory, 2)
    with pytest.raises(StoreError if is_raced else StoreFullError):
        await create(*names, {})
    assert await find(*names) is None
    fill(memory, 2, 0)
    assert (await find(*names) is not None) == is_raced


@pytest.mark.parametrize(("change", "without_probe_s"), [("container", 0.6), ("account", 0.3)])
async def test_the_probe_adds_no_round_trip_and_skips_a_slow_voter(
    autojump_clock, memory, change, without_probe_s
):
    async def delayed(delay_s, call, *arguments, **options):
        await trio.sleep(delay_s)
        return await call(*arguments, **options)

    for number, device in memory.devices.items():
        replica, delay_s = device.replica, 0.1 if number < 2 else 4
        replica.start_commit = lambda *_: None
        replica.commit = partial(delayed, delay_s, replica.commit)
    memory.voters.read = partial(delayed, 0.1, memory.voters.read)
    with trio.fail_after(without_probe_s + 0.05):
        await CHANGES[change](memory.store)
