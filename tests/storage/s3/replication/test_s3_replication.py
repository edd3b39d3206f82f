"""What is written into a bucket appears in another store's, whose front door checks signatures."""

from base64 import b64encode
from collections import Counter
from hashlib import md5
from typing import Any

import pytest
import trio
from trio.testing import MockClock

from storage.proxy.payloads.sealed import NoKeys
from storage.s3.events.task import TaskRefusedError
from storage.s3.settings import check_remotes
from tests.distinct import distinct_bytes
from tests.storage.s3.replication.replication_steps import (
    AWAY,
    BACK,
    KEYS,
    MODIFICATIONS,
    SETTINGS,
    SLOW,
    THERE,
    Manners,
    keeper,
    missing,
    replicate,
    rule,
    serve,
    settle,
)
from tests.storage.s3.s3_harness import S3, ApiError, Client


async def test_an_object_is_sent_with_all_that_it_carries(
    s3: S3, tester: Client, autojump_clock: MockClock
) -> None:
    await replicate(tester, rule())
    body = distinct_bytes(179_200)
    made = await tester.call(
        "PutObject",
        Bucket="photos",
        Key="a b/ü",
        Body=body,
        ContentType="image/x",
        CacheControl="no-store",
        Metadata={"colour": "red"},
        Tagging="k=v&l=w",
    )
    await settle(s3)
    found = await tester.call("GetObject", Bucket="copies", Key="a b/ü")
    assert found["Body"].read() == body
    assert (found["ContentType"], found["CacheControl"]) == ("image/x", "no-store")
    assert found["Metadata"] == {"colour": "red"}
    tags = await tester.call("GetObjectTagging", Bucket="copies", Key="a b/ü")
    assert tags["TagSet"] == [{"Key": "k", "Value": "v"}, {"Key": "l", "Value": "w"}]
    source = await tester.call("HeadObject", Bucket="photos", Key="a b/ü")
    assert source["ReplicationStatus"] == "COMPLETED"
    assert source["VersionId"] == made["VersionId"]


