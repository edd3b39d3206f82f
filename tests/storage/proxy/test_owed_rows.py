"""A writer that dies between a record and its row leaves no object that nobody lists."""

from __future__ import annotations

from contextlib import suppress
from unittest.mock import AsyncMock

import pytest
import trio
import trio.testing

from atoll.world.simulated import SimulatedClock
from storage.model.container import VERSIONING
from storage.model.due import ROW_PATIENCE_S, DueKind, read_due
from storage.model.errors import UnavailableError
from storage.model.listing import Query
from storage.model.object import NULL_VERSION
from storage.proxy.engine import Attributes, Versioning
from storage.proxy.registers.owed_rows import CLEAR_INTERVAL_S
from storage.proxy.registers.writes import Writes
from storage.reaper.due import settle_due
from tests.storage.memory_store import BytesBody, MemoryStore, memory_store

PLAIN = Attributes("text/plain", {}, {})
NAMES = [f"o{number}" for number in range(16)]
FAR_S = 1 << 40
PLACES = [(4, 1), (8, 3)]


class DiedError(Exception):
    """What becomes of a process that is killed."""


def notes_of(memory: MemoryStore) -> int:
    count = 0
    for device in memory.devices.values():
        with device.index.snapshot() as snapshot:
            count += sum(one.kind == DueKind.LIST_NAME for one in read_due(snapshot, FAR_S, 1000))
    return count


async def names_listed(memory: MemoryStore) -> list[str]:
    container = await memory.store.container("a", "c")
    assert container is not None
    return [one.name for one in await memory.store.list_objects(container, Query())]


@pytest.mark.parametrize(("devices", "replicas"), PLACES)
async def test_what_its_writer_did_not_list_is_listed_later(
    monkeypatch: pytest.MonkeyPatch, devices: int, replicas: int
) -> None:
    async def die(*_: object) -> None:
        raise DiedError

    async with memory_store(devices=devices, replicas=replicas) as memory:
        await memory.store.create_container("a", "c", {})
        container = await memory.store.container("a", "c")
        assert container is not None
        monkeypatch.setattr(Writes, "_follow", die)
        died = []
        for name in NAMES:
            try:
                await memory.store.put_object(container, name, PLAIN, BytesBody(b"x"))
            except DiedError:
                died.append(name)
        monkeypatch.undo()
        assert died
        assert len(await names_listed(memory)) < len(NAMES)
        assert isinstance(memory.world.clock, SimulatedClock)
        memory.world.clock.offset_ns += (ROW_PATIENCE_S + 1) * 10**9
        replicas_of_all = [device.replica for device in memory.devices.values()]
        report = await settle_due(memory.world, memory.store, replicas_of_all)
        assert report.postponed == 0
        assert await names_listed(memory) == sorted(NAMES)
        assert notes_of(memory) == 0


@pytest.mark.parametrize(("devices", "replicas"), PLACES)
async def test_devices_forget_what_was_listed(
    autojump_clock: trio.testing.MockClock, devices: int, replicas: int
) -> None:
    async with memory_store(devices=devices, replicas=replicas) as memory:
        await memory.store.create_container("a", "c", {})
        container = await memory.store.container("a", "c")
        assert container is not None
        async with trio.open_nursery() as nursery:
            nursery.start_soon(memory.store.records.writes.owed_rows.run)
            for name in NAMES:
                await memory.store.put_object(container, name, PLAIN, BytesBody(b"x"))
            assert notes_of(memory)
            await trio.sleep(2 * CLEAR_INTERVAL_S)
            assert notes_of(memory) == 0
            nursery.cancel_scope.cancel()


async def test_the_lost_row_of_a_transition_is_repaired(monkeypatch):
    """A transition changes neither the ETag, nor the size, nor the modification time."""

    async def follow_or_die(writes, target, *more):
        if target.container.name == "c":
            died.append(target.object_name)
            raise DiedError
        await follow(writes, target, *more)

    follow, died = Writes._follow, []
    async with memory_store(devices=4, policies=("hot=1", "cold=1,class=GLACIER")) as memory:
        store = memory.store
        await store.create_container("a", "c", {})
        container = await store.container("a", "c")
        records = [await store.put_object(container, one, PLAIN, BytesBody(b"x")) for one in NAMES]
        monkeypatch.setattr(Writes, "_follow", follow_or_die)
        for record in records:
            with suppress(DiedError):
                await store.transitions.move(container, record, "GLACIER", 1)
        monkeypatch.undo()
        monkeypatch.setattr(store, "relist", AsyncMock(wraps=store.relist))
        memory.world.clock.offset_ns += (ROW_PATIENCE_S + 1) * 10**9
        await settle_due(memory.world, store, [one.replica for one in memory.devices.values()])
        assert (await store.counters(container)).size_bytes == len(NAMES)
        assert died
        assert {call.args[1] for call in store.relist.call_args_list} == set(died)


async def test_a_failing_name_does_not_delay_the_others(monkeypatch):
    async def fail_for_the_first(container, name, *more):
        attempted.append(name)
        if name == attempted[0]:
            raise UnavailableError("injected")
        await relist(container, name, *more)

    async with memory_store(devices=4, replicas=1) as memory:
        store = memory.store
        await store.create_container("a", "c", {})
        container = await store.container("a", "c")
        monkeypatch.setattr(Writes, "_follow", AsyncMock(side_effect=DiedError))
        for name in NAMES:
            with suppress(DiedError):
                await store.put_object(container, name, PLAIN, BytesBody(b"x"))
        monkeypatch.undo()
        relist, attempted = store.relist, []
        monkeypatch.setattr(store, "relist", fail_for_the_first)
        memory.world.clock.offset_ns += (ROW_PATIENCE_S + 1) * 10**9
        await settle_due(memory.world, store, [one.replica for one in memory.devices.values()])
        assert set(NAMES).difference(await names_listed(memory)) == {attempted[0]}


@pytest.mark.parametrize("is_marker", [False, True])
@pytest.mark.parametrize("is_deleted", [False, True])
async def test_the_row_of_a_replaced_null_version_is_removed(monkeypatch, is_marker, is_deleted):
    async def put(name, versioned):
        await store.put_object(container, name, PLAIN, BytesBody(b"x"), versioned=versioned)

    async with memory_store(devices=4, replicas=1) as memory:
        store, replicas = memory.store, [device.replica for device in memory.devices.values()]
        await store.create_container("a", "c", {VERSIONING: "true"})
        container = await store.container("a", "c")
        for name in NAMES:
            if is_marker:
                await store.delete_object(container, name, versioned=Versioning.SUSPENDED)
            else:
                await put(name, Versioning.SUSPENDED)
                await put(name, Versioning.ENABLED)
        memory.world.clock.offset_ns += (ROW_PATIENCE_S + 1) * 10**9
        await settle_due(memory.world, store, replicas)
        monkeypatch.setattr(Writes, "_follow", AsyncMock(side_effect=DiedError))
        for name in NAMES:
            with suppress(DiedError):
                if is_deleted:
                    await store.delete_version(container, name, NULL_VERSION)
                else:
                    await put(name, Versioning.SUSPENDED)
        monkeypatch.undo()
        memory.world.clock.offset_ns += (ROW_PATIENCE_S + 1) * 10**9
        await settle_due(memory.world, store, replicas)
        assert (await store.version_counters(container)).rows == (0 if is_marker else len(NAMES))
