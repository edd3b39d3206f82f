"""A standby's keeper dies during a write, and the next one must finish or undo that write."""

from contextlib import asynccontextmanager
from unittest.mock import AsyncMock

import pytest
import trio

from storage.model.mutation import PutContainer, PutObject
from storage.model.object import NULL_VERSION
from storage.model.sites import Subject, is_following
from storage.sites.mirror import Failure, Mirror, PostponedError
from storage.sites.stale_flags import StaleFlags
from tests.distinct import distinct_bytes
from tests.storage.pauses import paused
from tests.storage.sites import test_standby
from tests.storage.sites.test_standby import assert_equal
from tests.storage.sites.two_sites import VERSIONED, two_sites

pytestmark = pytest.mark.slow
sites = test_standby.sites

BUCKET = "AUTH_test", "photos"


@pytest.fixture
async def replicated_sites():
    async with two_sites(devices=3, replicas=3) as (a, b):
        await a.call("CreateBucket")
        yield a, b


def fail_only(site, failed):
    for number, device in site.s3.memory.devices.items():
        device.replica.failed = "it is away" if number == failed else None


async def stall(*_arguments, **_options):
    await trio.sleep_forever()


def detach_mirror(standby, monkeypatch):
    """Stall the keeper's own updates, and return its mirror."""
    follower = standby.duty._follower
    mirror = follower._mirror
    monkeypatch.setattr(follower, "_mirror", AsyncMock(update=stall, recovery=mirror.recovery))
    return mirror


@asynccontextmanager
async def interrupted(standby, name="key", kind=PutObject):
    """Store the next record of a name on device 0 only, without rows, and stop the keeper."""
    voters = standby.store.records.context.voters
    write, stopped = voters.write, trio.Event()

    async def interrupt(groups, *arguments, **options):
        for mutation in groups.get(0, ()):
            if isinstance(mutation, kind) and mutation.record.name == name:
                await write({0: [mutation]}, [0])
                standby.stop_keeper()
                stopped.set()
                await trio.sleep_forever()
        return await write(groups, *arguments, **options)

    with pytest.MonkeyPatch.context() as patch, trio.fail_after(10):
        patch.setattr(voters, "write", interrupt)
        yield
        await stopped.wait()


@pytest.mark.parametrize("is_versioned", [False, True])
async def test_the_next_keeper_writes_missing_rows(sites, is_versioned, autojump_clock):
    a, b = sites
    if is_versioned:
        await a.call("PutBucketVersioning", **VERSIONED)
    await b.follow(a)
    async with interrupted(b):
        version = (await a.call("PutObject", "key", Body=b"data")).get("VersionId", "null")
    b.restart_keeper()
    await assert_equal(a, b)
    async with interrupted(b):
        await a.call("DeleteObject", "key", VersionId=version)
    b.restart_keeper()
    await assert_equal(a, b)


async def test_a_comparison_does_not_rewrite_rows(sites, monkeypatch, autojump_clock):
    a, b = sites
    await a.put("current")
    await a.put("noncurrent")
    await a.call("PutBucketVersioning", **VERSIONED)
    await a.put("noncurrent")
    await a.call("DeleteObject", "noncurrent")
    await b.follow(a)
    monkeypatch.setattr(b.store, "relist", AsyncMock())
    await b.operations.rescan()
    await b.catch_up()
    b.store.relist.assert_not_called()


@pytest.mark.parametrize("is_versioned", [False, True])
@pytest.mark.parametrize("is_deleted", [False, True])
async def test_a_record_of_an_earlier_bucket_counts_as_absent(
    sites, is_versioned, is_deleted, autojump_clock
):
    a, b = sites
    if is_versioned:
        await a.call("PutBucketVersioning", **VERSIONED)
    await b.follow(a)
    async with interrupted(b):
        version = (await a.call("PutObject", "key", Body=b"old")).get("VersionId", "null")
    await a.call("DeleteObject", "key", VersionId=version)
    await a.call("DeleteBucket")
    await b.store.containers.delete(*BUCKET)  # it seems to be empty
    await a.call("CreateBucket")
    await a.put("key", b"new")
    if is_deleted:
        await a.call("DeleteObject", "key")
    b.restart_keeper()
    await assert_equal(a, b)


