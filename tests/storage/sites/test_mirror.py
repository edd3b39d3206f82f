"""What a standby must keep in situations that the simulation reaches rarely or never."""

from datetime import timedelta

import pytest
import trio

from storage.model.due import owed_row_key
from storage.model.errors import OutcomeUnknownError
from storage.model.mutation import OweRow, PutAccount, PutObject
from storage.model.object import object_prefix
from storage.model.sites import Subject
from storage.model.timestamp import ZERO, at_milliseconds
from storage.sites import mirror
from storage.sites.unlisted import unlisted_versions
from storage.sites.versions import Versions
from tests.storage.s3.s3_harness import ApiError
from tests.storage.sites import test_standby
from tests.storage.sites.test_standby import CORS, assert_equal
from tests.storage.sites.two_sites import VERSIONED, two_sites

pytestmark = pytest.mark.slow
sites = test_standby.sites

ACCOUNT = "AUTH_test"


async def test_an_account_is_deleted_only_after_its_last_bucket(sites, autojump_clock):
    a, b = sites
    await b.follow(a)
    await a.store.delete_account(ACCOUNT)
    await b.catch_up()
    assert await b.store.accounts.find(ACCOUNT)
    await a.store.delete_container(ACCOUNT, "photos")
    await b.catch_up()
    assert await b.store.accounts.find(ACCOUNT) is None


async def test_a_bucket_that_was_replaced_unnoticed_keeps_nothing_old(sites, autojump_clock):
    a, b = sites
    await a.call("PutBucketVersioning", **VERSIONED)
    await a.call("PutBucketCors", CORSConfiguration=CORS)
    version = await a.put("key", b"old")
    await b.follow(a)
    a.is_cut = True
    await a.call("DeleteObject", "key", VersionId=version)
    await a.call("DeleteBucket")
    await a.call("CreateBucket")
    await a.put("key", b"new")
    a.is_cut = False
    await assert_equal(a, b)
    assert await b.get("key") == b"new"


async def test_an_interrupted_deletion_does_not_take_a_later_account(monkeypatch, autojump_clock):
    async with two_sites(devices=3, replicas=3) as (a, b):
        await a.store.update_account(ACCOUNT, {})
        await b.follow(a)
        devices = b.s3.memory.devices

        async def reach_one_device(record):
            mutation = PutAccount(b.store.hasher(ACCOUNT), record)
            await b.store.records.context.voters.write({0: [mutation]}, [0])
            devices[0].replica.failed, a.is_cut = "it is away", True
            raise OutcomeUnknownError("too few devices confirmed it")

        with monkeypatch.context() as patch:
            patch.setattr(b.store.accounts, "_write", reach_one_device)
            await a.store.delete_account(ACCOUNT)
            await trio.sleep(2)
        assert a.is_cut
        await a.call("CreateBucket")
        await a.put("key")
        a.is_cut = False
        await b.catch_up()
        devices[0].replica.failed, devices[1].replica.failed = None, "it is away"
        assert await b.store.accounts.find(ACCOUNT)
        await assert_equal(a, b)


async def test_a_locked_version_keeps_a_bucket_that_the_primary_lacks(sites, autojump_clock):
    a, b = sites
    await a.call("DeleteBucket")
    await b.follow(a)
    await b.operations.promote()
    await a.call("CreateBucket", ObjectLockEnabledForBucket=True)
    until = a.s3.now() + timedelta(days=1)
    await a.put("locked", ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=until)
    await a.put("unlocked")
    await a.follow(b)
    assert await a.keys() == ["locked"]
    assert await a.get("locked") == b"data"
    assert {entry.name async for _, entry in a.operations.recovered()} >= {"locked", "unlocked"}


async def test_an_account_that_is_not_followed_keeps_its_bucket_and_the_name(sites, autojump_clock):
    a, b = sites
    await a.call("DeleteBucket")
    other = b.s3.clients["other:admin"]
    await other.call("CreateBucket", Bucket="photos")
    await other.call("PutObject", Bucket="photos", Key="own", Body=b"own")
    await b.follow(a, ACCOUNT)
    await b.duty._follower._mirror.update([Subject("AUTH_other", "photos")], is_quick=False)
    await a.call("CreateBucket")
    assert not await b.is_complete(8)
    assert "another account" in b.duty.lag().problem
    assert (await other.call("GetObject", Bucket="photos", Key="own"))["Body"].read() == b"own"


