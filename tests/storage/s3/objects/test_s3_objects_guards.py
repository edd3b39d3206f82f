"""A parameter or header that limits a request is obeyed or refused, but never ignored."""

import pytest

from tests.storage.s3.bucket_steps import BUCKET, make_bucket, refused

PAST = "Sat, 01 Jan 2000 00:00:00 GMT"
COPY = {"x-amz-copy-source": f"{BUCKET}/b"}


@pytest.mark.parametrize(
    ("method", "target", "headers", "status"),
    [
        ("DELETE", "/a", {"if-none-match": "*"}, 501),
        ("DELETE", "/a", {"if-unmodified-since": PAST}, 501),
        ("PUT", "/a", {"if-unmodified-since": PAST}, 501),
        ("PUT", "/a", {"x-amz-if-match-size": "7"}, 501),
        ("PUT", "/a", {"if-unmodified-since": PAST, **COPY}, 501),
        ("DELETE", "/a?tagging", {"if-match": "other"}, 501),
        ("PUT", "/a?acl", {"if-match": "other", "x-amz-acl": "public-read"}, 501),
        ("POST", "?delete", {"if-match": "other"}, 501),
        ("DELETE", "?policy", {"if-match": "other"}, 501),
        ("POST", "/a?uploads", {"if-none-match": "*"}, 412),
        ("POST", "/a?uploads", {"if-match": "other"}, 412),
        ("PUT", "/a", {"content-range": "bytes 0-0/9"}, 501),
        ("PUT", "/a", {"x-amz-copy-source-range": "bytes=0-0", **COPY}, 501),
        ("PUT", "/a?partNumber=1", COPY, 400),
        ("DELETE", "/a?partNumber=1", {}, 400),
        ("PUT", "/a?versionId=null", {}, 400),
        ("PUT", "/a?versionId=null", COPY, 400),
        ("POST", "/a?uploads&versionId=null", {}, 400),
        ("GET", "?start-after=a", {}, 400),
        ("GET", "?continuation-token=MWE%3D", {}, 400),
        ("GET", "?list-type=2&marker=a", {}, 400),
        ("GET", "?versions&start-after=a", {}, 400),
        ("GET", "?list-type=2&metadata=yes", {}, 400),
        ("DELETE", "/a", {"x-minio-source-replication-check": "true"}, 501),
        ("DELETE", "/a?versionId=null", {"x-minio-source-deletemarker": "true"}, 501),
        ("PUT", "/a", {"x-minio-source-mtime": "2020-01-01T00:00:00Z"}, 501),
        ("PUT", "/a", {"x-minio-source-etag": "other"}, 501),
        ("GET", "?replication-metrics=2", {}, 501),
        ("GET", "?replication-check", {}, 501),
        ("GET", "?replication-reset-status", {}, 501),
        ("PUT", "?replication-reset", {}, 501),
        ("PUT", "", {"x-amz-bucket-object-lock-enabled": "true"}, 409),
    ],
)
async def test_nothing_changes(tester, method, target, headers, status):
    await make_bucket(tester, "a", "b")
    path, _, query = target.partition("?")
    assert (await tester.request(method, f"/{BUCKET}{path}", query, headers)).status == status
    assert (await tester.request("GET", f"/{BUCKET}/a")).body == b"a"


async def test_what_limits_nothing_is_accepted(tester):
    await make_bucket(tester, "a", ObjectLockEnabledForBucket=True)
    await make_bucket(tester, ObjectLockEnabledForBucket=True)
    etag = (await tester.request("HEAD", f"/{BUCKET}/a"))["etag"]
    for key, headers in (("a", {"if-match": etag}), ("new", {"if-none-match": "*"})):
        assert (await tester.request("POST", f"/{BUCKET}/{key}", "uploads", headers)).status == 200
    assert (await tester.request("GET", f"/{BUCKET}", "list-type=2&marker=")).status == 200
    assert await refused(tester, "DeleteObject", Bucket=BUCKET, Key="a", IfMatch="x") == (
        "PreconditionFailed"
    )
