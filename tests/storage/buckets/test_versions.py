"""A restored object is what it was."""

from base64 import b64encode
from dataclasses import replace
from hashlib import md5
from random import Random

import pytest

from atoll.aws.s3_client import RemoteS3Error
from storage.buckets import versions
from storage.buckets.keep_deleted import set_versioning
from storage.buckets.versions import NotRestoredError, NotVersionedError, is_copy, undelete

DATA = Random(1).randbytes(3500)
ATTRIBUTES = {
    "ContentType": "text/x-odd",
    "CacheControl": "no-cache",
    "ContentEncoding": "gzip",
    "Metadata": {"city": "Zürich"},
    "Tagging": "a%20b=c%2Bd&e=",
    "ACL": "public-read",
    "StorageClass": "STANDARD_IA",
    "WebsiteRedirectLocation": "/elsewhere",
}
KMS = {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "testkey-2"}
CUSTOMER_KEY = {
    "SSECustomerAlgorithm": "AES256",
    "SSECustomerKey": b64encode(b"k" * 32).decode(),
    "SSECustomerKeyMD5": b64encode(md5(b"k" * 32, usedforsecurity=False).digest()).decode(),
}


@pytest.fixture
async def bucket(bucket):
    await set_versioning(bucket, is_on=True)
    return bucket


async def upload(tester, key, cuts, **attributes):
    named = {"Bucket": "photos", "Key": key}
    if not cuts:
        return await tester.call("PutObject", **named, Body=DATA, **attributes)
    created = await tester.call("CreateMultipartUpload", **named, **attributes)
    named["UploadId"], parts = created["UploadId"], []
    for number, (start, stop) in enumerate(zip([0, *cuts], [*cuts, None], strict=True), 1):
        part = await tester.call("UploadPart", **named, PartNumber=number, Body=DATA[start:stop])
        fields = {name: part[name] for name in part if name.startswith(("ETag", "Checksum"))}
        parts.append({"PartNumber": number, **fields})
    return await tester.call("CompleteMultipartUpload", **named, MultipartUpload={"Parts": parts})


async def state(bucket, key, *ignored):
    answer = await bucket.request("GET", key, headers={"x-amz-checksum-mode": "ENABLED"})
    ignored += ("date", "last-modified", "x-amz-version-id", "x-amz-request-id", "x-amz-id-2")
    headers = {name: text for name, text in answer.headers.items() if not name.startswith(ignored)}
    others = [(await bucket.request("GET", key, {name: ""})).body for name in ("acl", "tagging")]
    return answer.body, headers, others


async def delete_and_undelete(bucket, key, *ignored):
    before = await state(bucket, key, *ignored)
    await bucket.request("DELETE", key)
    await undelete(bucket, key)
    assert await state(bucket, key, *ignored) == before
    current, marker, original = [version async for version in bucket.versions(key)]
    assert marker.is_delete_marker
    assert await is_copy(bucket, original, current)


@pytest.mark.parametrize(
    ("cuts", "extra"),
    [
        ([], {"ServerSideEncryption": "AES256"}),
        ([], KMS),
        ([1000, 3000], {}),
        ([1000, 3000], KMS),
        ([1200], {"ChecksumAlgorithm": "SHA256"}),
        ([1200], {"ChecksumAlgorithm": "CRC32", "ChecksumType": "FULL_OBJECT"}),
    ],
)
async def test_all_attributes_return(bucket, tester, cuts, extra, autojump_clock):
    await upload(tester, "k", cuts, **ATTRIBUTES, **extra)
    await delete_and_undelete(bucket, "k", *(["etag"] if extra is KMS else []))


@pytest.mark.parametrize("cuts", [[], [1000, 3000]])
async def test_an_object_above_the_limit_of_a_copy_returns(
    bucket, tester, monkeypatch, cuts, autojump_clock
):
    monkeypatch.setattr(versions, "COPY_SIZE_BYTES_MAX", 1500)
    monkeypatch.setattr(versions, "COMPARED_SIZE_BYTES", 1500)
    monkeypatch.setattr("storage.s3.objects.sources.SIZE_BYTES_MAX", 1500)
    await upload(tester, "k", cuts, **ATTRIBUTES)
    await delete_and_undelete(bucket, "k", "etag")


@pytest.mark.parametrize("key", ["a b+c%2F", "../é//", "/k", "x?versionId=null", "\x01\r\n<&"])
async def test_any_key_returns(bucket, key, autojump_clock):
    await bucket.request("PUT", key, body=DATA)
    await delete_and_undelete(bucket, key)


@pytest.mark.parametrize(
    "change",
    [{"Metadata": {"a": "b"}}, {"Tagging": "a=b"}, {"ACL": "public-read"}, {"Body": DATA[::-1]}],
)
@pytest.mark.parametrize("encryption", [{}, KMS])
async def test_a_version_of_the_same_size_is_not_taken_for_a_copy(
    bucket, tester, change, encryption, autojump_clock
):
    for fields in {}, change:
        await tester.call(
            "PutObject", Bucket="photos", Key="k", **{"Body": DATA, **fields}, **encryption
        )
    current, original = [version async for version in bucket.versions("k")]
    assert not await is_copy(bucket, original, current)


@pytest.mark.parametrize("cuts", [[], [1000]])
async def test_a_write_since_the_listing_wins(bucket, tester, cuts, autojump_clock):
    await upload(tester, "k", cuts)
    await bucket.request("DELETE", "k")
    marker, original = [version async for version in bucket.versions("k")]
    await bucket.request("PUT", "k", body=b"newer")
    with pytest.raises(RemoteS3Error, match="PreconditionFailed"):
        await versions.restore_version(bucket, original, marker)
    with pytest.raises(RemoteS3Error, match="PreconditionFailed"):
        await versions.add_delete_marker(bucket, original)
    assert (await bucket.request("GET", "k")).body == b"newer"


async def test_what_cannot_be_restored_is_refused(bucket, tester, autojump_clock):
    await upload(tester, "secret", [], **CUSTOMER_KEY)
    await upload(tester, "present", [])
    for key in "secret", "pre":
        await bucket.request("DELETE", key)
    for key, reason in ("secret", "SSE-C"), ("pre", "No version"), ("present", "not deleted"):
        with pytest.raises(NotRestoredError, match=reason):
            await undelete(bucket, key)
    await set_versioning(bucket, is_on=False)
    with pytest.raises(NotVersionedError):
        await undelete(bucket, "secret")


async def test_parts_that_are_too_small_for_an_upload_are_joined(
    s3, bucket, tester, autojump_clock
):
    await upload(tester, "k", [1000, 3000], **ATTRIBUTES)
    multipart = s3.app.services.multipart
    multipart._settings = replace(multipart._settings, part_size_bytes_min=2000)
    await delete_and_undelete(bucket, "k", "etag")
    assert "Uploads" not in await tester.call("ListMultipartUploads", Bucket="photos")


async def test_a_copy_leaves_the_class_for_noncurrent_versions(bucket, tester, autojump_clock):
    await upload(tester, "k", [], StorageClass="GLACIER")
    await bucket.request("DELETE", "k")
    marker, original = [version async for version in bucket.versions("k")]
    await versions.restore_version(bucket, original, marker, {"GLACIER"})
    assert "x-amz-storage-class" not in (await bucket.request("HEAD", "k")).headers
