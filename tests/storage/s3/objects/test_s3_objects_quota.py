"""Quotas of containers and accounts, which Swift's door sets, hold at this one."""

from typing import Any

import pytest

from storage.model.listing import Query
from storage.model.quotas import ACCOUNT_BYTES, CONTAINER_BYTES
from tests.storage.s3.s3_harness import S3, ApiError, Client

BUCKET = "bucket"


@pytest.fixture
async def client(tester: Client) -> Client:
    await tester.call("CreateBucket", Bucket=BUCKET)
    await tester.call("PutObject", Bucket=BUCKET, Key="source", Body=b"12345")
    return tester


async def refuse(client: Client, operation: str, **more: Any) -> None:
    """See that a write is refused as one that would pass a quota."""
    with pytest.raises(ApiError) as refusal:
        await client.call(operation, Bucket=BUCKET, Key="key", **more)
    assert (refusal.value.status, refusal.value.code) == (403, "QuotaExceeded")


@pytest.mark.parametrize("scope", ["bucket", "account"])
async def test_no_write_passes_a_quota(s3: S3, client: Client, scope: str) -> None:
    store = s3.memory.store
    if scope == "bucket":
        await store.update_container("AUTH_test", BUCKET, {CONTAINER_BYTES: "9"})
    else:
        await store.update_account("AUTH_test", {ACCOUNT_BYTES: "9"})
    await refuse(client, "PutObject", Body=b"12345")
    await refuse(client, "CopyObject", CopySource=f"{BUCKET}/source")
    created = await client.call("CreateMultipartUpload", Bucket=BUCKET, Key="key")
    upload = {"UploadId": created["UploadId"], "PartNumber": 1}
    await refuse(client, "UploadPart", **upload, Body=b"1234567890")
    listed = await client.call("ListObjectsV2", Bucket=BUCKET)
    assert [one["Key"] for one in listed["Contents"]] == ["source"]
    await client.call("PutObject", Bucket=BUCKET, Key="key", Body=b"1234")


@pytest.mark.parametrize("scope", ["bucket", "account"])
async def test_an_object_of_parts_counts_once(s3: S3, client: Client, scope: str) -> None:
    store = s3.memory.store
    if scope == "bucket":
        await store.update_container("AUTH_test", BUCKET, {CONTAINER_BYTES: "12"})
    else:
        await store.update_account("AUTH_test", {ACCOUNT_BYTES: "12"})
    created = await client.call("CreateMultipartUpload", Bucket=BUCKET, Key="key")
    upload = {"Bucket": BUCKET, "Key": "key", "UploadId": created["UploadId"]}
    sent = await client.call("UploadPart", **upload, PartNumber=1, Body=b"1234567")
    parts = [{"PartNumber": 1, "ETag": sent["ETag"]}]
    await client.call("CompleteMultipartUpload", **upload, MultipartUpload={"Parts": parts})
    bucket = await store.container("AUTH_test", BUCKET)
    assert bucket is not None
    assert (await store.counters(bucket))[:3] == (2, 2, 12)
    account = await store.account("AUTH_test")
    assert account is not None
    assert account[1][:3] == (1, 2, 12)
    listed = await store.list_containers("AUTH_test", Query())
    assert [(name, row and row.size_bytes) for name, row in listed] == [(BUCKET, 12)]
    await refuse(client, "PutObject", Body=b"1")
