"""A symlink or dynamic large object grants no access, and never hides a failure."""

import json

import pytest

from storage.proxy.content.access import AccountAccess, BrokenReferenceError
from storage.proxy.content.reading import find_content
from tests.storage.proxy.content import kinds
from tests.storage.proxy.content.consumers import (
    RefusedError,
    allow_everybody,
    replication,
    run_lifecycle,
)
from tests.storage.proxy.content.stage import BUCKET, DATA, KEY, SEGMENTS, ok
from tests.storage.s3.encryption.s3_encryption import KMS
from tests.storage.s3.lifecycle.lifecycle_steps import pass_days
from tests.storage.s3.replication.replication_steps import missing, replicate, rule, settle
from tests.storage.s3.s3_harness import ApiError


async def listed_size(client):
    return (await client.call("ListObjectsV2", Bucket=BUCKET))["Contents"][0]["Size"]


async def test_an_s3_reader_must_be_allowed_to_list_and_read_the_segments(stage, autojump_clock):
    await kinds.replicated(stage, kinds.dynamic)
    reader, path = stage.api.anonymous, f"/{BUCKET}/{KEY}"
    await allow_everybody(stage, BUCKET)
    assert await listed_size(reader) == 0
    for action in ("s3:GetObject", "s3:ListBucket"):
        await allow_everybody(stage, SEGMENTS, [action])
        assert (await reader.request("GET", path)).code == "AccessDenied"
    await allow_everybody(stage, SEGMENTS, keys="a/0")
    assert (await reader.request("GET", path, headers={"range": "bytes=-1"})).code == "AccessDenied"
    await allow_everybody(stage, SEGMENTS, keys="a/*")
    assert (await reader.request("GET", path)).body == DATA
    assert await listed_size(reader) == len(DATA)


@pytest.mark.parametrize("kind", [kinds.static, kinds.dynamic, kinds.symlink])
async def test_an_s3_reader_must_be_allowed_to_decrypt_the_data(stage, kind, autojump_clock):
    await stage.bucket.call("CreateBucket")
    await kind(stage, **KMS)
    keys, name = stage.api.keys.keys, stage.s3.access_key
    for denied, expected in (("kms:Encrypt", DATA), ("kms:Decrypt", "AccessDenied")):
        statements = [
            {"Effect": "Allow", "Action": "*", "Resource": "*"},
            {"Effect": "Deny", "Action": denied, "Resource": "*"},
        ]
        policy = json.dumps({"Version": "2012-10-17", "Statement": statements})
        keys[name] = keys[name]._replace(identity_policies=(policy,))
        assert await stage.bucket.get(KEY) == expected


async def test_listings_follow_changes_of_manifest_and_segments(stage, autojump_clock):
    await kinds.replicated(stage, kinds.segments)
    await stage.bucket.put(KEY, b"")
    assert await listed_size(stage.s3) == 0
    ok(await stage.swift("POST", BUCKET, KEY, x_object_manifest=f"{SEGMENTS}/a/"))
    assert await listed_size(stage.s3) == len(DATA)
    ok(await stage.swift("PUT", SEGMENTS, "a/2", body=b"!"))
    assert await listed_size(stage.s3) == len(DATA) + 1


async def test_a_segment_that_is_replaced_by_one_of_equal_size_fails_the_read(
    stage, autojump_clock
):
    await kinds.replicated(stage, kinds.dynamic)
    bucket = await stage.container()
    content = await find_content(stage.store, bucket, KEY, None, AccountAccess(stage.store, bucket))
    ok(await stage.swift("PUT", SEGMENTS, "a/0", body=kinds.PIECES[0][::-1]))
    with pytest.raises(BrokenReferenceError, match="'a/0' has changed"):
        await anext(content.chunks(0, len(DATA)))


async def test_a_manifest_without_its_container_is_not_an_empty_object(stage, autojump_clock):
    await stage.bucket.call("CreateBucket")
    ok(await stage.swift("PUT", BUCKET, KEY, x_object_manifest="none/a"))
    assert await stage.bucket.get(KEY) == "NoSuchKey"
    with pytest.raises(ApiError, match="NoSuchKey"):
        await stage.bucket.call("CopyObject", "copy", CopySource=f"{BUCKET}/{KEY}")


