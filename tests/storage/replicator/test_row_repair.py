"""What a listing shows follows from the records: rows that no majority holds prove nothing."""

from __future__ import annotations

import pytest
import trio.testing

from storage.duties.duty import free_duty
from storage.model.container import ContainerRecord
from storage.model.listing import Query
from storage.model.mutation import Mutation, Promise, PutObject, PutRow
from storage.model.object import ObjectRecord, object_prefix
from storage.model.row import Row
from storage.model.version_rows import VersionQuery, object_row, version_row_name, versions_id
from storage.proxy.engine import Attributes, Versioning
from storage.replica import reads
from storage.replicator.replicator import ReplicationReport, Replicator
from tests.storage.memory_store import BytesBody, MemoryStore, memory_store

HOUR_S = 3600


async def make_container(env: MemoryStore) -> ContainerRecord:
    await env.store.create_container("AUTH_a", "c", {})
    container = await env.store.container("AUTH_a", "c")
    assert container is not None
    return container


async def put(
    env: MemoryStore, container: ContainerRecord, text: bytes, versioned: Versioning
) -> ObjectRecord:
    attributes = Attributes("text/plain", {}, {})
    return await env.store.put_object(
        container, "o", attributes, BytesBody(text), versioned=versioned
    )


def set_clock(env: MemoryStore, seconds: float) -> None:
    env.world.clock.offset_ns = int(seconds * 1e9)  # type: ignore[attr-defined]


async def replicate(env: MemoryStore, number: int) -> tuple[Replicator, ReplicationReport]:
    replicas = {one: device.replica for one, device in env.devices.items()}
    local, duty = env.devices[number].replica, free_duty(env.world.clock)
    replicator = Replicator(env.world, env.store, env.placement, replicas, local, duty, 30.0)
    return replicator, await replicator.run_once()


async def take_row(env: MemoryStore, number: int, owner_id: bytes, name: str, row: Row) -> None:
    """Have one device hold a row of a write that came to nothing."""
    hashes = env.hasher("AUTH_a"), env.hasher("AUTH_a", "c")
    await env.devices[number].replica.take([PutRow(*hashes, owner_id, name, row)], 5.0)


async def listed(env: MemoryStore, container: ContainerRecord) -> list[tuple[str, str]]:
    entries = await env.store.list_objects(container, Query())
    return [(one.name, one.row.etag) for one in entries if one.row is not None]


@pytest.mark.parametrize("is_there", [True, False])
async def test_a_row_without_a_record_is_not_passed_on(is_there: bool) -> None:
    async with memory_store(devices=3, replicas=3) as env:
        container = await make_container(env)
        record = await put(env, container, b"one", Versioning.OFF) if is_there else None
        await take_row(env, 0, container.id, "o", Row(env.clock.now(), False, 1, 9, "x"))
        set_clock(env, 60)
        _, report = await replicate(env, 1)
        assert report.records_failed == 0
        assert await listed(env, container) == ([("o", record.etag)] if record else [])
        rows = [
            await one.replica.read(reads.ROW, container.id, "o") for one in env.devices.values()
        ]
        assert len({repr(row) for row in rows}) == 1


async def test_rows_of_versions_follow_the_records_too() -> None:
    async with memory_store(devices=3, replicas=3) as env:
        container = await make_container(env)
        versions = [await put(env, container, text, Versioning.ENABLED) for text in (b"a", b"b")]
        never, owner_id = env.clock.now(), versions_id(container.id)
        gone = version_row_name("o", versions[0].created)
        await take_row(env, 0, owner_id, version_row_name("o", never), Row(never, False))
        await take_row(env, 0, owner_id, gone, Row(never, deleted=True))
        set_clock(env, 60)
        await replicate(env, 1)
        entries = await env.store.list_versions(container, VersionQuery())
        assert [one.version for one in entries] == [one.write_id for one in reversed(versions)]


async def test_a_write_from_the_future_is_taken_back_with_its_row() -> None:
    async with memory_store(devices=3, replicas=3) as env:
        container = await make_container(env)
        record = await put(env, container, b"one", Versioning.OFF)
        set_clock(env, HOUR_S)
        later = env.clock.now()
        never = record._replace(write_id=later, created=later, changed=later, etag="x")
        hashes = env.hasher("AUTH_a"), env.hasher("AUTH_a", "c")
        group: list[Mutation] = [
            PutObject(0, env.hasher("AUTH_a", "c", "o"), never, b"two"),
            PutRow(*hashes, container.id, "o", object_row(never, later, 0)),
        ]
        await env.devices[0].replica.commit(group, 5.0)
        set_clock(env, 0)
        env.clock.fall_back(env.world.clock.wall_ns() // 1_000_000)
        assert await listed(env, container) == [("o", "x")]
        _, report = await replicate(env, 1)
        assert report.records_failed == 0
        assert await listed(env, container) == [("o", record.etag)]


async def test_a_write_within_the_configured_drift_is_left_to_its_writer() -> None:
    async with memory_store(devices=3, replicas=3) as env:
        env.clock.drift_ms_max = 1000 * HOUR_S
        record = await put(env, await make_container(env), b"one", Versioning.OFF)
        set_clock(env, HOUR_S / 2)
        later = env.clock.now()
        running = record._replace(write_id=later, created=later, changed=later, etag="x")
        write = PutObject(0, env.hasher("AUTH_a", "c", "o"), running, b"two")
        await env.devices[0].replica.commit([write], 5.0)
        set_clock(env, 0)
        _, report = await replicate(env, 1)
        assert (report.young, report.records_pulled) == (1, 0)
        prefix = object_prefix(0, write.name_hash)
        held = [await env.devices[n].replica.read(reads.RECORDS, prefix) for n in range(3)]
        assert [[one.etag for one in some] for some in held] == [["x"], *[[record.etag]] * 2]


async def test_one_of_two_devices_is_filled_by_the_other(
    autojump_clock: trio.testing.MockClock,
) -> None:
    """There is no majority without it: the other one's word has to do."""
    async with memory_store(devices=2, replicas=2) as env:
        container = await make_container(env)
        record = await put(env, container, b"one", Versioning.OFF)
        for table in env.devices[1].index.tables.values():
            table.keys.clear()
            table.values.clear()
        env.devices[1].replica.is_filled = False
        set_clock(env, 60)
        replicator, report = await replicate(env, 1)
        assert not replicator.is_filled_by(report)  # writes to its predecessor may be under way
        await trio.sleep(60)
        assert replicator.is_filled_by(await replicator.run_once())
        env.devices[1].replica.is_filled = True
        assert await listed(env, container) == [("o", record.etag)]
        assert await env.store.object(container, "o") == record


async def test_a_device_that_bans_rows_for_a_deletion_given_up_takes_them_again() -> None:
    async with memory_store(devices=3, replicas=3) as env:
        container = await make_container(env)
        banned = Promise(env.hasher("AUTH_a", "c"), env.clock.now(), is_deletion=True)
        await env.devices[2].replica.commit([banned], 5.0)
        await put(env, container, b"one", Versioning.OFF)
        assert await env.devices[2].replica.read(reads.ROW, container.id, "o") is None
        set_clock(env, 60)
        await replicate(env, 2)
        await replicate(env, 2)
        assert await env.devices[2].replica.read(reads.ROW, container.id, "o") is not None
