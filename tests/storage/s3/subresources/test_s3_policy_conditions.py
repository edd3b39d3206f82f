"""Conditions of policies that AWS's user guides recommend, tried with the requests they are for."""

from __future__ import annotations

import hmac
import json
from base64 import b64encode
from datetime import timedelta
from typing import Any
from urllib.parse import urlencode

from storage.s3.configuration import Configurations
from tests.storage.s3.bucket_steps import BUCKET, make_bucket, may, set_policy
from tests.storage.s3.s3_harness import HOST, S3, Client

OPEN = {"Action": ["s3:*"]}


async def deny(client: Client, action: str | list[str], condition: Any) -> None:
    """Let everybody do everything but what a condition is about."""
    closed = {"Effect": "Deny", "Action": action, "Condition": condition}
    await set_policy(client, OPEN, closed)


async def test_the_longest_retention(s3: S3, tester: Client) -> None:
    await make_bucket(tester, "a", ObjectLockEnabledForBucket=True)
    other = s3.clients["other:admin"]
    limit = {"NumericGreaterThan": {"s3:object-lock-remaining-retention-days": "10"}}
    await deny(tester, ["s3:PutObjectRetention", "s3:PutObject"], limit)
    for days, expected in ((9, True), (10, True), (10.5, False), (400, False)):
        until = s3.now(remove_tzinfo=False) + timedelta(days=days)
        retention = {"Mode": "GOVERNANCE", "RetainUntilDate": until}
        by_document = {"Bucket": BUCKET, "Key": "a", "Retention": retention}
        by_headers = {
            "ObjectLockMode": "GOVERNANCE",
            "ObjectLockRetainUntilDate": until,
            "ContentMD5": "1B2M2Y8AsgTpgAmY7PhCfg==",
        }
        assert await may(other, "PutObjectRetention", **by_document) is expected, days
        assert await may(other, "PutObject", Bucket=BUCKET, Key="b", **by_headers) is expected


async def test_locks_that_a_document_sets(s3: S3, tester: Client) -> None:
    await make_bucket(tester, "a", ObjectLockEnabledForBucket=True)
    other = s3.clients["other:admin"]
    await deny(tester, "s3:*", {"StringEquals": {"s3:object-lock-legal-hold": "ON"}})
    target = {"Bucket": BUCKET, "Key": "a"}
    assert await may(other, "PutObjectLegalHold", **target, LegalHold={"Status": "OFF"})
    assert not await may(other, "PutObjectLegalHold", **target, LegalHold={"Status": "ON"})
    await deny(tester, "s3:*", {"StringEquals": {"s3:object-lock-mode": "COMPLIANCE"}})
    until = s3.now(remove_tzinfo=False) + timedelta(days=1)
    for mode, expected in (("GOVERNANCE", True), ("COMPLIANCE", False)):
        retention = {"Mode": mode, "RetainUntilDate": until}
        assert await may(other, "PutObjectRetention", **target, Retention=retention) is expected


async def test_a_version_is_one_wherever_it_is_named(s3: S3, tester: Client) -> None:
    await make_bucket(tester)
    enabled = {"Status": "Enabled"}
    await tester.call("PutBucketVersioning", Bucket=BUCKET, VersioningConfiguration=enabled)
    put = {"Bucket": BUCKET, "Key": "a", "Body": b"a"}
    kept, free = [(await tester.call("PutObject", **put))["VersionId"] for _ in range(2)]
    actions = ["s3:GetObjectVersion", "s3:DeleteObjectVersion"]
    await deny(tester, actions, {"StringEquals": {"s3:VersionId": kept}})
    other = s3.clients["other:admin"]
    for version, expected in ((kept, False), (free, True)):
        source = {"Bucket": BUCKET, "Key": "a", "VersionId": version}
        assert await may(other, "GetObject", **source) is expected
        place = f"{BUCKET}/a?versionId={version}"
        assert await may(other, "CopyObject", Bucket=BUCKET, Key="b", CopySource=place) is expected
        wanted = {"Objects": [{"Key": "a", "VersionId": version}]}
        result = await other.call("DeleteObjects", Bucket=BUCKET, Delete=wanted)
        assert ("Deleted" in result) is expected