async def test_a_minority_copy_does_not_enter_the_next_bucket(
    replicated_sites, monkeypatch, autojump_clock
):
    async def delay_bucket(mirror, subjects, **options):
        results = await update(mirror, [subject for subject in subjects if subject.name], **options)
        return dict.fromkeys(subjects, Failure(PostponedError)) | results

    (a, b), update = replicated_sites, Mirror.update
    await b.follow(a)
    async with interrupted(b):
        await a.put("key")
    fail_only(b, 0)
    await a.call("DeleteObject", "key")
    await a.call("DeleteBucket")
    with monkeypatch.context() as patch:
        patch.setattr(Mirror, "update", delay_bucket)
        b.restart_keeper()
        await trio.sleep(5)
        await a.call("CreateBucket")
    await b.catch_up()
    fail_only(b, 1)
    assert await b.store.object(await b.store.container(*BUCKET), "key") is None


async def test_a_retry_spares_a_bucket_that_the_primary_has_lost(
    sites, monkeypatch, autojump_clock
):
    a, b = sites
    await a.put("last copy")
    await b.follow(a)
    for method in ("container", "trace_container"):
        find = getattr(a.store, method)

        async def lose(*names, find=find):
            return None if names == BUCKET else await find(*names)

        monkeypatch.setattr(a.store, method, lose)
    is_following.set(True)
    await b.duty._follower._mirror.update([Subject(*BUCKET, "key", NULL_VERSION)], is_quick=False)
    assert await b.keys() == ["last copy"]


@pytest.mark.parametrize("has_existed", [False, True])
async def test_a_minority_bucket_does_not_outlive_its_deletion(
    replicated_sites, has_existed, autojump_clock
):
    a, b = replicated_sites
    if has_existed:
        await b.follow(a)
    await a.call("DeleteBucket")
    await (b.catch_up() if has_existed else b.follow(a))
    async with interrupted(b, "photos", PutContainer):
        await a.call("CreateBucket")
    fail_only(b, 0)
    await a.call("DeleteBucket")
    b.restart_keeper()
    await b.catch_up()
    fail_only(b, 1)
    assert await b.store.container(*BUCKET) is None
    assert not (await b.client.call("ListBuckets"))["Buckets"]
    await a.call("CreateBucket")
    await a.put("key")
    await assert_equal(a, b)


async def test_a_tombstone_from_a_fast_clock_does_not_spare_a_later_copy(
    replicated_sites, autojump_clock
):
    a, b = replicated_sites
    await a.put("key")
    await b.follow(a)
    b.s3.memory.world.clock.offset_ns += 8 * 10**9
    await a.call("DeleteObject", "key")
    await trio.sleep(1)
    async with interrupted(b):
        await a.put("key")
    fail_only(b, 0)
    await a.call("DeleteObject", "key")
    b.restart_keeper()
    await b.catch_up()
    fail_only(b, 1)
    assert await b.store.object(await b.store.container(*BUCKET), "key") is None


@pytest.mark.parametrize("is_deleted", [False, True])
async def test_the_row_of_a_replaced_null_version_is_removed(sites, is_deleted, autojump_clock):
    a, b = sites
    await a.put("key")
    await a.call("PutBucketVersioning", **VERSIONED)
    await a.put("key")
    await a.call("PutBucketVersioning", VersioningConfiguration={"Status": "Suspended"})
    await b.follow(a)
    async with interrupted(b):
        await (a.call("DeleteObject", "key", VersionId="null") if is_deleted else a.put("key"))
    b.restart_keeper()
    await assert_equal(a, b)


async def test_nothing_waits_for_the_deletion_of_a_bucket(sites, monkeypatch, autojump_clock):
    async def update(subject, is_quick=False):
        is_following.set(True)
        return (await mirror.update([subject], is_quick=is_quick))[subject]

    a, b = sites
    await a.put("key")
    await b.follow(a)
    mirror = detach_mirror(b, monkeypatch)
    await a.call("DeleteObject", "key")
    await a.call("DeleteBucket")
    first, second = (Subject(*BUCKET, name, NULL_VERSION) for name in ("first", "second"))
    with monkeypatch.context() as patch, trio.fail_after(2):
        patch.setattr(b.store, "delete_version", stall)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(update, first)
            await trio.sleep(1)
            assert await update(second) == Failure(PostponedError)
            assert await update(Subject(*BUCKET), is_quick=True) == Failure(PostponedError)
            nursery.cancel_scope.cancel()
    assert isinstance(await update(second), bytes)
    assert await b.store.container(*BUCKET) is None


