"""A slow change of a bucket's settings is checked against the record that it replaces."""

import json

import pytest

from storage.model.container import SYNC_TO
from storage.s3.configuration import POINTER
from storage.s3.marks import OBJECT_LOCK, ON, VERSIONING
from tests.storage.pauses import paused
from tests.storage.s3.s3_harness import ApiError, s3_api

BUCKET = {"Bucket": "vault"}
ENABLE = ("PutBucketVersioning", {"VersioningConfiguration": {"Status": "Enabled"}})
SUSPEND = ("PutBucketVersioning", {"VersioningConfiguration": {"Status": "Suspended"}})
LOCK = ("PutObjectLockConfiguration", {"ObjectLockConfiguration": {"ObjectLockEnabled": "Enabled"}})
PUBLIC = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject"}
POLICY = {"Version": "2012-10-17", "Statement": [PUBLIC | {"Resource": "arn:aws:s3:::vault/*"}]}
RULE = {"Status": "Enabled", "Filter": {}, "Expiration": {"Days": 1}}
LIFECYCLE = {
    "LifecycleConfiguration": {"Rules": [RULE]},
    "TransitionDefaultMinimumObjectSize": "varies_by_storage_class",
}
CHANGES = [
    ENABLE,
    SUSPEND,
    LOCK,
    ("PutBucketAcl", {"ACL": "public-read"}),
    ("PutPublicAccessBlock", {"PublicAccessBlockConfiguration": {"BlockPublicAcls": True}}),
    (
        "PutBucketOwnershipControls",
        {"OwnershipControls": {"Rules": [{"ObjectOwnership": "ObjectWriter"}]}},
    ),
    ("PutBucketPolicy", {"Policy": json.dumps(POLICY)}),
    ("PutBucketLifecycleConfiguration", LIFECYCLE),
]


@pytest.fixture(params=[1, 3])
async def api(request, autojump_clock):
    async with s3_api(devices=4, replicas=request.param) as api:
        await call(api, "CreateBucket")
        await call(api, *ENABLE)
        yield api


async def call(api, operation, parameters=None):
    return await api.clients["test:tester"].call(operation, **BUCKET, **parameters or {})


def refused_later(api, change, code):
    """Pause a request before its last update of the bucket, and expect an error afterwards."""
    containers = api.memory.store.containers

    class Updates:
        update = containers.update

    async def update(account, container, values, only_if):
        is_pointer = any(name.startswith(POINTER) for name in values)
        await (original if is_pointer else Updates.update)(account, container, values, only_if)

    async def run():
        with pytest.raises(ApiError, match=code):
            await call(api, *change)

    original, containers.update = containers.update, update
    return paused(run, Updates, "update")


@pytest.mark.parametrize(("slow", "fast"), [(SUSPEND, LOCK), (LOCK, SUSPEND)])
async def test_object_lock_and_suspended_versioning_exclude_each_other(api, slow, fast):
    async with refused_later(api, slow, "InvalidBucketState"):
        await call(api, *fast)
    values = (await api.memory.store.container("AUTH_test", "vault")).values
    expected = ("Enabled", ON) if fast is LOCK else ("Suspended", None)
    assert (values[VERSIONING], values.get(OBJECT_LOCK)) == expected


@pytest.mark.parametrize("change", CHANGES, ids=lambda change: change[0])
async def test_a_new_bucket_of_the_same_name_is_not_changed(api, change):
    async with refused_later(api, change, "NoSuchBucket"):
        await call(api, "DeleteBucket")
        await call(api, "CreateBucket")
        await call(api, *ENABLE)
        created = await api.memory.store.container("AUTH_test", "vault")
    assert await api.memory.store.container("AUTH_test", "vault") == created


async def test_versioning_is_not_enabled_on_a_source_of_container_sync(api):
    """Container sync sends only null versions, so it would miss all later uploads."""
    store = api.memory.store
    await call(api, *SUSPEND)
    async with refused_later(api, ENABLE, "InvalidBucketState"):
        await store.create_container("AUTH_test", "vault", {SYNC_TO: "//realm/other/account/c"})
    assert (await call(api, "GetBucketVersioning"))["Status"] == "Suspended"

    await store.create_container("AUTH_test", "vault", {SYNC_TO: ""})
    await call(api, *ENABLE)


async def test_object_lock_is_not_added_to_a_source_of_container_sync(api):
    """CreateBucket takes over a container that Swift has created."""
    store, client = api.memory.store, api.clients["test:tester"]
    await store.create_container("AUTH_test", "source", {SYNC_TO: "//realm/other/account/c"})
    before = await store.container("AUTH_test", "source")
    with pytest.raises(ApiError, match="InvalidBucketState"):
        await client.call("CreateBucket", Bucket="source", ObjectLockEnabledForBucket=True)
    assert await store.container("AUTH_test", "source") == before
    await client.call("CreateBucket", Bucket="source")
