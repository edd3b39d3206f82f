"""Records of changes reach those who listen, and none is lost while the bus is away."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import trio
from sqlalchemy import Connection

from atoll.audit import Audit
from atoll.bus import Body, Message
from atoll.bus.memory import MemoryBus
from atoll.failures import ConflictError, UnavailableError
from atoll.outbox import deliver_outbox, send_notifications
from atoll.policy import Caller
from atoll.reconciler import Duties
from atoll.saga.model import SCHEMA
from atoll.sql import Database, DatabaseSettings, open_database
from atoll.world import real_world
from atoll.world.real import SystemClock


class ShakyBus(MemoryBus):
    """Takes nothing the first time."""

    is_away = True

    async def notify(self, topic: str, body: Body) -> None:
        if self.is_away:
            self.is_away = False
            raise UnavailableError("away")
        await super().notify(topic, body)


class LaterClock(SystemClock):
    """Shows the time in an hour."""

    def wall_ns(self) -> int:
        return super().wall_ns() + 3600 * 10**9


@pytest.fixture
async def database(tmp_path: Path) -> AsyncIterator[Database]:
    async with open_database(SCHEMA, DatabaseSettings(), tmp_path, real_world()) as database:
        yield database


FACTS = {
    "service": "library",
    "operation": "library:create_shelf",
    "target": "/v1/shelves",
    "address": "127.0.0.1",
    "request_id": "req-1",
}


async def test_a_record_comes_through(nursery: trio.Nursery, database: Database) -> None:
    world = real_world()
    bus = ShakyBus(world, 10)
    heard: list[Message] = []

    async def hear(message: Message) -> None:
        heard.append(message)

    await nursery.start(bus.listen, "keeper", "audit.#", hear)
    audit, duties = Audit(bus, database, world.clock), Duties(world)
    deliver_outbox(duties, "audit", database, bus)
    nursery.start_soon(duties.run)
    nursery.start_soon(audit.run)
    audit.record(Caller(user_id="u", project_id="p"), status=201, **FACTS)
    with trio.fail_after(5):
        while not heard:
            await trio.sleep(0.01)
    assert heard[0].subject == "audit.library.create_shelf"
    assert (heard[0].body["user_id"], heard[0].body["status"]) == ("u", 201)


async def test_a_record_is_committed_with_its_change(
    nursery: trio.Nursery, database: Database
) -> None:
    """It is sent with the status of the answer; without an answer, later and without a status."""
    world = real_world()
    bus = MemoryBus(world, 10)
    heard: list[Body] = []

    async def hear(message: Message) -> None:
        heard.append(message.body)

    await nursery.start(bus.listen, "keeper", "audit.#", hear)
    audit = Audit(bus, database, world.clock)
    caller = Caller(user_id="u")
    with audit.accompany(caller, **FACTS) as beside:
        await database.write(lambda _: None)
        await database.write(lambda _: None)
    with audit.accompany(caller, **FACTS | {"request_id": "req-2"}):
        await database.write(lambda _: None)
    assert await send_notifications(database, bus) == {"sent": 0, "is_waiting": False}
    nursery.start_soon(audit.run)
    audit.record(caller, status=201, beside=beside, **FACTS)
    with trio.fail_after(5):
        while not heard:
            await send_notifications(database, bus)
            await trio.sleep(0.01)
    assert [(one["request_id"], one["status"]) for one in heard] == [("req-1", 201)]

    database.clock = LaterClock()
    assert await send_notifications(database, bus) == {"sent": 1, "is_waiting": False}
    with trio.fail_after(5):
        while len(heard) < 2:
            await trio.sleep(0.01)
    assert (heard[1]["request_id"], heard[1]["status"]) == ("req-2", 0)


async def test_a_refused_change_leaves_no_record_behind(database: Database) -> None:
    audit = Audit(MemoryBus(real_world(), 10), database, real_world().clock)

    def refuse(_: Connection) -> None:
        raise ConflictError("taken")

    with audit.accompany(Caller(user_id="u"), **FACTS) as beside:
        with pytest.raises(ConflictError):
            await database.write(refuse)
    assert beside.place is None
