"""A notification is there if its change is, and reaches the bus whatever dies or is away."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import trio
from sqlalchemy import Connection

from atoll.bus import Body
from atoll.bus.memory import MemoryBus
from atoll.failures import ConflictError, UnavailableError
from atoll.invariant import InvariantError
from atoll.outbox import deliver_outbox, send_notifications
from atoll.reconciler import Duties
from atoll.sql import Database, DatabaseSettings, notify, open_database
from atoll.world import real_world
from tests.atoll.library.model import SCHEMA
from tests.atoll.library.service import SHELVES


class Listener(MemoryBus):
    """Remembers what it took; takes so many, and then nothing."""

    def __init__(self, takes: int = 1000) -> None:
        super().__init__(real_world(), 10)
        self.takes = takes
        self.taken: list[tuple[str, Body]] = []

    async def notify(self, topic: str, body: Body) -> None:
        await trio.lowlevel.checkpoint()
        if len(self.taken) == self.takes:
            raise UnavailableError("away")
        self.taken.append((topic, body))

    @property
    def names(self) -> list[object]:
        return [body["name"] for _, body in self.taken]


@pytest.fixture
async def database(database_url: str, tmp_path: Path) -> AsyncIterator[Database]:
    settings = DatabaseSettings(url=database_url)
    async with open_database(SCHEMA, settings, tmp_path, real_world()) as database:
        yield database


def put_up(connection: Connection, *names: str) -> None:
    for name in names:
        notify(connection, "library.shelf.created", {"name": name})
        SHELVES.create(connection, {"id": name, "name": name})


async def test_it_commits_with_its_change_or_not_at_all(database: Database) -> None:
    bus = Listener()
    await database.write(put_up, "a", "b")
    with pytest.raises(ConflictError):
        await database.write(put_up, "c", "a")
    assert await send_notifications(database, bus) == {"sent": 2, "is_waiting": False}
    assert bus.names == ["a", "b"]
    assert bus.taken[0][0] == "library.shelf.created"
    assert await send_notifications(database, bus) == {"sent": 0, "is_waiting": False}
    with pytest.raises(InvariantError):
        await database.read(notify, "library.shelf.created", {})


async def test_what_the_bus_does_not_take_waits(database: Database) -> None:
    bus = Listener(takes=1)
    await database.write(put_up, "a", "b")
    assert await send_notifications(database, bus) == {"sent": 1, "is_waiting": True}
    bus.takes = 10
    await send_notifications(database, bus)
    assert bus.names == ["a", "b"]


async def test_whoever_dies_before_the_end_tells_the_same_again(database: Database) -> None:
    await database.write(put_up, "a")

    class Deadly(Listener):
        async def notify(self, topic: str, body: Body) -> None:
            await super().notify(topic, body)
            raise KeyboardInterrupt

    dying, bus = Deadly(), Listener()
    with pytest.raises(KeyboardInterrupt):
        await send_notifications(database, dying)
    await send_notifications(database, bus)
    assert dying.taken == bus.taken
    assert len(str(bus.taken[0][1]["message_id"])) == 32


async def test_it_is_sent_at_once(database: Database, nursery: trio.Nursery) -> None:
    bus, duties = Listener(), Duties(real_world())
    deliver_outbox(duties, "library", database, bus)
    nursery.start_soon(duties.run)
    with trio.fail_after(4):  # less than its interval
        for name in ("a", "b"):
            await database.write(put_up, name)
            while name not in bus.names:
                await trio.sleep(0.01)
