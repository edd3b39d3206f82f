"""Reads while most replicas are away: refused, or answered by who is left, as the policy says."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from storage.model.errors import UnavailableError
from storage.model.listing import Query
from storage.model.object import NULL_VERSION
from storage.model.policies import Reads, parse_policy
from storage.model.version_rows import VersionQuery
from storage.proxy.engine import Attributes
from storage.proxy.registers.reachable import for_reader
from tests.distinct import distinct_bytes
from tests.storage.memory_store import BytesBody, MemoryStore, memory_store

PLAIN = Attributes("text/plain", {}, {})
BIG = distinct_bytes(128_000)


@asynccontextmanager
async def left_alone(policy: str, *, reader: bool = True) -> AsyncIterator[MemoryStore]:
    """Open a store in which one replica of three answers; it missed the last write to "o"."""
    for_reader.set(reader)
    async with memory_store(devices=3, replicas=3, policies=[policy]) as memory:
        store, replicas = memory.store, [one.replica for one in memory.devices.values()]
        await store.create_container("a", "c", {})
        container = await store.container("a", "c")
        assert container is not None
        for name, data in (("o", b"old"), ("big", BIG)):
            await store.put_object(container, name, PLAIN, BytesBody(data))
        replicas[0].failed = "it is away"
        await store.put_object(container, "o", PLAIN, BytesBody(b"new"))
        for replica in replicas:
            replica.failed = None if replica.failed else "it is away"
        yield memory


async def read(memory: MemoryStore, name: str) -> bytes | None:
    container = await memory.store.container("a", "c")
    assert container is not None
    found = await memory.store.get_object(container, name)
    if found is None:
        return None
    record, opening = found
    async with opening as payload:
        return b"".join([bytes(one) async for one in payload.read(0, record.size_bytes)])


async def test_by_default_a_minority_tells_nothing() -> None:
    async with left_alone("3") as memory:
        with pytest.raises(UnavailableError):
            await memory.store.container("a", "c")


async def test_who_wants_answers_gets_what_is_there() -> None:
    async with left_alone("3,available") as memory:
        store = memory.store
        assert await read(memory, "big") == BIG
        assert await read(memory, "o") == b"old"  # that is the price
        assert await read(memory, "none") is None
        container = await store.container("a", "c")
        assert container is not None
        assert [one.name for one in await store.list_objects(container, Query())] == ["big", "o"]
        assert len(await store.list_versions(container, VersionQuery())) == 2
        assert (await store.counters(container)).objects == 2
        version = await store.object(container, "o", NULL_VERSION)
        assert version is not None


async def test_nothing_is_written_by_a_minority() -> None:
    async with left_alone("3,available") as memory:
        container = await memory.store.container("a", "c")
        assert container is not None
        with pytest.raises(UnavailableError):
            await memory.store.put_object(container, "o", PLAIN, BytesBody(b"newer"))
        with pytest.raises(UnavailableError):
            await memory.store.delete_object(container, "o")
        for device in memory.devices.values():
            device.replica.failed = None
        assert await read(memory, "o") == b"new"


async def test_who_is_no_reader_is_told_nothing() -> None:
    """A keeper that took an object for gone would remove its parts."""
    async with left_alone("3,available", reader=False) as memory:
        with pytest.raises(UnavailableError):
            await memory.store.container("a", "c")


async def test_what_is_unknown_is_not_told_to_be_absent() -> None:
    async with left_alone("3,available") as memory:
        with pytest.raises(UnavailableError):
            await memory.store.container("a", "none")


async def test_a_container_that_was_deleted_may_have_come_back() -> None:
    async with left_alone("3,available") as memory:
        replicas = [one.replica for one in memory.devices.values()]
        for replica in replicas:
            replica.failed = None
        await memory.store.create_container("a", "other", {})
        await memory.store.delete_container("a", "other")
        replicas[0].failed = replicas[1].failed = "it is away"
        with pytest.raises(UnavailableError):
            await memory.store.container("a", "other")


def test_a_policy_says_what_its_reads_need() -> None:
    assert parse_policy("2").reads is Reads.CONSISTENT
    assert parse_policy("near=2,available").reads is Reads.AVAILABLE