@pytest.mark.parametrize("is_versioned", [False, True])
async def test_a_version_that_has_expired_only_here_is_copied_again(
    sites, is_versioned, autojump_clock
):
    a, b = sites
    if is_versioned:
        await a.call("PutBucketVersioning", **VERSIONED)
    await b.follow(a)
    await a.put("key")
    bucket = await a.store.container(ACCOUNT, "photos")
    record = await a.store.object(bucket, "key")
    expiry = {"x-delete-at": str(a.site.now_ms() // 1000 + 5)}
    expiring = record._replace(system={**record.system, **expiry})
    await Versions(a.site).amend(bucket, record, expiring)
    await b.catch_up()
    a.is_cut = True
    await Versions(a.site).amend(bucket, expiring, record)
    await trio.sleep(6)
    a.is_cut = False
    await assert_equal(a, b)
    assert await b.get("key") == b"data"


@pytest.mark.parametrize("lookup", ["container", "recent_container"])
async def test_a_copy_is_repeated_if_its_bucket_is_missing_here(
    sites, monkeypatch, lookup, autojump_clock
):
    a, b = sites
    await b.follow(a)
    find = getattr(b.store, lookup)

    async def miss(account, name):
        return None if name == "photos" else await find(account, name)

    monkeypatch.setattr(mirror, "CONTAINERS_KNOWN_MAX", 0)
    with monkeypatch.context() as patch:
        patch.setattr(b.store, lookup, miss)
        await a.call("PutBucketVersioning", **VERSIONED)
        await a.put("key")
        assert not await b.is_complete(2)
    await assert_equal(a, b)


async def test_a_comparison_finds_a_bucket_that_outlived_its_account(sites, autojump_clock):
    a, b = sites
    await a.store.delete_account(ACCOUNT)
    await a.store.create_container(ACCOUNT, "photos", {})
    await a.put("key")
    await b.follow(a)
    assert await b.get("key") == b"data"


@pytest.mark.parametrize("is_set_aside", [False, True])
async def test_a_copy_that_was_stored_without_its_rows_is_listed(
    sites, is_set_aside, monkeypatch, autojump_clock
):
    async def lose_rows_once(groups, *arguments, **options):
        stores = [one for group in groups.values() for one in group if isinstance(one, PutObject)]
        if not any(one.record.name == "key" for one in stores):
            return await write(groups, *arguments, **options)
        monkeypatch.setattr(voters, "write", write)
        await write(dict.fromkeys(groups, stores[:1]), list(groups))
        raise OutcomeUnknownError("too few devices confirmed it")

    a, b = sites
    await b.follow(a)
    if is_set_aside:
        await b.operations.promote()
    a.is_cut = True
    await a.put("key")
    voters = (a if is_set_aside else b).store.records.context.voters
    write, a.is_cut = voters.write, False
    monkeypatch.setattr(voters, "write", lose_rows_once)
    if is_set_aside:
        await a.follow(b)
        assert "key" in [entry.name async for _, entry in a.operations.recovered()]
    else:
        await b.catch_up()
        assert await b.keys() == ["key"]
    assert voters.write is write


@pytest.mark.parametrize("is_versioned", [False, True])
async def test_a_write_that_is_listed_after_the_comparison_is_copied(
    sites, is_versioned, monkeypatch, autojump_clock
):
    async def lose_rows(groups, *arguments, **options):
        stores = [one for group in groups.values() for one in group if isinstance(one, PutObject)]
        if not stores:
            return await write(groups, *arguments, **options)
        await write(dict.fromkeys(groups, stores[:1]), list(groups))
        raise OutcomeUnknownError("too few devices confirmed it")

    a, b = sites
    if is_versioned:
        await a.call("PutBucketVersioning", **VERSIONED)
    voters = a.store.records.context.voters
    write = voters.write
    with monkeypatch.context() as patch:
        patch.setattr(voters, "write", lose_rows)
        with pytest.raises(ApiError, match="Unavailable"):
            await a.put("key")
    await b.follow(a)
    assert await a.keys() == await b.keys() == []
    await a.store.relist(await a.store.container(ACCOUNT, "photos"), "key", [], ZERO)
    await b.catch_up()
    assert await a.keys() == await b.keys() == ["key"]
    assert await b.get("key") == b"data"


async def test_a_comparison_finds_what_a_recreated_account_still_has(sites, autojump_clock):
    a, b = sites
    await a.put("key")
    await a.store.delete_account(ACCOUNT)
    await a.store.update_account(ACCOUNT, {})
    await b.follow(a)
    assert await b.get("key") == b"data"


async def test_a_comparison_finds_what_a_deleted_account_still_has(sites, autojump_clock):
    a, b = sites
    await a.put("key")
    await a.store.delete_account(ACCOUNT)
    await b.follow(a)
    await a.store.create_container(ACCOUNT, "photos", {})
    await assert_equal(a, b)
    assert await b.get("key") == b"data"


@pytest.mark.parametrize("is_versioned", [False, True])
async def test_a_comparison_finds_an_unlisted_write_of_a_former_primary(
    is_versioned, monkeypatch, autojump_clock
):
    async def lose_rows(groups, *arguments, **options):
        noting = {n: group for n, group in groups.items() if isinstance(group[-1], OweRow)}
        await write(noting, list(noting))
        raise OutcomeUnknownError("too few devices confirmed it")

    async with two_sites(devices=4, replicas=1) as (a, b):
        await a.call("CreateBucket")
        if is_versioned:
            await a.call("PutBucketVersioning", **VERSIONED)
        await b.follow(a)
        await b.operations.promote()
        voters, names = a.store.records.context.voters, "abcd"
        write, bucket = voters.write, await a.store.container(ACCOUNT, "photos")
        with monkeypatch.context() as patch:
            patch.setattr(voters, "write", lose_rows)
            for name in names:
                with pytest.raises(ApiError, match="Unavailable"):
                    await a.put(name)
        stored = [name for name in names if await a.store.object(bucket, name)]
        assert stored
        assert await a.keys() == []
        await a.follow(b)
        assert [name for name in names if await a.store.object(bucket, name)] == []
        assert [entry.name async for _, entry in a.operations.recovered()] == stored


async def test_the_search_for_unlisted_writes_allows_the_configured_drift(sites, autojump_clock):
    a, _ = sites
    await a.put("key")
    bucket = await a.store.container(ACCOUNT, "photos")
    record = await a.store.object(bucket, "key")
    a.store.clock.drift_ms_max = 600_000
    prefix = object_prefix(0, a.store.hasher(ACCOUNT, "photos", "key"))
    key = owed_row_key(prefix, at_milliseconds(a.site.now_ms() + 500_000))
    for replica in a.store.records.context.voters.replicas.values():
        await replica.take([OweRow(key, ACCOUNT, "photos", bucket.id, "key", record.created)], 5)
    assert [len(page) async for page in unlisted_versions(a.site, [])] == [1]
