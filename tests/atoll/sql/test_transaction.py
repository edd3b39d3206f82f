"""Transactions, their callers, and the runner that commits them and waits for changes."""

import pytest
import trio

from atoll.failures import NotFoundError
from atoll.sql import DatabaseSettings, open_database
from atoll.sql.runner import TransactionRunner
from atoll.sql.transaction import SYSTEM, Caller, Transaction
from atoll.world import real_world
from tests.atoll.library.model import SCHEMA
from tests.atoll.library.service import SHELVES

SHELF = SHELVES.table
WORLD = real_world()


class Runner(TransactionRunner):
    commits = 0

    def new_transaction(self, connection, caller):
        return Transaction(connection=connection, random=WORLD.random, now_ms=0, caller=caller)

    def committed(self, _tx):
        self.commits += 1


@pytest.fixture
async def runner(tmp_path):
    async with open_database(SCHEMA, DatabaseSettings(), tmp_path, WORLD) as database:
        yield Runner(database)


@pytest.mark.parametrize(
    ("caller", "visible"),
    [
        (Caller(), False),
        (Caller(project_id="b"), False),
        (Caller(project_id="a"), True),
        (SYSTEM, True),
    ],
)
def test_a_caller_is_no_administrator_by_default(caller, visible):
    tx = Transaction(connection=None, random=WORLD.random, now_ms=0, caller=caller)
    assert tx.can_see({"project_id": "a"}) is visible


async def test_rows_are_created_found_changed_and_removed(runner):
    def scenario(tx):
        art, maps = (tx.create(SHELF, name=name, room=7) for name in ("art", "maps"))
        assert tx.get(SHELF, art["id"]) == art
        assert tx.by_id(SHELF, [maps["id"], None, "unknown"]) == {maps["id"]: maps}
        tx.change(SHELF, maps["id"], room=8)
        assert tx.where(SHELF, room=7) == [art]
        assert (tx.count(SHELF), tx.count(SHELF.select(), room=8)) == (2, 1)
        tx.remove(SHELF, art["id"])
        assert not tx.exists(SHELF.c.room == 7)
        with pytest.raises(NotFoundError, match=f"shelves: {art['id']}"):
            tx.get(SHELF, art["id"])

    await runner.write(SYSTEM, scenario)
    assert runner.commits == 1


async def test_a_failed_write_is_rolled_back(runner):
    with pytest.raises(NotFoundError):
        await runner.write(SYSTEM, lambda tx: (tx.create(SHELF, name="art"), tx.get(SHELF, "0")))
    assert (await runner.read(SYSTEM, Transaction.count, SHELF), runner.commits) == (0, 0)


@pytest.mark.parametrize("about", ["", "art"])
async def test_a_commit_wakes_until_without_polling(runner, about):
    has_read = trio.Event()

    def find(tx):
        row = tx.row(SHELF.select())
        token.run_sync_soon(has_read.set)
        return row

    def add(tx):
        tx.create(SHELF, name="art")
        tx.changed.add("art")

    async def add_later():
        await has_read.wait()
        await runner.write(SYSTEM, add)

    token = trio.lowlevel.current_trio_token()
    with trio.fail_after(20):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(add_later)
            assert (await runner.until(find, about=about, poll_s=60))["name"] == "art"
