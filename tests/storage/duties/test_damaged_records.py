"""A scan skips a damaged container or account record, and does not take it for a deletion."""

from unittest.mock import Mock

from storage.model import account, container
from storage.model.shards import is_plain
from storage.reaper.parts import PartSweeper
from storage.reaper.reaper import reap
from tests.storage.memory_store import memory_store
from tests.storage.proxy.multipart.multipart_env import ACCOUNT, BUCKET, multipart_env
from tests.storage.reaper.test_part_sweeper import AGE_S, PARTS, complete, later, sweep
from tests.storage.sharder.shard_steps import names_in, put, run_sharder


def flip(memory, table, *path):
    """Damage the first copy of a record; a second call repairs it."""
    key = memory.hasher(*path)
    index = memory.devices[memory.placement.container(key)[0]].index
    with index.snapshot() as snapshot:
        stored = bytearray(snapshot.get(table, key))
    stored[-1] ^= 1
    index.tables[table].put(key, bytes(stored))


async def test_the_sweeper_keeps_the_parts_of_a_damaged_bucket(autojump_clock):
    async with multipart_env() as env:
        await complete(env)
        later(env, 2 * AGE_S)
        flip(env.memory, container.TABLE, ACCOUNT, BUCKET)
        assert await sweep(env) == 0
        flip(env.memory, container.TABLE, ACCOUNT, BUCKET)
        assert await env.get("k") == b"".join(PARTS)


async def test_the_reaper_continues_after_a_damaged_account(autojump_clock):
    async with memory_store() as memory:
        store, (damaged, deleted) = memory.store, sorted("ab", key=memory.hasher)
        for name in (damaged, deleted):
            await store.create_container(name, "c", {})
            await put(store, await store.container(name, "c"), "o")
        await store.delete_account(deleted)
        flip(memory, account.TABLE, damaged)
        assert await reap(store, [memory.devices[0].index]) == 1
        assert await names_in(store, await store.container(damaged, "c")) == ["o"]


async def test_the_sharder_continues_after_a_damaged_container(autojump_clock):
    async with memory_store(devices=4, replicas=3) as memory:
        store = memory.store
        damaged, large = sorted("cd", key=lambda name: memory.hasher("a", name))
        for name, objects in ((damaged, "o"), (large, "uvwxyz")):
            await store.create_container("a", name, {})
            await put(store, await store.container("a", name), *objects)
        flip(memory, container.TABLE, "a", damaged)
        await run_sharder(memory, rows_max=4)
        assert not is_plain(await store.container("a", large))
        assert await names_in(store, await store.container("a", damaged)) == ["o"]


async def test_a_damaged_container_does_not_lift_the_sweepers_limit(monkeypatch, autojump_clock):
    read = Mock(wraps=container.read_container)
    monkeypatch.setattr("storage.reaper.parts.read_container", read)
    monkeypatch.setattr("storage.reaper.parts.CONTAINERS_PER_ROUND", 1)
    async with memory_store() as memory:
        for name in "cdef":
            await memory.store.create_container("a", name, {})
        flip(memory, container.TABLE, "a", min("cdef", key=lambda name: memory.hasher("a", name)))
        indexes = {0: memory.devices[0].index}
        await PartSweeper(memory.world, memory.store, memory.placement, indexes, 0).run_once()
        assert read.call_count <= 2
