"""A copy of an object onto itself undoes no write that is acknowledged meanwhile."""

import pytest

from storage.model.link import TARGET
from storage.proxy.engine import Attributes, BytesBody
from tests.storage.pauses import paused
from tests.storage.s3.s3_harness import ApiError, s3_api

KEY = {"Bucket": "bucket", "Key": "k"}
OLD = b"old" * 30_000


@pytest.fixture(params=[1, 3])
async def api(request, autojump_clock):
    async with s3_api(devices=4, replicas=request.param) as api:
        await call(api, "CreateBucket", Bucket="bucket")
        await call(api, "PutObject", **KEY, Body=OLD)
        yield api


async def call(api, operation, **parameters):
    return await api.clients["test:tester"].call(operation, **parameters)


async def stored(api):
    return (await api.clients["test:tester"].request("GET", "/bucket/k")).body


async def copy(api, source="bucket/k", **more):
    await call(api, "CopyObject", **KEY, CopySource=source, StorageClass="STANDARD", **more)


async def set_versioning(api, status):
    versioning = {"VersioningConfiguration": {"Status": status}}
    await call(api, "PutBucketVersioning", Bucket="bucket", **versioning)


def paused_copy(api, error=None, **more):
    async def run():
        if error is None:
            await copy(api, **more)
        else:
            with pytest.raises(ApiError, match=error):
                await copy(api, **more)

    return paused(run, api.memory.store.records.recorder, "store")


@pytest.mark.parametrize("status", [None, "Enabled", "Suspended"])
async def test_an_overwrite_is_kept(api, status):
    if status:
        await set_versioning(api, status)
    async with paused_copy(api):
        await call(api, "PutObject", **KEY, Body=b"new")
    assert await stored(api) == b"new"


@pytest.mark.parametrize("statuses", [(), ("Suspended",), ("Enabled", "Suspended")])
async def test_a_copy_of_the_null_version_keeps_an_overwrite(api, statuses):
    for status in statuses:
        await set_versioning(api, status)
        if status == "Enabled":
            await call(api, "PutObject", **KEY, Body=b"hides the null version")
    async with paused_copy(api, source="bucket/k?versionId=null"):
        await call(api, "PutObject", **KEY, Body=b"new")
    assert await stored(api) == b"new"


@pytest.mark.parametrize("operation", ["PutObject", "DeleteObject"])
async def test_a_copy_restores_a_hidden_null_version(api, operation):
    await set_versioning(api, "Enabled")
    await call(api, operation, **KEY)
    await copy(api, "bucket/k?versionId=null")
    assert await stored(api) == OLD


async def test_new_tags_are_kept(api):
    tags = [{"Key": "keep", "Value": "yes"}]
    async with paused_copy(api):
        await call(api, "PutObjectTagging", **KEY, Tagging={"TagSet": tags})
    assert (await call(api, "GetObjectTagging", **KEY))["TagSet"] == tags


async def test_a_deleted_object_stays_deleted(api):
    async with paused_copy(api, "NoSuchKey"):
        await call(api, "DeleteObject", **KEY)
    assert b"NoSuchKey" in await stored(api)


@pytest.mark.parametrize("condition", ["IfMatch", "CopySourceIfMatch"])
async def test_the_conditions_of_the_client_still_apply(api, condition):
    etag = (await call(api, "HeadObject", **KEY))["ETag"]
    async with paused_copy(api, "PreconditionFailed", **{condition: etag}):
        await call(api, "PutObject", **KEY, Body=b"new")
    assert await stored(api) == b"new"


async def test_an_object_that_replaces_a_link_is_kept(api):
    await call(api, "PutObject", Bucket="bucket", Key="target", Body=OLD)
    store = api.memory.store
    link = Attributes("", {}, {TARGET: "bucket/target"})
    await store.put_object(await store.container("AUTH_test", "bucket"), "k", link, BytesBody())
    assert await stored(api) == OLD
    async with paused_copy(api):
        await call(api, "PutObject", **KEY, Body=b"new")
    assert await stored(api) == b"new"


async def test_a_copy_that_is_always_overtaken_can_be_retried(api, monkeypatch):
    store = api.memory.store
    put = store.put_object

    async def overtaken(container, name, attributes, body, **options):
        await store.amend_object(container, name, lambda _: attributes)
        return await put(container, name, attributes, body, **options)

    monkeypatch.setattr(store, "put_object", overtaken)
    with pytest.raises(ApiError, match="ServiceUnavailable"):
        await copy(api)
    assert await stored(api) == OLD


async def test_an_object_that_replaces_a_link_in_the_null_version_is_kept(api):
    await call(api, "PutObject", Bucket="bucket", Key="target", Body=OLD)
    store = api.memory.store
    link = Attributes("", {}, {TARGET: "bucket/target"})
    await store.put_object(await store.container("AUTH_test", "bucket"), "k", link, BytesBody())
    async with paused_copy(api, source="bucket/k?versionId=null"):
        await call(api, "PutObject", **KEY, Body=b"new")
    assert await stored(api) == b"new"
