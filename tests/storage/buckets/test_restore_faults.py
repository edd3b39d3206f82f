"""A restore that meets a fault says so, loses nothing, and can be repeated."""

import pytest
import trio

from atoll.aws.s3_client import RemoteS3Error
from atoll.http.client import HttpFailedError
from storage.buckets import restore as restore_module
from storage.buckets.keep_deleted import keep_deleted, read_protection, set_versioning
from storage.model.quotas import CONTAINER_BYTES
from storage.proxy.registers.reachable import for_reader
from storage.proxy.registers.writes import Writes
from storage.s3.bucket_details import DETAILS
from storage.s3.objects import keep_alive
from tests.storage.buckets.accident import CHANGES, PLACE, before_accident, contents
from tests.storage.buckets.test_restore import version_ids
from tests.storage.minority import only_dead
from tests.storage.proxy.test_full_devices import fill

pytestmark = pytest.mark.slow
THREE = {"devices": 3, "replicas": 3}
KEYS = "deleted", "new", "overwritten", "parts", "parts", "parts", "parts", "relabelled"
"""What the command writes, in order: `parts` takes an upload with two parts."""


@pytest.fixture
def one_by_one(monkeypatch):
    monkeypatch.setattr(restore_module, "AT_ONCE", 1)


async def set_quota(s3, spare_bytes):
    store = s3.memory.store
    used = (await store.counters(await store.container(*PLACE))).size_bytes
    await store.update_container(*PLACE, {CONTAINER_BYTES: str(used + spare_bytes)})


async def uploads(accident):
    answer = await accident.bucket.request("GET", query={"uploads": ""})
    return answer.body.count(b"<UploadId>")


async def check_stopped(accident, result, *phrases):
    """Check that the command failed, and counted exactly what it did."""
    assert not result.is_complete
    for phrase in phrases:
        assert phrase in result.output, result.output
    versions = await version_ids(accident.bucket)
    assert versions >= accident.versions
    added = [etag for _, _, etag in versions - accident.versions]
    assert f"\n{len(added) - added.count('')} restored" in result.output
    assert f"{added.count('')} deleted, 0 skipped" in result.output
    assert not await uploads(accident)


@pytest.mark.sample(write=[5], is_slow=[False])
@pytest.mark.parametrize("is_slow", [False, True])
@pytest.mark.parametrize("write", [0, 2, 3, 4, 5, 6, 7])
@pytest.mark.usefixtures("one_by_one")
async def test_the_disks_fill_up(write, is_slow, monkeypatch, autojump_clock):
    async with before_accident(**THREE) as (s3, accident):
        await accident.happen()
        if is_slow:  # the error then comes with status 200
            monkeypatch.setattr(keep_alive, "PATIENCE_S", 0)

        async def fill_up():
            fill(s3.memory, 3)

        accident.at_write(write, fill_up)
        stop = f"stopped at {KEYS[write]}:"
        await check_stopped(accident, await accident.restore(), stop, "not enough space")
        fill(s3.memory, 3, 0)
        await accident.undo()


@pytest.mark.sample(spare_bytes=[7000])
@pytest.mark.parametrize("spare_bytes", [0, 2500, 4000, 7000, 8100])
async def test_the_quota_is_reached(spare_bytes, autojump_clock):
    async with before_accident() as (s3, accident):
        await accident.happen()
        await set_quota(s3, spare_bytes)
        result = await accident.restore()
        await check_stopped(accident, result, "stopped at ", "QuotaExceeded", "Raise the quota")
        await s3.memory.store.update_container(*PLACE, {CONTAINER_BYTES: "100000"})
        await accident.undo()


@pytest.mark.long
async def test_the_period_changes_at_the_quota_but_not_on_full_disks(autojump_clock):
    async with before_accident(**THREE) as (s3, accident):
        await set_quota(s3, 0)
        await keep_deleted(accident.bucket, 3)
        fill(s3.memory, 3)
        with pytest.raises(RemoteS3Error, match="not enough space"):
            await keep_deleted(accident.bucket, 1)
        protection = await read_protection(accident.bucket)
        assert (protection.is_on, protection.days) == (True, 3)
        await accident.bucket.request("DELETE", "deleted")
        fill(s3.memory, 3, 0)
        await s3.memory.store.update_container(*PLACE, {CONTAINER_BYTES: "100000"})
        await trio.sleep(1)
        assert (await accident.restore()).is_complete
        assert await contents(accident.bucket) == accident.expected


@pytest.mark.sample(dead=[1], write=[2])
@pytest.mark.parametrize("write", [0, 2, 5])
@pytest.mark.parametrize("dead", [1, 2])
async def test_a_node_dies_and_another_has_missed_the_mistake(dead, write, autojump_clock):
    async with before_accident(**THREE) as (s3, accident):
        only_dead(s3, 0)
        await accident.happen()
        only_dead(s3)

        async def die():
            only_dead(s3, dead)

        accident.at_write(write, die)
        await accident.undo()
        only_dead(s3, 3 - dead)
        await accident.check()


