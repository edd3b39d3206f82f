"""The system's own containers: out of sight, but for the bytes that they hold."""

from __future__ import annotations

import pytest

from storage.model.container import ContainerRecord
from storage.model.listing import Query
from storage.model.object import tombstone
from storage.model.reserved import (
    hidden_of,
    is_hidden_of,
    is_reserved,
    parts_of,
    tier_of,
)
from storage.model.tiers import new_tier_object, parse_tier_object, pointing_to, tier_object_of
from storage.model.timestamp import ZERO
from storage.proxy.engine import Attributes
from storage.proxy.system_containers import ensure_container
from tests.storage.memory_store import BytesBody, MemoryStore, memory_store


@pytest.mark.parametrize("suffix", ["", "\0abcd"])
def test_the_stored_names_never_change(suffix):
    metadata = {"x-atoll-naming": ("2", ZERO)} if suffix else {}
    bucket = ContainerRecord(1, "a", "b", b"\xab\xcd", 1, ZERO, ZERO, ZERO, 0, metadata)
    names = [*hidden_of(bucket), tier_of(bucket, 7)]
    assert names == [f"\0{kind}\0b{suffix}" for kind in ("uploads", "parts", "config", "tier\x007")]
    for name in names:
        assert is_reserved(name)
        assert is_hidden_of(name, bucket)
        assert is_hidden_of(name, bucket._replace(id=b"later")) == (not suffix)

    tier = bucket._replace(name=tier_of(bucket, 7), metadata={}, policy=7)
    for owner in (bucket, bucket._replace(name=parts_of(bucket), id=b"own", metadata={})):
        record = tombstone("a", owner.name, "k", owner.id, ZERO)
        target = new_tier_object(owner, record, 7, b"\x01")
        assert target.container == tier.name
        assert target.pointer == ("7:01:abcd" if suffix else "7:01")
        assert len(target.stored_fields) == (6 if suffix else 5)
        assert tier_object_of(pointing_to(record, target)) == target
        assert parse_tier_object(tier, target.name) == target


async def fill(memory: MemoryStore, container: str, size_bytes: int) -> None:
    record = await ensure_container(memory.store, "AUTH_a", container)
    body = BytesBody(bytes(size_bytes))
    await memory.store.put_object(record, "o", Attributes("", {}, {}), body)


@pytest.mark.parametrize(("devices", "replicas"), [(1, 1), (3, 3)])
async def test_they_are_not_listed_and_not_counted(devices: int, replicas: int) -> None:
    async with memory_store(devices=devices, replicas=replicas) as memory:
        await fill(memory, "\x01", 1)
        await fill(memory, "photos", 10)
        bucket = await memory.store.container("AUTH_a", "photos")
        for hidden in hidden_of(bucket):
            await fill(memory, hidden, 100)
        for query in (
            Query(),
            Query(limit=2),
            Query(marker="\0"),
            Query(reverse=True),
            Query(reverse=True, end_marker="\0"),
        ):
            entries = await memory.store.list_containers("AUTH_a", query)
            assert sorted(entry.name for entry in entries) == ["\x01", "photos"]
        after = await memory.store.list_containers("AUTH_a", Query(marker="\x01"))
        assert [entry.name for entry in after] == ["photos"]
        found = await memory.store.account("AUTH_a")
        assert found is not None
        assert found[1][:3] == (2, 2, 311)
        container = await memory.store.container("AUTH_a", parts_of(bucket))
        assert container is not None
        assert (await memory.store.counters(container))[:3] == (1, 1, 100)
        await memory.store.delete_object(container, "o")
        await memory.store.delete_container("AUTH_a", parts_of(bucket))
        found = await memory.store.account("AUTH_a")
        assert found is not None
        assert found[1][:3] == (2, 2, 211)
