"""A standby's keeper that resumes after a forced promotion must not undo what clients wrote.

Its machine was suspended, so its clock stood still, and it believes that it still has the lease.
"""

import math
from contextlib import asynccontextmanager
from functools import partial

import pytest
import trio

from atoll.features import FixedFeatures
from storage.auth.access_keys import AccessKeys
from storage.auth.users_file import User
from storage.model.features import SITE_MARKS
from storage.model.reserved import ACCESS_KEYS, SYSTEM_ACCOUNT
from storage.model.sites import is_following
from storage.proxy.engine import Attributes, BytesBody
from storage.proxy.listings.accounts import Accounts
from storage.proxy.store import Store
from storage.sites import lease
from storage.sites.mirror import Mirror
from storage.sites.site_duty import SiteDuty
from storage.sites.versions import Versions
from tests.storage.sites import test_standby
from tests.storage.sites.two_sites import VERSIONED

pytestmark = pytest.mark.slow
sites = test_standby.sites

ACCOUNT = "AUTH_test"


@pytest.fixture(params=[(), (SITE_MARKS,)], ids=["upgraded", "upgrading"])
def promoted(sites, monkeypatch, request):
    """Suspend the keeper at its next call of a method, and resume it after a block of writes."""
    primary, standby = sites
    standby.store.features = FixedFeatures(request.param)
    monkeypatch.setattr(lease, "LEASE_S", math.inf)

    @asynccontextmanager
    async def promote(owner, method, change):
        suspended, resumed = trio.Event(), trio.Event()
        original, update = getattr(owner, method), lease.Lease.update

        async def suspend(*arguments, **options):
            if is_following.get():
                suspended.set()
                await resumed.wait()
            return await original(*arguments, **options)

        async def renew(self, change):
            if suspended.is_set() and self._node_id == "first":
                await resumed.wait()
                await trio.sleep(2)  # it does not notice the promotion at once
            await update(self, change)

        monkeypatch.setattr(lease.Lease, "update", renew)
        await standby.follow(primary)
        primary.is_cut = True
        await trio.sleep(1)
        await change()
        monkeypatch.setattr(owner, method, suspend)
        primary.is_cut = False
        with trio.fail_after(60):
            await suspended.wait()
        primary.is_cut = True
        async with trio.open_nursery() as nursery:
            nursery.start_soon(SiteDuty(standby.site, "second", partial(trio.sleep, 1), ()).run)
            await standby.operations.promote()
            await trio.sleep(2)  # until the engine's caches have expired
            yield
            primary.is_cut = False
            resumed.set()
            await trio.sleep(5)
            nursery.cancel_scope.cancel()

    return promote


async def delete(site):
    await site.call("DeleteObject", "key")


async def overwrite(site):
    await site.put("key", b"primary")


async def tag(site):
    await site.tag("key", "primary")


async def create_and_delete(site):
    await site.put("other")
    await site.call("DeleteObject", "other")


async def delete_bucket(site):
    await delete(site)
    await site.call("DeleteBucket")


@pytest.mark.parametrize(
    ("change", "owner", "method"),
    [
        (delete, Versions, "remove"),
        (delete, Mirror, "_stored"),
        (overwrite, Versions, "copy"),
        (overwrite, Mirror, "_stored"),
        (tag, Versions, "amend"),
        (create_and_delete, Versions, "add_tombstone"),
        (delete_bucket, Versions, "remove"),
    ],
)
async def test_a_later_object_stays(sites, promoted, change, owner, method, autojump_clock):
    primary, standby = sites
    await primary.put("key", b"old")
    async with promoted(owner, method, partial(change, primary)):
        for key in "key", "other":
            await standby.put(key, b"client", Tagging="by=client")
        tags = await standby.tags("key")
    assert await standby.keys() == ["key", "other"]
    for key in "key", "other":
        assert (await standby.get(key), await standby.tags(key)) == (b"client", tags)


async def test_a_deleted_bucket_takes_no_later_object(sites, promoted, monkeypatch, autojump_clock):
    primary, standby = sites
    delete_container = Mirror._delete_container

    async def delete_with_objects(self, subject, deleted, is_quick):
        await delete_container(self, subject, deleted, is_quick=False)

    monkeypatch.setattr(Mirror, "_delete_container", delete_with_objects)
    async with promoted(Mirror, "_delete_container", partial(primary.call, "DeleteBucket")):
        await standby.put("key", b"client")
    assert await standby.get("key") == b"client"


async def test_a_later_bucket_of_the_name_stays(sites, promoted, autojump_clock):
    primary, standby = sites
    async with promoted(Mirror, "_delete_container", partial(primary.call, "DeleteBucket")):
        await standby.call("DeleteBucket")
        await standby.call("CreateBucket")
    assert await standby.store.container(ACCOUNT, "photos")


async def test_a_version_that_a_client_has_changed_since_stays(sites, promoted, autojump_clock):
    primary, standby = sites
    await primary.call("PutBucketVersioning", **VERSIONED)
    version = await primary.put("key", b"old")
    change = partial(primary.call, "DeleteObject", "key", VersionId=version)
    async with promoted(Versions, "remove", change):
        await standby.tag("key", "wanted")
    assert await standby.get("key") == b"old"


@pytest.mark.parametrize(("owner", "method"), [(Accounts, "_write"), (Accounts, "_collect")])
async def test_an_account_with_a_later_bucket_stays(sites, promoted, owner, method, autojump_clock):
    primary, standby = sites
    await primary.call("DeleteBucket")
    async with promoted(owner, method, partial(primary.store.delete_account, ACCOUNT)):
        await standby.call("CreateBucket")
        await standby.put("key", b"client")
    assert await standby.store.accounts.find(ACCOUNT)


async def test_later_settings_stay(sites, promoted, autojump_clock):
    primary, standby = sites
    versioning = partial(primary.call, "PutBucketVersioning", **VERSIONED)
    async with promoted(Mirror, "_settings", versioning):
        await standby.call("PutBucketCors", CORSConfiguration=test_standby.CORS)
    assert await standby.call("GetBucketCors")


@pytest.mark.parametrize("method", ["put_object", "delete_object"])
async def test_a_later_access_key_stays(sites, promoted, method, autojump_clock):
    primary, standby = sites
    primary.users["test:u"] = User("test:u", "password", ACCOUNT)
    keys = AccessKeys(primary.store, primary.users, primary.site.secret, primary.store.world)
    names = [(await keys.create("test:u")).access_key]

    async def change():
        if method == "delete_object":
            await keys.delete(names[0])
        else:
            names.append((await keys.create("test:u")).access_key)

    async with promoted(Store, method, change):
        container = await standby.store.container(SYSTEM_ACCOUNT, ACCESS_KEYS)
        attributes = Attributes("", {}, {})
        later = await standby.store.put_object(container, names[-1], attributes, BytesBody(b""))
    assert await standby.store.object(container, names[-1]) == later