async def test_a_listing_without_a_number_has_the_usual_one(s3: S3, tester: Client) -> None:
    await make_bucket(tester, "a")
    await deny(tester, "s3:ListBucket", {"NumericGreaterThan": {"s3:max-keys": "10"}})
    other = s3.clients["other:admin"]
    assert await may(other, "ListObjectsV2", Bucket=BUCKET, MaxKeys=10)
    assert not await may(other, "ListObjectsV2", Bucket=BUCKET, MaxKeys=11)
    assert not await may(other, "ListObjectsV2", Bucket=BUCKET)
    assert await may(other, "HeadBucket", Bucket=BUCKET)


async def get(s3: S3, query: str) -> int:
    """Read an object by a URL."""
    return (await s3.send("GET", f"/{BUCKET}/a", query, {"host": HOST})).status


async def test_unsigned_payloads(s3: S3, tester: Client) -> None:
    """As "Limiting presigned URL capabilities" in the S3 User Guide has it."""
    await make_bucket(tester, "a")
    unsigned = {"StringEquals": {"s3:x-amz-content-sha256": "UNSIGNED-PAYLOAD"}}
    await deny(tester, "s3:*", unsigned)
    other = s3.clients["other:admin"]
    assert await get(s3, other.presign("GET", f"/{BUCKET}/a")) == 403
    assert await may(other, "GetObject", Bucket=BUCKET, Key="a")


async def test_a_url_that_does_not_say_when_it_was_signed_is_old(s3: S3, tester: Client) -> None:
    await make_bucket(tester, "a")
    await deny(tester, "s3:*", {"NumericGreaterThan": {"s3:signatureAge": "600000"}})
    other = s3.clients["other:admin"]
    assert await get(s3, other.presign("GET", f"/{BUCKET}/a")) == 200
    expires = int(s3.now(remove_tzinfo=False).timestamp()) + 60
    of_version_2 = presign_v2(other, f"/{BUCKET}/a", expires)
    assert await get(s3, of_version_2) == 403
    await set_policy(tester, OPEN)
    assert await get(s3, of_version_2) == 200


def presign_v2(client: Client, path: str, expires: int) -> str:
    """Return the query string of a GET that is presigned in version 2."""
    text = f"GET\n\n\n{expires}\n{path}".encode()
    signature = b64encode(hmac.digest(client.secret.encode(), text, "sha1")).decode()
    parameters = {"AWSAccessKeyId": client.access_key, "Expires": expires, "Signature": signature}
    return urlencode(parameters)


async def test_old_versions_of_tls(s3: S3, tester: Client) -> None:
    await make_bucket(tester, "a")
    await deny(tester, "s3:*", {"NumericLessThan": {"s3:TlsVersion": "1.3"}})
    other = s3.clients["other:admin"]
    assert await may(other, "GetObject", Bucket=BUCKET, Key="a"), "without TLS there is no version"
    for number, expected in ((0x0303, False), (0x0304, True)):
        s3.connection = {"scheme": "https", "extensions": {"tls": {"tls_version": number}}}
        assert await may(other, "GetObject", Bucket=BUCKET, Key="a") is expected


async def test_a_policy_of_before_unknown_keys_were_refused(s3: S3, tester: Client) -> None:
    await make_bucket(tester, "a")
    await set_policy(tester, OPEN)
    container = await s3.memory.store.container("AUTH_test", BUCKET)
    assert container is not None
    text = json.dumps(
        {
            "Statement": [
                {**_about_all("Allow"), "Action": "s3:*"},
                {
                    **_about_all("Deny"),
                    "Action": "s3:PutObject",
                    "Condition": {"StringEquals": {"aws:Nobody": "x"}},
                },
            ]
        }
    )
    await Configurations(s3.memory.store).put(container, "policy", text.encode())
    other = s3.clients["other:admin"]
    assert await may(other, "GetObject", Bucket=BUCKET, Key="a")
    assert not await may(other, "PutObject", Bucket=BUCKET, Key="a")


def _about_all(effect: str) -> dict[str, Any]:
    return {"Effect": effect, "Principal": "*", "Resource": f"arn:aws:s3:::{BUCKET}/*"}
