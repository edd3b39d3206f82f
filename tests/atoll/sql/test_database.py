"""Transactions as if one ran after the other, deadlines, and the same on both databases."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import trio
import trio.testing
from sqlalchemy import Connection, Table, func, insert, select, update
from sqlalchemy.exc import DBAPIError, IntegrityError

from atoll.failures import InvalidError
from atoll.fairness.limiter import urgently, working_for
from atoll.sql import (
    BusyError,
    ClosedError,
    Database,
    DatabaseError,
    DatabaseSettings,
    open_database,
)
from atoll.sql.integrity import is_duplicate, is_reference
from atoll.world import real_world
from tests.atoll.library.model import SCHEMA, books, shelves


@pytest.fixture
async def database(database_url: str, tmp_path: Path) -> AsyncIterator[Database]:
    settings = DatabaseSettings(url=database_url, connections=4, deadline_s=60)
    async with open_database(SCHEMA, settings, tmp_path, real_world()) as database:
        yield database


@pytest.fixture
async def impatient(database_url: str, tmp_path: Path) -> AsyncIterator[Database]:
    settings = DatabaseSettings(url=database_url, connections=4, deadline_s=1.0)
    async with open_database(SCHEMA, settings, tmp_path, real_world()) as database:
        yield database


def add_shelf(connection: Connection, name: str, room: int = 1) -> None:
    connection.execute(insert(shelves).values(id=name, name=name, room=room))


def names(connection: Connection) -> list[str]:
    return list(connection.scalars(select(shelves.c.name).order_by(shelves.c.name)))


async def test_what_is_written_is_read(database: Database) -> None:
    await database.write(add_shelf, "a")
    await database.write(add_shelf, "b")
    assert await database.read(names) == ["a", "b"]


async def test_nothing_begins_once_it_closes(database: Database) -> None:
    async with trio.open_nursery() as nursery:
        nursery.start_soon(database.write, add_shelf, "a")
        await trio.testing.wait_all_tasks_blocked()
        await database.aclose()
    with pytest.raises(ClosedError):
        await database.read(names)


async def test_an_exception_takes_all_back(database: Database) -> None:
    def add_two(connection: Connection) -> None:
        add_shelf(connection, "a")
        raise LookupError("no")

    with pytest.raises(LookupError):
        await database.write(add_two)
    assert await database.read(names) == []


async def test_a_reader_cannot_write(database: Database) -> None:
    with pytest.raises((DatabaseError, DBAPIError)):
        await database.read(add_shelf, "a")
    assert await database.read(names) == []


async def test_rules_of_tables_hold(database: Database) -> None:
    await database.write(add_shelf, "a")
    with pytest.raises(IntegrityError):
        await database.write(add_shelf, "a")


async def test_what_no_column_can_hold_is_bad_input(database: Database) -> None:
    with pytest.raises(InvalidError):
        await database.write(add_shelf, "big", 2**70)
    assert await database.read(names) == []


async def test_no_value_is_in_an_error(database: Database) -> None:
    await database.write(add_shelf, "hush")
    with pytest.raises(IntegrityError) as failure:
        await database.write(add_shelf, "hush", 4711)
    assert "4711" not in str(failure.value)


async def test_writers_do_not_overlook_each_other(database: Database) -> None:
    """Each reads, then writes what follows from it: none may be lost."""

    def add_next(connection: Connection) -> None:
        count = connection.scalar(select(func.count()).select_from(shelves)) or 0
        add_shelf(connection, f"{count:02}", count)

    async with trio.open_nursery() as nursery:
        for _ in range(12):
            nursery.start_soon(database.write, add_next)
    assert await database.read(names) == [f"{count:02}" for count in range(12)]


async def test_writers_take_turns(database_url: str, tmp_path: Path) -> None:
    """Those of two processes too: none has to begin anew, however many want the same row."""
    settings = DatabaseSettings(url=database_url, connections=4)
    runs = 0

    def fill(connection: Connection) -> None:
        nonlocal runs
        runs += 1
        connection.execute(update(shelves).values(room=shelves.c.room + 1))

    async with (
        open_database(SCHEMA, settings, tmp_path, real_world()) as one,
        open_database(SCHEMA, settings, tmp_path, real_world()) as other,
    ):
        await one.write(add_shelf, "a", 0)
        async with trio.open_nursery() as nursery:
            for _ in range(12):
                nursery.start_soon(one.write, fill)
                nursery.start_soon(other.write, fill)
        assert await one.read(lambda connection: connection.scalar(select(shelves.c.room))) == 24
    assert runs == 24


async def test_readers_see_a_snapshot_and_do_not_wait_for_writers(database: Database) -> None:
    await database.write(add_shelf, "a")
    wrote, seen = trio.Event(), trio.Event()

    def write_slowly(connection: Connection) -> None:
        connection.execute(update(shelves).values(name="b"))
        trio.from_thread.run_sync(wrote.set)
        trio.from_thread.run(seen.wait)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(database.write, write_slowly)
        await wrote.wait()
        assert await database.read(names) == ["a"]
        seen.set()
    assert await database.read(names) == ["b"]


@pytest.mark.sample(database_url=["sqlite"])
@pytest.mark.slow
@pytest.mark.timing
async def test_a_statement_ends_at_its_deadline(impatient: Database) -> None:
    endless = (
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT count(*) FROM n"
    )
    elsewhere = {"mariadb": "SELECT SLEEP(100)"}  # it ends recursions

    def hang(connection: Connection) -> None:
        connection.exec_driver_sql(elsewhere.get(connection.dialect.name, endless))

    with trio.fail_after(10), pytest.raises(DatabaseError):
        await impatient.read(hang)
    assert await impatient.read(names) == []


@pytest.mark.sample(database_url=["sqlite"])
@pytest.mark.slow
@pytest.mark.timing
async def test_a_caller_that_gets_no_turn_gets_an_error(impatient: Database) -> None:
    """All connections are taken for longer than the deadline."""
    release = trio.Event()

    def hold(_connection: Connection) -> None:
        trio.from_thread.run(release.wait)

    async with trio.open_nursery() as nursery:
        for _ in range(4):
            nursery.start_soon(impatient.read, hold)
        await trio.testing.wait_all_tasks_blocked()
        with trio.fail_after(10), pytest.raises(BusyError):
            await impatient.read(names)
        release.set()


async def test_an_unreachable_server_is_at_fault(tmp_path: Path) -> None:
    settings = DatabaseSettings(url=f"postgresql://atoll@/none?host={tmp_path}")
    with pytest.raises(DatabaseError):
        async with open_database(SCHEMA, settings, tmp_path, real_world()):
            pass


async def test_it_is_told_which_rule_a_change_breaks(database: Database) -> None:
    def add(connection: Connection, table: Table, row: dict[str, object]) -> None:
        connection.execute(insert(table).values(row))

    await database.write(add_shelf, "a")
    for table, row, is_told in (
        (shelves, {"id": "a", "name": "b"}, is_duplicate),
        (shelves, {"id": "b", "name": "a"}, is_duplicate),
        (books, {"id": "b", "shelf_id": "none", "title": "t"}, is_reference),
        (shelves, {"id": "b", "name": None}, None),
    ):
        with pytest.raises(IntegrityError) as failure:
            await database.write(add, table, row)
        told = [one for one in (is_duplicate, is_reference) if one(failure.value)]
        assert told == ([is_told] if is_told else []), row


async def test_a_connection_that_breaks_is_the_databases_fault(database: Database) -> None:
    def lose(connection: Connection) -> None:
        connection.connection.driver_connection.close()
        add_shelf(connection, "a")

    with pytest.raises(DatabaseError):
        await database.write(lose)
    await database.write(add_shelf, "b")
    assert await database.read(names) == ["b"]


async def test_reports_go_first_and_projects_take_turns(database: Database) -> None:
    release, order = trio.Event(), []

    async def write(name):
        with urgently() if name == "report" else working_for(name):
            await database.write(lambda _: order.append(name))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(database.write, lambda _: trio.from_thread.run(release.wait))
        for name in ("flood", "flood", "flood", "quiet", "report"):
            await trio.testing.wait_all_tasks_blocked()
            nursery.start_soon(write, name)
        await trio.testing.wait_all_tasks_blocked()
        release.set()
    assert order == ["report", "flood", "quiet", "flood", "flood"]


async def test_the_sole_writer_does_not_wait_behind_its_projects_reads(database):
    release, has_written = trio.Semaphore(0), trio.Event()

    def read(_):
        trio.from_thread.run(release.acquire)

    async with trio.open_nursery() as nursery:
        with working_for("flood"):
            for _ in range(12):
                nursery.start_soon(database.read, read)
            await trio.testing.wait_all_tasks_blocked()
            nursery.start_soon(database.write, lambda _: trio.from_thread.run_sync(has_written.set))
        await trio.testing.wait_all_tasks_blocked()
        release.release()
        with trio.move_on_after(20) as waiting:
            await has_written.wait()
        for _ in range(11):
            release.release()
    assert not waiting.cancelled_caught
