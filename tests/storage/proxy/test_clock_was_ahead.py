"""After the clock was ahead and was put right, what is written has the time of its writing."""

from contextlib import asynccontextmanager
from typing import cast

import pytest

from atoll.world.simulated import SimulatedClock
from storage.model.container import ContainerRecord
from storage.model.errors import LockedError
from storage.model.listing import Query
from storage.model.lock import COMPLIANCE, MODE, UNTIL
from storage.model.quotas import Amount, Scope
from storage.model.reserved import uploads_of
from storage.model.timestamp import HybridClock, milliseconds
from storage.model.version_rows import VersionQuery
from storage.proxy.engine import Attributes, Versioning
from storage.proxy.multipart.uploads import Upload, Uploads
from storage.proxy.quotas.slice_table import Slice, SliceTables
from storage.s3.iam.store import DirectoryStore, KeyLimits
from tests.storage.memory_store import BytesBody, MemoryStore, memory_store

PLAIN = Attributes("text/plain", {}, {})
DAY_MS = 86_400_000


async def put(memory: MemoryStore, container: ContainerRecord, name: str, **more: object) -> None:
    await memory.store.put_object(container, name, PLAIN, BytesBody(name.encode()), **more)  # type: ignore[arg-type]


@pytest.mark.parametrize("replicas", [1, 3])
async def test_times_are_those_of_the_clock(replicas: int) -> None:
    async with memory_store(devices=3, replicas=replicas) as memory:
        clock, store = cast(SimulatedClock, memory.world.clock), memory.store
        clock.offset_ns = DAY_MS * 10**6
        await store.create_container("a", "before", {})
        before = await store.container("a", "before")
        assert before is not None
        await put(memory, before, "old")
        assert memory.clock.ahead_ms == 0
        clock.offset_ns = 0
        now_ms = clock.wall_ns() // 10**6

        def is_now(*times: bytes) -> bool:
            return all(0 <= milliseconds(one) - now_ms < 60_000 for one in times)

        assert memory.clock.ahead_ms > DAY_MS - 60_000
        await store.create_container("a", "after", {})
        after = await store.container("a", "after")
        assert after is not None
        assert is_now(after.written, after.modified)
        for container, name in ((after, "new"), (before, "new"), (before, "old")):
            await put(memory, container, name)
            record = await store.object(container, name)
            assert record is not None
            assert is_now(record.written, record.modified)
            rows = await store.list_objects(container, Query(prefix=name))
            assert [one.row and is_now(one.row.created, one.row.modified) for one in rows] == [True]
        await put(memory, after, "kept", versioned=Versioning.ENABLED)
        await put(memory, after, "kept", versioned=Versioning.ENABLED)
        versions = await store.list_versions(after, VersionQuery(prefix="kept"))
        assert [one.row and is_now(one.row.created) for one in versions] == [True, True]


async def test_a_change_of_metadata_keeps_when_the_object_was_written() -> None:
    async with memory_store() as memory:
        clock, store = cast(SimulatedClock, memory.world.clock), memory.store
        clock.offset_ns = DAY_MS * 10**6
        await store.create_container("a", "c", {})
        container = await store.container("a", "c")
        assert container is not None
        clock.offset_ns = 0
        await put(memory, container, "o")
        written = await store.object(container, "o")
        assert written is not None
        for offset_ms in (5_000, 2 * DAY_MS):  # while timestamps are ahead, and after that
            clock.offset_ns = offset_ms * 10**6
            changed = await store.amend_object(container, "o", lambda _: PLAIN)
            assert changed.written == written.written
            late_ms = milliseconds(changed.modified) - clock.wall_ns() // 10**6
            assert -1000 < late_ms < 1000


async def test_a_lock_does_not_end_before_its_time() -> None:
    async with memory_store() as memory:
        clock, store = cast(SimulatedClock, memory.world.clock), memory.store
        clock.offset_ns = DAY_MS * 10**6
        await store.create_container("a", "c", {})
        clock.offset_ns = 0
        container = await store.container("a", "c")
        assert container is not None
        lock = {MODE: COMPLIANCE, UNTIL: str(clock.wall_ns() // 10**9 + 3600)}
        locked = await store.put_object(
            container,
            "o",
            Attributes("", {}, lock),
            BytesBody(b"locked"),
            versioned=Versioning.ENABLED,
        )
        with pytest.raises(LockedError):
            await store.delete_version(container, "o", locked.version_id)
        with pytest.raises(LockedError):
            await store.amend_object(container, "o", lambda _: PLAIN, locked.version_id)


def test_a_restart_does_not_forget_it() -> None:
    clock = SimulatedClock()
    clock.offset_ns = DAY_MS * 10**6
    floor = HybridClock(clock, 1).now()
    clock.offset_ns = 0
    again = HybridClock(clock, 1, floor=floor)
    timestamp = again.now()
    assert timestamp > floor
    assert abs(milliseconds(again.told(timestamp)) - clock.wall_ns() // 10**6) < 1000


@asynccontextmanager
async def corrected_store(replicas):
    """Open a store with the container a/c, whose timestamps are a day ahead of its clock."""
    async with memory_store(devices=3, replicas=replicas) as memory:
        memory.world.clock.offset_ns = DAY_MS * 10**6
        await memory.store.create_container("a", "c", {})
        memory.world.clock.offset_ns = 0
        yield memory.store


@pytest.mark.parametrize("replicas", [1, 3])
async def test_a_slice_table_is_read_and_notices_each_change(replicas, autojump_clock):
    async with corrected_store(replicas) as store:
        tables, scope = SliceTables(store), Scope("a", "c")
        for number in range(3):  # all within one millisecond
            version, slices = (await tables.read(scope)).version, {"p": Slice(Amount(number, 1), 9)}
            assert await tables.write(scope, version, slices)
            assert not await tables.write(scope, version, {})
            assert (await tables.read(scope)).slices == slices


@pytest.mark.parametrize("replicas", [1, 3])
async def test_a_multipart_upload_notices_each_change(replicas, autojump_clock):
    async with corrected_store(replicas) as store:
        uploads, bucket = Uploads(store), await store.container("a", "c")
        await store.create_container("a", uploads_of(bucket), {})
        await uploads.create(bucket, Upload("key", "id", bucket.id, "ann", PLAIN, None))
        upload = await uploads.find(bucket, "key", "id")
        assert await uploads.change(bucket, upload, upload._replace(claim="first"))
        assert not await uploads.change(bucket, upload, upload._replace(claim="second"))
        assert not await uploads.delete(bucket, upload)


@pytest.mark.parametrize("replicas", [1, 3])
async def test_the_reservation_of_an_access_key_can_be_repeated(replicas, autojump_clock):
    async with corrected_store(replicas) as store:
        for _ in range(2):
            await DirectoryStore(store).reserve_key("key", "a", KeyLimits(name="backups"))
