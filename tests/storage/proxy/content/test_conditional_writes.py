"""An S3 client can replace or delete an object on condition of the ETag that it has read."""

import pytest

from tests.storage.proxy.content import kinds
from tests.storage.proxy.content.stage import DATA, KEY, SEGMENTS
from tests.storage.s3.s3_harness import ApiError


async def put(bucket, etag):
    await bucket.put(KEY, b"new", IfMatch=etag)


async def copy(bucket, etag):
    await bucket.call("CopyObject", KEY, CopySource=f"{SEGMENTS}/a/0", IfMatch=etag)


async def complete(bucket, etag):
    upload = {"UploadId": (await bucket.call("CreateMultipartUpload", KEY))["UploadId"]}
    part = await bucket.call("UploadPart", KEY, PartNumber=1, Body=b"new", **upload)
    parts = {"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]}
    await bucket.call("CompleteMultipartUpload", KEY, MultipartUpload=parts, IfMatch=etag, **upload)


async def delete(bucket, etag):
    await bucket.call("DeleteObject", KEY, IfMatch=etag)


@pytest.mark.parametrize("kind", ["dynamic", "symlink to static"])
async def test_if_match_compares_the_etag_of_the_data(stage, kind, autojump_clock):
    await stage.bucket.call("CreateBucket")
    for write in (put, copy, complete, delete):
        await kinds.KINDS[kind](stage)
        with pytest.raises(ApiError, match="PreconditionFailed"):
            await write(stage.bucket, '"other"')
        await write(stage.bucket, (await stage.bucket.call("HeadObject", KEY))["ETag"])
        assert await stage.bucket.get(KEY) != DATA


async def test_a_write_that_overtakes_the_lookup_is_not_replaced(stage, autojump_clock):
    await kinds.replicated(stage, kinds.dynamic)
    put_object = stage.store.put_object

    async def overtaken(*arguments, **options):
        stage.store.put_object = put_object
        await stage.bucket.put(KEY, b"first")
        return await put_object(*arguments, **options)

    stage.store.put_object = overtaken
    with pytest.raises(ApiError, match="PreconditionFailed"):
        await put(stage.bucket, (await stage.bucket.call("HeadObject", KEY))["ETag"])
    assert await stage.bucket.get(KEY) == b"first"
