"""Rows that a majority has reach the other voters of their container, though nobody waits."""

from __future__ import annotations

import trio
import trio.testing

from atoll.branch import branches
from storage.model.container import ContainerRecord
from storage.model.mutation import PutRow
from storage.proxy.agreement.voters import Voters
from storage.proxy.engine import Attributes
from storage.proxy.registers.late_rows import PAUSE_S, WAITING_ROWS_MAX, LateRows
from storage.proxy.registers.rows import NameRows
from storage.replica import reads
from tests.storage.memory_store import BytesBody, MemoryStore, memory_store

PLAIN = Attributes("text/plain", {}, {})
NAMES = [f"o{number}" for number in range(24)]


async def container_of(memory: MemoryStore, name: str) -> ContainerRecord:
    await memory.store.create_container("a", name, {})
    record = await memory.store.container("a", name)
    assert record is not None
    return record


async def put(memory: MemoryStore, container: ContainerRecord, name: str) -> PutRow:
    """Store an object; return its row."""
    record = await memory.store.put_object(container, name, PLAIN, BytesBody(b"x"))
    hashes = memory.hasher("a"), memory.hasher("a", container.name)
    return NameRows(*hashes, container.id, name, 0).current(record, record.changed)


async def listed_by(memory: MemoryStore, container: ContainerRecord) -> dict[int, int]:
    """Return how many rows each voter of a container has."""
    voters = memory.placement.container(memory.hasher("a", container.name))
    return {
        number: (await memory.devices[number].replica.read(reads.COUNTERS, container.id)).rows
        for number in voters
    }


async def test_all_voters_get_the_rows_in_the_end(autojump_clock) -> None:
    async with memory_store(devices=4, replicas=3) as memory:
        container = await container_of(memory, "c")
        late = memory.store.records.writes.late_rows
        async with trio.open_nursery() as nursery:
            nursery.start_soon(late.run)
            await trio.testing.wait_all_tasks_blocked()
            for name in NAMES:
                await put(memory, container, name)
            assert set((await listed_by(memory, container)).values()) != {len(NAMES)}
            await trio.sleep(2 * PAUSE_S)
            assert set((await listed_by(memory, container)).values()) == {len(NAMES)}
            nursery.cancel_scope.cancel()


async def test_a_writer_that_reads_counters_causes_no_scan(autojump_clock) -> None:
    async with memory_store(devices=4, replicas=3) as memory, trio.open_nursery() as nursery:
        container = await container_of(memory, "c")
        nursery.start_soon(memory.store.records.writes.late_rows.run)
        for name in NAMES:
            await put(memory, container, name)
        repairs = branches()["rows: brought to replicas that lacked them"]
        assert (await memory.store.counters(container)).objects == len(NAMES)
        assert branches()["rows: brought to replicas that lacked them"] == repairs
        nursery.cancel_scope.cancel()


async def test_reading_counters_does_not_wait_for_refused_rows(autojump_clock, monkeypatch) -> None:
    async with memory_store(devices=1) as memory, trio.open_nursery() as nursery:
        gone, living = await container_of(memory, "gone"), await container_of(memory, "living")
        refused = await put(memory, gone, "o")
        await memory.store.delete_object(gone, "o")
        await memory.store.delete_container("a", "gone")
        late = memory.store.records.writes.late_rows
        nursery.start_soon(late.run)
        await trio.testing.wait_all_tasks_blocked()
        assert late.take([0], [refused])
        await trio.testing.wait_all_tasks_blocked()
        write = Voters.write

        async def write_slowly(*arguments):
            await trio.sleep(0.02)
            return await write(*arguments)

        monkeypatch.setattr(Voters, "write", write_slowly)
        assert late.take([0], [refused._replace(name=f"{n}") for n in range(100)])
        with trio.fail_after(1):
            await memory.store.counters(living)
        nursery.cancel_scope.cancel()


async def test_a_name_that_was_written_twice_is_counted_once(autojump_clock) -> None:
    async with memory_store(devices=4, replicas=3) as memory:
        container = await container_of(memory, "c")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(memory.store.records.writes.late_rows.run)
            await trio.testing.wait_all_tasks_blocked()
            async with trio.open_nursery() as writers:
                for name in NAMES * 4:
                    writers.start_soon(put, memory, container, name)
            await trio.sleep(2 * PAUSE_S)
            assert set((await listed_by(memory, container)).values()) == {len(NAMES)}
            nursery.cancel_scope.cancel()


async def test_without_anybody_to_send_them_writers_do() -> None:
    async with memory_store(devices=4, replicas=3) as memory:
        container = await container_of(memory, "c")
        for name in NAMES:
            await put(memory, container, name)
        assert set((await listed_by(memory, container)).values()) == {len(NAMES)}


async def test_a_row_that_is_refused_holds_up_no_other() -> None:
    async with memory_store(devices=1) as memory:
        gone, living = await container_of(memory, "gone"), await container_of(memory, "living")
        refused = await put(memory, gone, "o")
        await memory.store.delete_object(gone, "o")
        await memory.store.delete_container("a", "gone")
        taken = (await put(memory, living, "o"))._replace(name="p")
        late = LateRows(memory.voters)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(late.run)
            await trio.testing.wait_all_tasks_blocked()
            assert late.take([0], [refused, taken])
            await trio.testing.wait_all_tasks_blocked()
            assert (await memory.devices[0].replica.read(reads.COUNTERS, living.id)).rows == 2
            assert late.take([0], [taken._replace(name=f"{n}") for n in range(WAITING_ROWS_MAX)])
            assert not late.take([0], [taken])
            nursery.cancel_scope.cancel()
