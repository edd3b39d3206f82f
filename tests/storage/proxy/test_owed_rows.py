"""A writer that dies between a record and its row leaves no object that nobody lists."""

from __future__ import annotations

import pytest
import trio
import trio.testing

from atoll.world.simulated import SimulatedClock
from storage.model.due import ROW_PATIENCE_S, DueKind, read_due
from storage.model.listing import Query
from storage.proxy.engine import Attributes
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
