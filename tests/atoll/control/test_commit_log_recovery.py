"""Damaged files, a full log and changes that cannot be repeated never spread to other nodes."""

import shutil

import pytest
import trio

from atoll.sql import ClosedError, DatabaseError
from atoll.sql.changes import SqlStatement
from atoll.sql.journal import commit_statements
from tests.atoll.control.logged_cluster import add_shelf, logged_cluster
from tests.atoll.control.test_commit_log import real_migrations  # noqa: F401

pytestmark = pytest.mark.slow

DAMAGE = {
    "older": lambda file, old: shutil.copy(old, file),
    "missing": lambda file, _old: file.unlink(),
    "garbage": lambda file, _old: file.write_bytes(b"garbage" * 1000),
}


@pytest.mark.sample(damage=["older"], name=["one", "two"])
@pytest.mark.parametrize("name", ["one", "two"])
@pytest.mark.parametrize("damage", DAMAGE)
@pytest.mark.parametrize("restarts", [True, False])
async def test_a_file_that_lacks_commits_is_rebuilt(
    tmp_path, autojump_clock, damage, name, restarts
):
    async with logged_cluster(tmp_path) as cluster:
        nodes = {name: cluster.node(name) for name in ("one", "two")}
        async with nodes["one"].serve(["a"]):
            await nodes["two"].log.follow()
        file = nodes[name].data / "sql" / "a.sqlite"
        old = shutil.copy(file, tmp_path / "old")
        async with nodes["one"].serve(["a"]) as services:
            await services.add("acknowledged")
            await trio.sleep(1)  # until the writer has seen the commit
            await services.log.run_once()
            await nodes["two"].log.follow()
        DAMAGE[damage](file, old)
        if restarts:
            nodes[name].restart()
        async with nodes[name].serve(["a"]) as services:
            assert await services.shelves() == {"acknowledged"}
        assert (nodes[name].data / "sql.before").exists()


async def test_the_services_open_on_a_full_log(tmp_path, autojump_clock):
    async def fill():
        for number in range(64):
            await services.add(f"{number}")

    async with logged_cluster(tmp_path) as cluster:
        one, two = cluster.node("one"), cluster.node("two")
        async with one.serve(["a"]) as services:
            with pytest.raises(DatabaseError):
                await fill()
        with trio.fail_after(100):
            async with two.serve(["a", "b"]) as services:  # creates "b" before any duty runs
                await services.add("later")
        assert two.shelves() > one.shelves()


async def test_statements_that_cannot_be_applied_never_enter_the_log(tmp_path, autojump_clock):
    async with logged_cluster(tmp_path) as cluster:
        one, two = cluster.node("one"), cluster.node("two")
        file, statements = one.data / "sql" / "a.sqlite", [SqlStatement("DROP TABLE unknown")]
        async with one.serve(["a"]) as services:
            with pytest.raises(DatabaseError, match="unknown"):
                await commit_statements(services.log, cluster.world.threads, file, statements)
            await services.add("later")
        await two.log.take_over()
        assert two.shelves() == {"later"}


async def test_a_command_changes_a_stopped_cloud_of_one_machine(
    tmp_path, autojump_clock, monkeypatch
):
    async with logged_cluster(tmp_path) as cluster:
        one, cold = cluster.node("one"), cluster.node("cold")
        (one.data / "nodes.json").touch()
        async with one.serve(["a"]) as services:
            await services.add("service")
        async with one.open("a") as command:
            await command.write(add_shelf, "command")
            monkeypatch.setattr("atoll.sql.commands.holder", lambda _lock: 1)
            with pytest.raises(ClosedError, match="try again"):
                await command.write(add_shelf, "while starting")
        one.restart()
        async with one.serve(["a"]) as services:
            await services.add("later")
        await cold.log.take_over()
        assert cold.shelves() == one.shelves() == {"service", "command", "later"}
        assert not (one.data / "sql.before").exists()
