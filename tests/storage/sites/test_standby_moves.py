"""A standby follows its primary while its own bucket moves to another storage policy."""

import pytest

from storage.fleet.move_orders import Order, give_order
from storage.model.container import Move, Stage
from storage.proxy.agreement.leases import run_out
from storage.sites.recovery import Recovery
from tests.storage.proxy.moving_env import Moving
from tests.storage.sites.two_sites import VERSIONED, two_sites

pytestmark = pytest.mark.slow
NAMES = "AUTH_test", "photos"
POLICIES = ("three=3,default", "two=2")


@pytest.fixture
async def sites():
    async with two_sites(devices=3, replicas=3, policies=POLICIES) as (a, b):
        await a.call("CreateBucket")
        await a.call("PutBucketVersioning", **VERSIONED)
        yield a, b


class MovingBucket(Moving):
    async def container(self):
        return await self.store.container(*NAMES)

    async def begin(self):
        for stage in (Stage.SOON, Stage.NOW):
            await self.store.containers.move(await self.container(), Move(stage, 1))
        await run_out()

    async def move_whole(self):
        await give_order(self.store, Order(*NAMES, 1))
        await self.mover().run_once()
        assert (await self.container()).policy == 1


async def test_a_delete_marker_of_a_name_that_the_keeper_has_passed(sites, autojump_clock):
    a, b = sites
    await b.follow(a)
    bucket = MovingBucket(b.s3.memory)
    await bucket.begin()
    await a.call("DeleteObject", "new")
    await b.catch_up()
    container = await bucket.container()
    await b.store.containers.move(container, Move(Stage.DONE, container.policy))
    assert await b.store.current_version(await bucket.container(), "new") is not None


async def test_a_deletion_that_a_whole_move_overtakes(sites, monkeypatch, autojump_clock):
    a, b = sites
    version = {"VersionId": await a.put("o")}
    await b.follow(a)

    async def keep_slowly(*_, **__):
        monkeypatch.undo()
        await MovingBucket(b.s3.memory).move_whole()

    monkeypatch.setattr(Recovery, "keep", keep_slowly)
    await a.call("DeleteObject", "o", **version)
    await b.catch_up()
    assert await b.get("o", **version) == "NoSuchVersion"


async def test_a_version_is_restored_after_its_name_has_moved(sites, autojump_clock):
    a, b = sites
    version = {"VersionId": await a.put("o")}
    await a.put("o", b"newer")
    await b.follow(a)
    await b.operations.promote()
    await a.call("DeleteObject", "o", **version)
    bucket = MovingBucket(a.s3.memory)
    await bucket.begin()
    await a.store.migration.carry(await bucket.container(), "o")
    await a.follow(b)
    assert await a.get("o", **version) == b"data"
