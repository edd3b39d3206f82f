"""Deletions of expired objects, and deletions on a node whose listing is unreadable."""

import pytest

from atoll.world import wall_s
from storage.model.container import READ_ONLY
from storage.model.errors import ObjectMissingError, VersionMissingError
from storage.model.object import NULL_VERSION
from storage.proxy.engine import Attributes
from storage.reaper.due import settle_due
from storage.replica import reads
from storage.replica.interface import ReplicaFailedError
from storage.replica.local import LocalReplica
from tests.storage.memory_store import BytesBody, memory_store
from tests.storage.sharder.shard_steps import current, names_in, put


@pytest.fixture
async def expired(autojump_clock):
    async with memory_store() as memory:
        await memory.store.create_container("a", "c", {})
        attributes = Attributes("", {}, {"x-delete-at": str(int(wall_s(memory.world.clock)) + 60)})
        await memory.store.put_object(await current(memory.store), "o", attributes, BytesBody(b"x"))
        memory.world.clock.skipped_s += 120
        yield memory


async def expire(memory):
    return (await settle_due(memory.world, memory.store, [memory.devices[0].replica])).expired


async def test_an_expired_null_version_is_left_to_the_expirer(expired, autojump_clock):
    with pytest.raises(VersionMissingError):
        await expired.store.delete_version(await current(expired.store), "o", NULL_VERSION)
    assert await expire(expired) == 1


async def test_a_standby_expires_an_object_only_after_its_promotion(expired, autojump_clock):
    await expired.store.containers.update("a", "c", {READ_ONLY: "1"})
    assert await expire(expired) == 0
    assert await names_in(expired.store) == ["o"]
    await expired.store.containers.update("a", "c", {READ_ONLY: ""})
    assert await expire(expired) == 1
    assert await names_in(expired.store) == []


async def test_a_deletion_asks_the_voters_if_the_local_row_is_damaged(monkeypatch, autojump_clock):
    async def read(replica, what, *arguments, read=LocalReplica.read):
        if what is reads.ROW:
            raise ReplicaFailedError(replica.number, "damaged")
        return await read(replica, what, *arguments)

    async with memory_store(devices=2) as memory:
        store, (local,) = memory.store, memory.placement.container(memory.hasher("a", "c"))
        monkeypatch.setattr(LocalReplica, "is_local", property(lambda one: one.number == local))
        monkeypatch.setattr(LocalReplica, "read", read)
        await store.create_container("a", "c", {})
        container, locate = await current(store), store.records.writes.name
        name = next(name for name in "abcdefgh" if local not in locate(container, name).voters)
        await put(store, container, name)
        await store.delete_object(container, name, is_exact=False)
        with pytest.raises(ObjectMissingError):
            await store.delete_object(container, name, is_exact=False)
