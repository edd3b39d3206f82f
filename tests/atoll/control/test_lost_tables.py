"""The services' tables outlive a lone node's system disk, and the majority of a cluster."""

import random
import shutil
from types import SimpleNamespace

import pytest
import trio

from atoll.config import Config
from atoll.control.backups.newest import fetch_newest
from atoll.control.backups.write_through import WriteThrough
from atoll.errors import OperatorError
from atoll.failures import UnavailableError
from atoll.sql.journal import last_sequence
from storage.administration import survivors
from storage.fleet.recovery import Census
from tests.atoll.control.logged_cluster import logged_cluster

pytestmark = pytest.mark.slow


def saver_of(node):
    return WriteThrough(node.store, Config(), node.data, node.world)


async def restored(node):
    folders, warnings = (node.data / "sql", node.data / "new"), []
    arguments = node.world, node.log, node.log._copies(), *folders, warnings.append
    await fetch_newest(*arguments, skips_damaged_log=False)
    assert warnings[0].endswith("except those of a")
    return node.shelves(folder="new")


async def test_saved_changes_survive_the_files_and_a_start_on_new_tables(tmp_path):
    async def add(shelf, saver):
        await services.add(shelf)
        await saver.save("a")

    async with logged_cluster(tmp_path) as cluster:
        cluster.has_several_nodes, node = False, cluster.node("one")
        savers = saver_of(node), saver_of(node)
        async with node.serve() as services:
            await add("first", savers[0])
            node.store.is_away = True
            with pytest.raises(UnavailableError, match="is not in the store"):
                await add("unconfirmed", savers[0])
            node.store.is_away = False
            async with trio.open_nursery() as nursery:
                for number in range(6):
                    nursery.start_soon(add, str(number), savers[number % 2])
        shutil.rmtree(node.data / "sql")
        async with node.serve(epoch=2000) as services:
            await add("stray", saver_of(node))
        assert await restored(node) == {"first", "unconfirmed", *"012345"}


@pytest.mark.parametrize(
    ("follows", "gaps", "kept"),
    [(True, "bd", "abcd"), (False, "b", "a"), (False, "cd", "ab"), (False, "", "abcd")],
)
async def test_a_log_with_gaps_is_salvaged(tmp_path, follows, gaps, kept):
    async with logged_cluster(tmp_path) as cluster:
        lost, survivor, standby = map(cluster.node, ("lost", "survivor", "standby"))
        sequences, warnings = {}, []
        async with lost.serve() as services:
            for shelf in "abcd":
                await services.add(shelf)
                sequences[shelf] = await lost.log._slots.last_sequence()
        for node in (standby, survivor)[: 1 + follows]:
            await node.log.follow()
        for shelf in gaps:
            await lost.store.delete("log", f"{sequences[shelf] - 1:05}")
        for _ in range(2):
            await survivor.log.salvage(survivor.data / "new", warnings.append)
        assert bool(warnings) == (gaps == "b")
        await survivor.log.publish(survivor.data / "new", 2000)
        for node in (standby, survivor):
            async with node.serve() as services:
                assert await services.shelves() == set(kept)


async def test_a_recovery_must_run_on_the_survivor_with_the_newest_tables(tmp_path, monkeypatch):
    async with logged_cluster(tmp_path) as cluster:
        nodes = {name: cluster.node(name) for name in ("active", "standby", "plain")}
        for name, node in nodes.items():
            node.node = SimpleNamespace(identity=SimpleNamespace(address=name))
        monkeypatch.setattr(survivors, "call", lambda _, at, __: survivors.report_tables(nodes[at]))
        census = Census(None, {name: {"roles": []} for name in nodes}, False)
        async with nodes["active"].serve() as services:
            await nodes["standby"].log.follow()
            await services.add("newer than the folder's mark")
            await survivors.require_newest_tables(nodes["active"], census)
            for name in ("standby", "plain"):
                with pytest.raises(OperatorError, match="node active has a newer copy"):
                    await survivors.require_newest_tables(nodes[name], census)
            await nodes["standby"].log.follow()
            await survivors.require_newest_tables(nodes["standby"], census)
        (nodes["standby"].data / "sql/a.sqlite").unlink()
        assert last_sequence(cluster.world.disk, nodes["standby"].data / "sql") == 0


async def test_a_large_file_is_stored_as_a_difference_by_several_writers(tmp_path):
    chance = random.Random(1)
    image, stored = bytearray(chance.randbytes(100_000) + bytes(1_000_000)), set()

    async def change(writer):
        start = chance.randrange(len(image))
        image[start : start + 5000] = chance.randbytes(5000)
        stored.add(bytes(image))
        await writer.put("file", lambda: bytes(image))

    async def check(*_):
        assert await writers[0].get("file", 0) in stored  # a crash here would lose nothing

    async with logged_cluster(tmp_path) as cluster:
        node = cluster.node("one")
        writers = [node.log._copies().latest for _ in range(3)]
        await change(writers[0])
        node.store.hook, bases = check, set()
        for _ in range(9):
            await change(writers[0])
            head, base = await node.store.list("latest", limit=9)
            assert head.size_bytes < base.size_bytes / 2
            bases.add(base.name)
        assert len(bases) == 2
        node.store.hook = None
        async with trio.open_nursery() as nursery:
            for writer in writers:
                nursery.start_soon(change, writer)
        assert await writers[0].get("file", 0) == image
        assert len(await node.store.list("latest", limit=9)) == 2
