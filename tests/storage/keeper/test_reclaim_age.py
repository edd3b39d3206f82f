"""A device without a vote does not bring back what was deleted longer ago than the reclaim age."""

from __future__ import annotations

import pytest

from storage.model.listing import Query
from storage.model.version_rows import VersionQuery
from storage.placement.voters import Placement, Way
from storage.proxy.engine import Versioning
from storage.reaper.due import settle_due
from tests.storage.keeper.test_collection_return import PLAIN, container_of, forget
from tests.storage.keeper.test_replicator import pass_time, replicator_of
from tests.storage.memory_store import BytesBody, build_ring, memory_store

RECLAIM_AGE_S = 3600
FOURTH = 3


def place(env, voters, way=None):
    """Use this many devices; with a way, the fourth is being added."""
    ring, four, known = build_ring(voters, voters), build_ring(4, 4), env.placement.known
    change = () if way is None else (Placement(four, four, {0: four}, known), way)
    env.placement.adopt(Placement(ring, ring, {0: ring}, known, *change))


async def create(env):
    for name in ("c", "empty"):
        await env.store.create_container("a", name, {})
    container = await container_of(env)
    await env.store.put_object(container, "plain", PLAIN, BytesBody(b"x"))
    await env.store.put_object(
        container, "versioned", PLAIN, BytesBody(b"x"), versioned=Versioning.ENABLED
    )
    await env.store.accounts.collect()


async def delete(env):
    container = await container_of(env)
    for entry in await env.store.list_versions(container, VersionQuery()):
        await env.store.delete_version(container, entry.name, entry.version)
    await env.store.delete_container("a", "empty")
    await env.store.accounts.collect()


async def reclaim(env):
    pass_time(env, 2 * RECLAIM_AGE_S)
    return await settle_due(env.world, env.store, [one.replica for one in env.devices.values()])


async def remains(env):
    """Return the deleted names that any read still finds."""
    store, container = env.store, await container_of(env)
    return {
        "objects": [one for one in ("plain", "versioned") if await store.object(container, one)],
        "rows": [one.name for one in await store.list_objects(container, Query())],
        "versions": [one.name for one in await store.list_versions(container, VersionQuery())],
        "containers": [one.name for one in await store.list_containers("a", Query(marker="c"))],
    }


NOTHING = {"objects": [], "rows": [], "versions": [], "containers": []}


@pytest.mark.parametrize("absent", range(FOURTH))
async def test_deletions_outlast_a_long_filling(autojump_clock, absent):
    """The newcomer gets no writes, and its next pass may start only after the reclaim age."""
    async with memory_store(devices=4, replicas=4) as env:
        place(env, 3)
        await create(env)
        place(env, 3, Way())
        pass_time(env, 60)
        assert (await replicator_of(env, FOURTH).run_once()).records_pulled == 2
        await delete(env)
        await reclaim(env)

        place(env, 3, Way(joined=1))
        env.devices[absent].replica.failed = "away"  # so each majority includes the newcomer
        assert await remains(env) == NOTHING

        env.devices[absent].replica.failed = None
        await replicator_of(env, FOURTH).run_once()
        report = await reclaim(env)
        assert report.reclaimed
        assert not report.postponed


async def test_a_former_voter_does_not_list_a_deleted_container_again(autojump_clock):
    async with memory_store(devices=4, replicas=4) as env:
        await create(env)
        place(env, 3)
        await delete(env)
        assert (await reclaim(env)).reclaimed
        forgotten = await forget(env, FOURTH) + await forget(env, FOURTH)
        assert await remains(env) == NOTHING
        assert forgotten == 3  # the account and both containers
