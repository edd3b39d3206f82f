"""A standby keeps what it has when it cannot copy, remove or restore a version."""

import json

import pytest
import trio

from storage.auth.static_users import StaticUsers
from storage.model.errors import UnavailableError
from storage.model.object import NULL_VERSION
from storage.model.sites import Subject, is_following
from storage.proxy.multipart.part_reclaim import PartReclaimer
from storage.sites.versions import Versions
from storage.swift.app import SwiftApp
from storage.swift.settings import SwiftSettings
from tests.distinct import distinct_bytes
from tests.storage.pauses import paused
from tests.storage.sites import test_interrupted_copies, test_standby
from tests.storage.sites.test_interrupted_copies import BUCKET, detach_mirror, fail_only
from tests.storage.sites.test_standby import assert_equal
from tests.storage.sites.two_sites import VERSIONED
from tests.storage.swift import swift_harness

sites = test_standby.sites
replicated_sites = test_interrupted_copies.replicated_sites

OLD, NEW, NEWEST = (distinct_bytes(1000, seed) for seed in ("old", "new", "newest"))


async def swift_client(site):
    world, user = site.store.world, swift_harness.USERS["test:tester"]
    users = StaticUsers(swift_harness.USERS, site.site.secret, world.clock)
    grant = await users.authenticate(user.name, user.key)
    app = SwiftApp(site.store, users, SwiftSettings(), world)
    return swift_harness.Client(app, grant.token, user.account)


async def test_the_segments_of_a_static_large_object_outlive_its_manifest(sites, autojump_clock):
    a, b = sites
    await a.put("first", OLD)
    await a.put("second", NEW)
    manifest = json.dumps([{"path": "/photos/first"}, {"path": "/photos/second"}]).encode()
    swift = await swift_client(a)
    put = await swift("PUT", "photos", "large", query="multipart-manifest=put", body=manifest)
    assert put.status == 201
    await b.follow(a)
    assert await b.get("large") == OLD + NEW
    await a.call("DeleteObject", "large")
    await b.catch_up()
    assert await b.keys() == ["first", "second"]
    assert [await b.get("first"), await b.get("second")] == [OLD, NEW]


async def test_an_object_stays_if_its_successor_loses_a_part_during_the_copy(
    sites, monkeypatch, autojump_clock
):
    async def update():
        is_following.set(True)
        results = await mirror.update([subject], is_quick=False)
        assert "its part 1 is missing" in results[subject].message

    (a, b), subject = sites, Subject(*BUCKET, "key", NULL_VERSION)
    await a.put("key", OLD)
    await b.follow(a)
    mirror = detach_mirror(b, monkeypatch)
    await a.upload("key", [NEW])
    record = await a.store.object(await a.store.container(*BUCKET), "key")
    async with paused(update, Versions, "copy"):
        await a.put("key", NEWEST)
        await PartReclaimer(a.store).reclaim(*BUCKET, "key", record.parts)
    assert await b.get("key") == OLD
    b.restart_keeper()
    await b.catch_up()
    assert await b.get("key") == NEWEST


async def test_removing_an_expired_object_spares_a_later_one(sites, autojump_clock):
    """A keeper has read the expired record, and a client writes before the keeper removes it."""
    site, _ = sites
    swift = await swift_client(site)
    assert (await swift("PUT", "photos", "key", body=OLD, x_delete_after="2")).status == 201
    bucket = await site.store.container(*BUCKET)
    expired = await site.store.object(bucket, "key")
    await trio.sleep(3)
    await site.put("key", NEW)
    with pytest.raises(UnavailableError, match="it has expired here"):
        await Versions(site.site).remove(bucket, expired)
    assert await site.get("key") == NEW


async def test_a_deleted_version_is_restored_only_once_all_devices_are_up(
    replicated_sites, autojump_clock
):
    """Otherwise the absent device would keep the tombstone, and delete the version again."""
    a, b = replicated_sites
    await a.call("PutBucketVersioning", **VERSIONED)
    version = {"VersionId": await a.put("key", OLD)}
    await b.follow(a)
    await b.operations.promote()
    await a.call("DeleteObject", "key", **version)
    fail_only(a, 0)
    await a.operations.follow(await a.examine(b, await b.operations.invite(())))
    assert not await a.is_complete(8)
    assert "needs all devices to be up" in a.duty.lag().problem
    assert await b.get("key", **version) == OLD
    fail_only(a, None)
    await assert_equal(b, a)
    fail_only(a, 1)
    assert await a.get("key", **version) == OLD
