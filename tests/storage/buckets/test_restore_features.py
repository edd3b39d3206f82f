"""A restore works together with shards, storage classes, replication and policy moves."""

import pytest
import trio

from storage.buckets import restore as restore_module
from storage.buckets.keep_deleted import set_versioning
from storage.model.container import Stage
from storage.model.shards import shard_map
from tests.storage.buckets.accident import (
    PLACE,
    Accident,
    before_accident,
    connected,
    contents,
    protected,
)
from tests.storage.buckets.test_restore import version_ids
from tests.storage.proxy.moving_env import move_bucket
from tests.storage.s3.lifecycle.lifecycle_steps import rule, set_rules
from tests.storage.s3.lifecycle.test_s3_storage_classes import ANY_SIZE, POLICIES, transition
from tests.storage.s3.replication import replication_steps as replication
from tests.storage.sharder.shard_steps import replacing, split
from tests.storage.sites.test_standby_moves import MovingBucket
from tests.storage.sites.two_sites import two_sites

pytestmark = pytest.mark.slow
THREE = {"devices": 3, "replicas": 3}
CODED = ("copies=3,default", "coded=ec:2+1")


@pytest.fixture(autouse=True)
def small_batches(monkeypatch):
    """The command then reads further pages of the listing between its writes."""
    monkeypatch.setattr(restore_module, "BATCH_SIZE", 2)


@pytest.mark.sample(write=[1])
@pytest.mark.parametrize("write", range(8))
async def test_shards_are_split_again_during_the_restore(write, autojump_clock):
    async with before_accident() as (s3, accident):
        store = s3.memory.store
        await split(store, b"o", place=PLACE)
        await accident.happen()
        accident.at_write(write, lambda: split(store, b"e", b"overwritten", b"q", place=PLACE))
        await accident.undo()
        assert len(shard_map(await store.container(*PLACE)).active) == 4


@pytest.mark.long
async def test_a_split_lasts_as_long_as_the_restore(autojump_clock):
    async with before_accident(devices=5, replicas=3) as (s3, accident):
        await accident.happen()
        async with replacing(s3.memory.store, PLACE):
            await accident.undo()
        await accident.check()


@pytest.mark.sample(write=[None], storage_class=["GLACIER"])
@pytest.mark.parametrize("storage_class", ["GLACIER", "STANDARD_IA"])
@pytest.mark.parametrize("write", [None, *range(8)])
async def test_old_versions_return_from_a_tier(write, storage_class, autojump_clock):
    async with before_accident(**THREE, policies=POLICIES) as (s3, accident):
        moves = [{"NoncurrentDays": 30, "StorageClass": storage_class}]
        archive = rule(Filter=ANY_SIZE, NoncurrentVersionTransitions=moves)
        await set_rules(s3.clients["test:tester"], archive, bucket="photos")
        await accident.happen()
        s3.memory.world.clock.skipped_s += 32 * 86_400
        reports = []

        async def move():
            reports.append(await transition(s3, 0))

        if write is None:
            await move()
        else:
            accident.at_write(write, move)
        await accident.undo()
        assert [(report.moved, report.failed) for report in reports] == [(4, 0)]
        assert "0 skipped, 6 unchanged" in (await accident.restore()).output


@pytest.mark.long
@pytest.mark.parametrize("markers", ["Enabled", "Disabled"])
@pytest.mark.parametrize("is_behind", [False, True])
async def test_the_destination_of_replication_follows(is_behind, markers, autojump_clock):
    async with before_accident() as (s3, accident):
        copies = accident.connection.bucket("copies")
        await copies.request("PUT")
        await set_versioning(copies, is_on=True)
        everything = replication.rule(DeleteMarkerReplication={"Status": markers})
        await replication.replicate(s3.clients["test:tester"], everything)
        await accident.fill()
        await accident.happen()
        if not is_behind:
            await replication.settle(s3)
            assert "new" in await contents(copies)
        await accident.undo()
        await replication.settle(s3)
        copied = await contents(copies)
        if markers == "Disabled":
            del copied["new"]
        assert copied == accident.expected


@pytest.mark.long
@pytest.mark.parametrize("is_promoted", [False, True])
async def test_both_sites_end_up_equal(is_promoted, autojump_clock):
    async with two_sites() as (a, b), connected(a.s3) as to_a, connected(b.s3) as to_b:
        at_a, at_b = await protected(to_a), Accident(to_b)
        await b.follow(a)
        await at_a.fill()  # a site vouches only for the time since it has had the bucket
        await at_a.happen()
        await b.catch_up()
        at_b.time, at_b.expected, at_b.versions = at_a.time, at_a.expected, at_a.versions
        refused = await at_b.restore()
        assert not refused.is_complete
        assert "Write to the primary" in refused.output, refused.output
        assert await version_ids(at_b.bucket) == at_a.versions
        if is_promoted:
            await b.operations.switch()
            await a.follow(b)
        await (at_b if is_promoted else at_a).undo()
        standby = a if is_promoted else b
        await standby.catch_up()
        await (at_a if is_promoted else at_b).check()
        assert await standby.differences() == []


@pytest.mark.sample(write=[4])
@pytest.mark.parametrize("write", range(8))
async def test_a_whole_move_to_erasure_coding_overtakes_the_restore(write, autojump_clock):
    async with before_accident(**THREE, policies=CODED) as (s3, accident):
        await accident.happen()
        accident.at_write(write, lambda: move_bucket(s3.memory, *PLACE, 1))
        await accident.undo()
        assert (await s3.memory.store.container(*PLACE)).policy == 1


@pytest.mark.long
@pytest.mark.parametrize("stage", Stage)
async def test_a_restore_in_each_stage_of_a_move(stage, autojump_clock):
    async with before_accident(**THREE, policies=CODED) as (s3, accident):
        await accident.happen()
        results = []

        async def at(reached):
            if reached == stage:
                results.append(await accident.restore())

        await MovingBucket(s3.memory, at).move_whole()
        assert {result.is_complete for result in results} == {True}
        await accident.check()


@pytest.mark.long
@pytest.mark.parametrize("write", range(8))
async def test_a_move_runs_beside_the_restore(write, autojump_clock):
    async with before_accident(**THREE, policies=CODED) as (s3, accident):
        await accident.happen()
        async with trio.open_nursery() as nursery:
            copying = trio.Event()

            async def at(stage):
                if stage == Stage.NOW:
                    copying.set()

            async def start():
                nursery.start_soon(MovingBucket(s3.memory, at).move_whole)
                await copying.wait()

            accident.at_write(write, start)
            result = await accident.restore()
        assert result.is_complete, result.output
        await accident.check()