async def test_what_is_not_sent_yet_is_pending_and_what_came_is_a_replica(
    s3: S3, tester: Client, autojump_clock: MockClock
) -> None:
    await replicate(tester, rule(Filter={"Prefix": "sent/"}))
    for key in ("sent/a", "kept"):
        await tester.call("PutObject", Bucket="photos", Key=key, Body=b"1")
    await tester.call("CopyObject", Bucket="photos", Key="sent/c", CopySource="photos/kept")
    upload = await tester.call("CreateMultipartUpload", Bucket="photos", Key="sent/b")
    where = {"Bucket": "photos", "Key": "sent/b", "UploadId": upload["UploadId"]}
    part = await tester.call("UploadPart", **where, PartNumber=1, Body=b"x")
    parts = {"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]}
    await tester.call("CompleteMultipartUpload", **where, MultipartUpload=parts)
    for status in ("PENDING", "COMPLETED"):
        for key in ("sent/a", "sent/b", "sent/c"):
            found = await tester.call("HeadObject", Bucket="photos", Key=key)
            assert found["ReplicationStatus"] == status
        await settle(s3)
    found = await tester.call("HeadObject", Bucket="photos", Key="kept")
    assert "ReplicationStatus" not in found
    found = await tester.call("GetObject", Bucket="copies", Key="sent/a")
    assert found["ReplicationStatus"] == "REPLICA"


async def test_tags_and_delete_markers_follow(
    s3: S3, tester: Client, autojump_clock: MockClock
) -> None:
    await replicate(tester, rule())
    await tester.call("PutObject", Bucket="photos", Key="a", Body=b"1")
    await tester.call("PutObject", Bucket="photos", Key="b", Body=b"1")
    tags = {"TagSet": [{"Key": "k", "Value": "v w+"}]}
    await tester.call("PutObjectTagging", Bucket="photos", Key="a", Tagging=tags)
    await tester.call("DeleteObject", Bucket="photos", Key="b")
    await settle(s3)
    found = await tester.call("GetObjectTagging", Bucket="copies", Key="a")
    assert found["TagSet"] == tags["TagSet"]
    assert await missing(tester, "b")
    assert not await missing(tester, "a")


@pytest.mark.parametrize(("more", "is_followed"), [({}, True), ({"Status": "Disabled"}, False)])
async def test_a_rule_of_the_old_form_sends_deletions(
    s3: S3, tester: Client, more: dict[str, str], is_followed: bool, autojump_clock: MockClock
) -> None:
    """Such a rule has its prefix outside of a filter, and seldom says how it treats them."""
    old = {"ID": "old", "Prefix": "", "Status": "Enabled", "Destination": {"Bucket": THERE}}
    await replicate(tester, old | ({"DeleteMarkerReplication": more} if more else {}))
    await tester.call("PutObject", Bucket="photos", Key="a", Body=b"1")
    await settle(s3)
    await tester.call("DeleteObject", Bucket="photos", Key="a")
    await settle(s3)
    assert await missing(tester, "a") is is_followed


async def test_rules_choose(s3: S3, tester: Client, autojump_clock: MockClock) -> None:
    joined = {"And": {"Prefix": "t/", "Tags": [{"Key": "k", "Value": "v"}]}}
    off = {"Status": "Disabled"}
    await replicate(
        tester,
        rule(ID="p", Filter={"Prefix": "p/"}, DeleteMarkerReplication=off),
        rule(ID="t", Filter=joined, Priority=2, DeleteMarkerReplication=off),
        rule(ID="off", Priority=3, Status="Disabled"),
    )
    await tester.call("PutObject", Bucket="photos", Key="p/a", Body=b"")
    await tester.call("PutObject", Bucket="photos", Key="t/a", Body=b"", Tagging="k=v")
    await tester.call("PutObject", Bucket="photos", Key="t/b", Body=b"", Tagging="k=w")
    await tester.call("PutObject", Bucket="photos", Key="o", Body=b"")
    await settle(s3)
    await tester.call("DeleteObject", Bucket="photos", Key="p/a")
    await settle(s3)
    listed = await tester.call("ListObjectsV2", Bucket="copies")
    assert [entry["Key"] for entry in listed["Contents"]] == ["p/a", "t/a"]


async def test_two_buckets_that_replicate_to_each_other_come_to_rest(
    s3: S3, tester: Client, autojump_clock: MockClock
) -> None:
    await replicate(tester, rule())
    await replicate(tester, rule(BACK), bucket="copies")
    await tester.call("PutObject", Bucket="photos", Key="a", Body=b"1")
    await tester.call("PutObject", Bucket="copies", Key="b", Body=b"2")
    await settle(s3, 30)
    await tester.call("DeleteObject", Bucket="photos", Key="a")
    await settle(s3, 30)
    for bucket in ("photos", "copies"):
        found = await tester.call("ListObjectVersions", Bucket=bucket)
        assert [version["Key"] for version in found["Versions"]] == ["a", "b"]
        assert [marker["Key"] for marker in found["DeleteMarkers"]] == ["a"]


async def test_what_has_not_arrived_stays_pending(
    s3: S3, tester: Client, autojump_clock: MockClock
) -> None:
    await replicate(tester, rule(AWAY))
    await tester.call("PutObject", Bucket="photos", Key="a", Body=b"1")
    counts = await settle(s3, 60, age_s_max=20)
    assert (counts["events_dropped"], counts["events_deferred"]) == (0, 1)
    found = await tester.call("HeadObject", Bucket="photos", Key="a")
    assert found["ReplicationStatus"] == "PENDING"


@pytest.mark.parametrize("mode", ["AES256", "aws:kms"])
async def test_what_the_store_encrypted_is_encrypted_there(
    s3: S3, tester: Client, mode: str, autojump_clock: MockClock
) -> None:
    await replicate(tester, rule())
    body = distinct_bytes(179_200)
    where = {"Bucket": "photos", "Key": "a", "ServerSideEncryption": mode}
    await tester.call("PutObject", **where, Body=body)
    await settle(s3)
    found = await tester.call("GetObject", Bucket="copies", Key="a")
    assert found["Body"].read() == body
    assert found["ServerSideEncryption"] == mode
    source = await tester.call("HeadObject", Bucket="photos", Key="a")
    assert source["ReplicationStatus"] == "COMPLETED"


async def test_what_a_customer_encrypted_fails_at_once_and_stops_no_other(
    s3: S3, tester: Client, autojump_clock: MockClock
) -> None:
    await replicate(tester, rule())
    key = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": b64encode(b"a" * 32).decode()}
    key["SSECustomerKeyMD5"] = b64encode(md5(b"a" * 32, usedforsecurity=False).digest()).decode()
    await tester.call("PutObject", Bucket="photos", Key="a", Body=b"1", **key)
    upload = await tester.call("CreateMultipartUpload", Bucket="photos", Key="b", **key)
    where = {"Bucket": "photos", "Key": "b", "UploadId": upload["UploadId"]}
    part = await tester.call("UploadPart", **where, PartNumber=1, Body=b"x", **key)
    parts = {"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]}
    await tester.call("CompleteMultipartUpload", **where, MultipartUpload=parts)
    await tester.call("PutObject", Bucket="photos", Key="c", Body=b"3")
    counts = await settle(s3, seconds=2)
    assert (counts["events_dropped"], counts["events_delivered"]) == (2, 1)
    assert (counts["replication_failed"], counts["replicated"]) == (2, 1)
    for name in "ab":
        found = await tester.call("HeadObject", Bucket="photos", Key=name, **key)
        assert found["ReplicationStatus"] == "FAILED"
    assert not await missing(tester, "c")


async def test_what_does_not_open_stops_the_others_for_moments(
    s3: S3, tester: Client, autojump_clock: MockClock
) -> None:
    await replicate(tester, rule())
    s3.memory.store.keys = NoKeys()
    await tester.call(
        "PutObject", Bucket="photos", Key="a", Body=b"1", ServerSideEncryption="AES256"
    )
    await tester.call("PutObject", Bucket="photos", Key="b", Body=b"2")
    counts = await settle(s3, seconds=40)
    assert counts["events_retried"] == TaskRefusedError.tries_max
    assert (counts["replication_failed"], counts["replicated"]) == (1, 1)
    found = await tester.call("HeadObject", Bucket="photos", Key="a")
    assert found["ReplicationStatus"] == "FAILED"
    assert not await missing(tester, "b")


async def test_what_is_denied_waits_and_holds_up_no_other(
    s3: S3, tester: Client, nursery: trio.Nursery, autojump_clock: MockClock
) -> None:
    manners = Manners(denied={f"/copies/{number}" for number in range(40)})
    nursery.start_soon(serve, s3, "slow:80", manners)
    await replicate(tester, rule(SLOW))
    for number in range(60):
        await tester.call("PutObject", Bucket="photos", Key=str(number), Body=b"1")
    async with keeper(s3, Counter()):
        await trio.sleep(10)
        found = await tester.call("ListObjectsV2", Bucket="copies")
        assert {one["Key"] for one in found["Contents"]} == {str(one) for one in range(40, 60)}
        manners.denied.clear()
        await trio.sleep(60)
    found = await tester.call("ListObjectsV2", Bucket="copies")
    assert found["KeyCount"] == 60


async def test_a_configuration_is_shown_and_removed(tester: Client) -> None:
    await replicate(tester, rule(ID="x"))
    found = await tester.call("GetBucketReplication", Bucket="photos")
    assert found["ReplicationConfiguration"]["Rules"] == [rule(ID="x")]
    await tester.call("DeleteBucketReplication", Bucket="photos")
    with pytest.raises(ApiError) as caught:
        await tester.call("GetBucketReplication", Bucket="photos")
    assert caught.value.code == "ReplicationConfigurationNotFoundError"


@pytest.mark.parametrize(
    ("rules", "code"),
    [
        ([rule("arn:aws:s3:::unknown")], "InvalidRequest"),
        ([rule(), rule()], "InvalidRequest"),
        ([rule(ID="x"), rule(ID="x", Priority=2)], "InvalidArgument"),
        ([rule(Filter={"Tag": {"Key": "k", "Value": "v"}})], "InvalidRequest"),
        ([rule(SourceSelectionCriteria=MODIFICATIONS)], "NotImplemented"),
        ([rule(Status="Perhaps")], "MalformedXML"),
    ],
)
async def test_what_makes_no_sense_is_refused(tester: Client, rules: Any, code: str) -> None:
    with pytest.raises(ApiError) as caught:
        await replicate(tester, *rules)
    assert caught.value.code == code


async def test_a_bucket_must_keep_versions(tester: Client) -> None:
    await tester.call("CreateBucket", Bucket="plain")
    with pytest.raises(ApiError) as caught:
        await replicate(tester, rule(), bucket="plain")
    assert caught.value.code == "InvalidRequest"


def test_remote_buckets_are_checked_at_start() -> None:
    assert check_remotes(SETTINGS.replication_targets) is None
    assert check_remotes({"copies": f"{KEYS}host/b"})
    assert check_remotes({THERE: "http://host/b"})
    assert check_remotes({THERE: f"{KEYS}host/"})
    assert check_remotes({THERE: f"{KEYS}host/a/b"})