@pytest.mark.long
@pytest.mark.parametrize("dead", range(3))
@pytest.mark.parametrize("write", range(8))
@pytest.mark.usefixtures("one_by_one")
async def test_two_nodes_die(write, dead, autojump_clock):
    async with before_accident(**THREE) as (s3, accident):
        await accident.happen()

        async def die():
            only_dead(s3, 1, 2)

        accident.at_write(write, die)
        result = await accident.restore()
        assert not result.is_complete
        assert f"stopped at {KEYS[write]}: the store answered 503" in result.output
        only_dead(s3, dead)
        await accident.undo()


async def test_a_lone_replica_that_has_missed_the_mistake_is_not_believed(autojump_clock):
    for_reader.set(True)  # as a worker does for a GET
    async with before_accident(**THREE, policies=["3,available"]) as (s3, accident):
        only_dead(s3, 0)
        await accident.happen()
        only_dead(s3, 1, 2)
        await trio.sleep(1)
        stale = await s3.clients["test:tester"].request("GET", "/photos/deleted")
        assert stale.status == 200, "other clients see the past"
        with pytest.raises(RemoteS3Error, match="503"):
            await accident.restore()


async def test_a_lone_replica_does_not_confirm_that_versioning_is_enabled(autojump_clock):
    for_reader.set(True)
    async with before_accident(**THREE, policies=["3,available"]) as (s3, accident):
        only_dead(s3, 0)
        await set_versioning(accident.bucket, is_on=False)
        only_dead(s3, 1, 2)
        await trio.sleep(1)
        with pytest.raises(RemoteS3Error, match="503"):
            await set_versioning(accident.bucket, is_on=True)


async def test_a_listed_delete_marker_of_a_failed_deletion_is_not_believed(
    monkeypatch, autojump_clock
):
    async with before_accident(**THREE) as (s3, accident):
        await accident.put("new", 300, "new")
        send = Writes.send

        async def reach_one_device(*arguments, **options):
            only_dead(s3, 1, 2)
            await send(*arguments, **options)

        with monkeypatch.context() as patch:
            patch.setattr(Writes, "send", reach_one_device)
            with pytest.raises(RemoteS3Error, match="503"):
                await accident.bucket.request("DELETE", "new")
        only_dead(s3, 2)
        listed = [one.is_delete_marker async for one in accident.bucket.versions("new")]
        assert listed == [True, False]
        assert (await accident.restore()).is_complete
        only_dead(s3, 0)
        with pytest.raises(RemoteS3Error, match="NoSuchKey"):
            await accident.bucket.request("GET", "new")
        assert await contents(accident.bucket) == accident.expected


async def test_a_listed_delete_marker_that_no_read_finds_is_reported(autojump_clock):
    async with before_accident() as (_, accident):
        await accident.put("new", 300, "new")
        await accident.bucket.request("DELETE", "new")
        send = accident.send

        async def miss_marker(method, *request):
            answer = await send(method, *request)
            return answer._replace(status=404) if method == "HEAD" else answer

        accident.send = miss_marker
        result = await accident.restore()
        assert not result.is_complete
        assert "new  It is listed as deleted, but that deletion has not finished" in result.output


async def test_a_node_of_an_older_release_answers_after_the_first_changes(
    monkeypatch, autojump_clock
):
    monkeypatch.setattr(restore_module, "BATCH_SIZE", 2)
    async with before_accident() as (_, accident):
        await accident.happen()
        send = accident.send

        async def ignore_details(method, bucket, key, query, headers, body):
            known = {name: text for name, text in headers.items() if name != DETAILS}
            return await send(method, bucket, key, query, known, body)

        async def switch_nodes():  # as a load balancer may
            accident.send = ignore_details

        accident.at_write(0, switch_nodes)
        await check_stopped(accident, await accident.restore(), "1 restored", "0.5.0 or later")


@pytest.mark.sample(write=[0])
@pytest.mark.parametrize("write", range(8))
@pytest.mark.usefixtures("one_by_one")
async def test_the_answer_to_a_write_is_lost(write, monkeypatch, autojump_clock):
    async with before_accident() as (_, accident):
        await accident.happen()
        (client,) = accident.connection._clients
        send = client.send

        async def lose_answer(*request):
            monkeypatch.setattr(client, "send", send)
            await send(*request)
            raise HttpFailedError("the connection was reset")

        async def break_connection():
            monkeypatch.setattr(client, "send", lose_answer)

        accident.at_write(write, break_connection)
        result = await accident.restore()
        assert result.is_complete, result.output
        assert "4 restored" in result.output
        assert await contents(accident.bucket) == accident.expected


@pytest.mark.sample(write=[5])
@pytest.mark.parametrize("write", range(8))
@pytest.mark.usefixtures("one_by_one")
async def test_the_command_is_killed(write, autojump_clock):
    async with before_accident() as (_, accident):
        await accident.happen()
        with trio.CancelScope() as process:

            async def die():
                accident.before_write = trio.sleep_forever  # so it cannot abort its upload
                process.cancel()
                await trio.sleep_forever()

            accident.at_write(write, die)
            await accident.restore()
        assert len(await version_ids(accident.bucket)) < len(accident.versions) + CHANGES
        accident.before_write = trio.lowlevel.checkpoint
        result = await accident.restore()
        assert result.is_complete
        await accident.check()
        assert await uploads(accident) == (write in (4, 5, 6)), "as the manual says"
