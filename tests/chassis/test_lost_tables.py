"""The services' tables outlive a lone node's system disk, and the majority of a cluster."""

import shutil

import pytest
import trio

from atoll.config import Config
from atoll.control.backups.newest import fetch_newest
from atoll.control.backups.write_through import WriteThrough
from atoll.failures import UnavailableError
from tests.chassis.logged_cluster import logged_cluster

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
