"""What is changed about an object after it was sent follows it, to the version that it became."""

from typing import Any

import pytest
from trio.testing import MockClock

from tests.storage.s3.replication.replication_steps import replicate, rule, settle
from tests.storage.s3.s3_harness import S3, Client

UNTIL = "2031-01-02T03:04:05Z"
LATER = "2032-01-02T03:04:05Z"


@pytest.fixture
async def locked(s3: S3) -> Client:
    """A client with two buckets that have object lock, one replicated to the other."""
    client = s3.clients["test:tester"]
    for bucket in ("photos", "copies"):
        await client.call("CreateBucket", Bucket=bucket, ObjectLockEnabledForBucket=True)
    await replicate(client, rule())
    return client


async def versions(client: Client, bucket: str = "copies") -> list[str]:
    found = await client.call("ListObjectVersions", Bucket=bucket)
    return [one["VersionId"] for one in found.get("Versions", ())]


async def test_tags_of_an_older_version_change_that_version(
    s3: S3, tester: Client, autojump_clock: MockClock
) -> None:
    await replicate(tester, rule())
    old = await tester.call("PutObject", Bucket="photos", Key="a", Body=b"1")
    await tester.call("PutObject", Bucket="photos", Key="a", Body=b"2")
    await settle(s3)
    tags = {"TagSet": [{"Key": "k", "Value": "v w+"}]}
    where = {"Bucket": "photos", "Key": "a", "VersionId": old["VersionId"]}
    await tester.call("PutObjectTagging", **where, Tagging=tags)
    await settle(s3)
    newest, oldest = await versions(tester)
    where = {"Bucket": "copies", "Key": "a"}
    assert (await tester.call("GetObjectTagging", **where, VersionId=newest))["TagSet"] == []
    found = await tester.call("GetObjectTagging", **where, VersionId=oldest)
    assert found["TagSet"] == tags["TagSet"]
    await tester.call("DeleteObjectTagging", Bucket="photos", Key="a", VersionId=old["VersionId"])
    await settle(s3)
    found = await tester.call("GetObjectTagging", **where, VersionId=oldest)
    assert found["TagSet"] == []
    assert await versions(tester) == [newest, oldest]


async def test_locks_come_with_an_object_and_follow_it(
    s3: S3, locked: Client, autojump_clock: MockClock
) -> None:
    lock: dict[str, Any] = {"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": UNTIL}
    lock["ObjectLockLegalHoldStatus"] = "ON"
    made = await locked.call(
        "PutObject", Bucket="photos", Key="a", Body=b"1", ChecksumAlgorithm="CRC32",
        ChecksumCRC32="g9zvtw==", **lock,
    )  # fmt: skip
    await settle(s3)
    found = await locked.call("HeadObject", Bucket="copies", Key="a")
    assert found["ObjectLockMode"] == "GOVERNANCE"
    assert found["ObjectLockRetainUntilDate"].isoformat() == UNTIL.replace("Z", "+00:00")
    assert found["ObjectLockLegalHoldStatus"] == "ON"
    where = {"Bucket": "photos", "Key": "a", "VersionId": made["VersionId"]}
    retention = {"Mode": "COMPLIANCE", "RetainUntilDate": LATER}
    await locked.call("PutObjectLegalHold", **where, LegalHold={"Status": "OFF"})
    await locked.call(
        "PutObjectRetention", **where, Retention=retention, BypassGovernanceRetention=True
    )
    await settle(s3)
    found = await locked.call("HeadObject", Bucket="copies", Key="a")
    assert found["ObjectLockMode"] == "COMPLIANCE"
    assert found["ObjectLockRetainUntilDate"].isoformat() == LATER.replace("Z", "+00:00")
    assert found["ObjectLockLegalHoldStatus"] == "OFF"
    assert len(await versions(locked)) == 1


async def test_a_retention_that_is_let_go_is_let_go_there(
    s3: S3, locked: Client, autojump_clock: MockClock
) -> None:
    where = {"Bucket": "photos", "Key": "a"}
    await locked.call("PutObject", **where, Body=b"1")
    retention = {"Mode": "GOVERNANCE", "RetainUntilDate": LATER}
    await locked.call("PutObjectRetention", **where, Retention=retention)
    shorter = {"Mode": "GOVERNANCE", "RetainUntilDate": UNTIL}
    await settle(s3)
    await locked.call(
        "PutObjectRetention", **where, Retention=shorter, BypassGovernanceRetention=True
    )
    await settle(s3)
    found = await locked.call("GetObjectRetention", Bucket="copies", Key="a")
    assert found["Retention"]["RetainUntilDate"].isoformat() == UNTIL.replace("Z", "+00:00")


async def test_access_control_lists_come_along_and_follow(
    s3: S3, tester: Client, autojump_clock: MockClock
) -> None:
    await replicate(tester, rule())
    await tester.call("PutObject", Bucket="photos", Key="a", Body=b"1", ACL="public-read")
    await tester.call("PutObject", Bucket="photos", Key="b", Body=b"1")
    await settle(s3)
    assert (await s3.anonymous.request("GET", "/copies/a")).body == b"1"
    assert (await s3.anonymous.request("GET", "/copies/b")).status == 403
    await tester.call("PutObjectAcl", Bucket="photos", Key="a", ACL="private")
    await tester.call("PutObjectAcl", Bucket="photos", Key="b", ACL="public-read")
    await settle(s3)
    assert (await s3.anonymous.request("GET", "/copies/a")).status == 403
    assert (await s3.anonymous.request("GET", "/copies/b")).body == b"1"


async def test_a_store_without_lists_gets_the_object_all_the_same(
    s3: S3, tester: Client, autojump_clock: MockClock
) -> None:
    await replicate(tester, rule())
    rules = {"Rules": [{"ObjectOwnership": "BucketOwnerEnforced"}]}
    await tester.call("PutBucketOwnershipControls", Bucket="copies", OwnershipControls=rules)
    await tester.call("PutObject", Bucket="photos", Key="a", Body=b"1", ACL="public-read")
    await settle(s3)
    source = await tester.call("HeadObject", Bucket="photos", Key="a")
    assert source["ReplicationStatus"] == "COMPLETED"
    assert (await s3.anonymous.request("GET", "/copies/a")).status == 403