async def test_a_static_large_object_is_replaced_on_condition_of_its_s3_etag(stage, autojump_clock):
    await kinds.replicated(stage, kinds.static)
    etag = (await stage.bucket.call("HeadObject", KEY))["ETag"]
    await stage.bucket.put(KEY, b"new", IfMatch=etag)
    assert await stage.bucket.get(KEY) == b"new"


@pytest.mark.slow
async def test_a_manifest_without_segments_fails_to_replicate(stage, autojump_clock):
    await stage.bucket.call("CreateBucket")
    await stage.bucket.call("PutBucketVersioning", VersioningConfiguration={"Status": "Enabled"})
    await replicate(stage.s3, rule())
    ok(await stage.swift("PUT", BUCKET, KEY, x_object_manifest=f"{SEGMENTS}/none"))
    pass_days(stage.api, 0.01)
    await settle(stage.api, 30)
    assert (await stage.bucket.call("HeadObject", KEY))["ReplicationStatus"] == "FAILED"
    assert await missing(stage.s3, KEY)


@pytest.mark.parametrize("kind", [kinds.dynamic, kinds.symlink])
async def test_replication_sends_only_what_the_writers_of_the_bucket_can_read(
    stage, kind, autojump_clock
):
    await kinds.replicated(stage, kind)
    ok(await stage.swift("POST", BUCKET, x_container_write="test2:tester2"))
    with pytest.raises(RefusedError, match="not in the read ACL of segments"):
        await replication(stage)
    ok(await stage.swift("POST", SEGMENTS, x_container_read="test2:tester2"))
    assert await replication(stage) == DATA


async def test_replication_follows_no_link_to_another_account(stage, autojump_clock):
    await stage.bucket.call("CreateBucket")
    ok(await stage.other_swift("PUT", "private"))
    ok(await stage.other_swift("PUT", "private", "o", body=DATA))
    target = {"x_symlink_target": "private/o", "x_symlink_target_account": "AUTH_test2"}
    ok(await stage.swift("PUT", BUCKET, KEY, **target))
    with pytest.raises(RefusedError, match="outside the account"):
        await replication(stage)


async def test_lifecycle_does_not_take_a_link_to_another_account_for_empty(stage, autojump_clock):
    await stage.bucket.call("CreateBucket")
    ok(await stage.other_swift("PUT", "shared", x_container_read="test:tester"))
    ok(await stage.other_swift("PUT", "shared", "o", body=DATA))
    target = {"x_symlink_target": "shared/o", "x_symlink_target_account": "AUTH_test2"}
    ok(await stage.swift("PUT", BUCKET, KEY, **target))
    assert ok(await stage.swift("GET", BUCKET, KEY)).body == DATA
    await stage.bucket.put("empty", b"")
    await run_lifecycle(stage)
    assert await stage.bucket.get("empty") == "NoSuchKey"
    assert await stage.store.object(await stage.container(), KEY) is not None


async def test_lifecycle_does_not_take_a_manifests_body_for_its_data(stage, autojump_clock):
    await kinds.replicated(stage, kinds.segments)
    ok(await stage.swift("PUT", BUCKET, KEY, body=b"x", x_object_manifest=f"{SEGMENTS}/a/"))
    await stage.bucket.put("small", b"x")
    await run_lifecycle(stage, below=2)
    assert await stage.bucket.get("small") == "NoSuchKey"
    assert await stage.bucket.get(KEY) == DATA


@pytest.mark.parametrize("header", ["x_symlink_target", "x_object_manifest"])
async def test_a_nested_reference_is_empty_only_for_swift(stage, header, autojump_clock):
    await kinds.replicated(stage, kinds.dynamic)
    ok(await stage.swift("PUT", SEGMENTS, "a/empty"))
    ok(await stage.swift("PUT", SEGMENTS, "a/itself", x_object_manifest=f"{SEGMENTS}/a/"))
    assert await stage.bucket.get(KEY) == DATA
    ok(await stage.swift("PUT", SEGMENTS, "a/2", **{header: f"{SEGMENTS}/a/0"}))
    assert await stage.bucket.get(KEY) == "OperationAborted"
    with pytest.raises(RefusedError, match="'a/2' is itself"):
        await replication(stage)
    assert ok(await stage.swift("GET", BUCKET, KEY)).body == DATA