async def test_a_locked_record_of_an_earlier_bucket_needs_no_tombstone(sites, autojump_clock):
    a, b = sites
    await a.call("DeleteBucket")
    await a.call("CreateBucket", ObjectLockEnabledForBucket=True)
    await b.follow(a)
    async with interrupted(b):
        put = await a.call("PutObject", "key", Body=b"old", ObjectLockLegalHoldStatus="ON")
    await a.call("PutObjectLegalHold", "key", LegalHold={"Status": "OFF"})
    await a.call("DeleteObject", "key", VersionId=put["VersionId"])
    await a.call("DeleteBucket")
    await b.store.containers.delete(*BUCKET)  # it seems to be empty
    await a.call("CreateBucket")
    b.restart_keeper()
    await assert_equal(a, b)


@pytest.mark.parametrize("is_versioned", [False, True])
async def test_a_listed_record_of_an_earlier_bucket_does_not_block_a_deletion(
    sites, is_versioned, monkeypatch, autojump_clock
):
    a, b = sites
    if is_versioned:
        await a.call("PutBucketVersioning", **VERSIONED)
    await b.follow(a)
    async with interrupted(b):
        version = (await a.call("PutObject", "key", Body=b"old")).get("VersionId", "null")
    await a.call("DeleteObject", "key", VersionId=version)
    await a.call("DeleteBucket")
    await b.store.containers.delete(*BUCKET)  # it seems to be empty
    await a.call("CreateBucket")
    await a.call("PutBucketVersioning", **VERSIONED)
    with monkeypatch.context() as patch:  # as if the deletion was confirmed without a bucket
        patch.setattr("storage.sites.versions.Versions.add_tombstone", AsyncMock())
        b.restart_keeper()
        await b.catch_up()
    # Writes of 0.4.0 listed such a record.
    container, writes = await b.store.container(*BUCKET), b.store.records.writes
    leftover = (await b.store.objects.trace(container, "key"))._replace(container_id=container.id)
    assert leftover.is_data
    target, now = writes.target(container, "key"), b.store.clock.now()
    await writes.list(target, [target.rows.current(leftover, now)])
    await a.call("DeleteBucket")
    await b.catch_up()
    assert await b.store.container(*BUCKET) is None


async def test_a_minority_bucket_becomes_writable_after_a_promotion(
    replicated_sites, autojump_clock
):
    a, b = replicated_sites
    await a.call("DeleteBucket")
    await b.follow(a)
    async with interrupted(b, "photos", PutContainer):
        await a.call("CreateBucket")
    fail_only(b, 0)
    a.is_cut = True
    b.restart_keeper()
    await b.operations.promote()
    await trio.sleep(100)
    fail_only(b, 1)
    assert await b.store.container(*BUCKET)
    await trio.sleep(5)
    assert not (await b.store.container(*BUCKET)).is_read_only


async def test_a_keeper_that_missed_a_demotion_leaves_buckets_read_only(sites, autojump_clock):
    a, b = sites
    await b.follow(a)
    await StaleFlags(b.site, b.indexes).run_once()
    assert (await b.store.container(*BUCKET)).is_read_only


async def test_a_version_waits_if_its_bucket_was_just_created_again(
    sites, monkeypatch, autojump_clock
):
    async def update():
        is_following.set(True)
        assert await mirror.update([subject], is_quick=False) == {subject: Failure(PostponedError)}

    (a, b), subject, body = sites, Subject(*BUCKET, "key", NULL_VERSION), distinct_bytes(100)
    await b.follow(a)
    mirror = detach_mirror(b, monkeypatch)
    await a.call("DeleteBucket")
    async with paused(update, mirror, "_apply_deletion"):
        await a.call("CreateBucket")
        await a.put("key", body)
    b.restart_keeper()
    await assert_equal(a, b)
    assert (await b.call("GetObject", "key"))["Body"].read() == body


async def test_a_bucket_is_deleted_although_a_listed_version_has_just_gone(
    sites, monkeypatch, autojump_clock
):
    async def update(*version):
        is_following.set(True)
        await mirror.update([Subject(*BUCKET, *version)], is_quick=False)

    a, b = sites
    await a.put("key")
    await b.follow(a)
    mirror = detach_mirror(b, monkeypatch)
    await a.call("DeleteObject", "key")
    await a.call("DeleteBucket")
    async with paused(update, b.store, "trace_object"):
        await update("key", NULL_VERSION)
    assert await b.store.container(*BUCKET) is None
