"""MinIO's habits apply with `s3.minio_compatibility`, and only then."""

from unittest.mock import AsyncMock

import pytest

from storage.s3.settings import S3Settings
from tests.storage.s3.iam.iam_harness import IamFault, ask, iam_of, policy, s3_of, trust
from tests.storage.s3.s3_harness import s3_api


@pytest.fixture(params=[True, False])
def is_on(request):
    return request.param


@pytest.fixture
async def root(is_on):
    async with s3_api(S3Settings(minio_compatibility=is_on)) as s3:
        await s3.clients["test:tester"].call("CreateBucket", Bucket="photos")
        yield s3.clients["test:tester"]


async def test_names(root, is_on):
    assert (await root.request("PUT", "/photos")).status == (409 if is_on else 200)
    listing = await root.request("GET", "/photos", host="storage.localhost")
    assert listing.status == (200 if is_on else 404)
    await root.request("PUT", "/photos//a")
    await root.call("CopyObject", Bucket="photos", Key="/b", CopySource="photos//a")
    await root.call("DeleteObjects", Bucket="photos", Delete={"Objects": [{"Key": "/a"}]})
    (entry,) = (await root.call("ListObjectsV2", Bucket="photos"))["Contents"]
    assert entry["Key"] == ("b" if is_on else "/b")


async def test_cors_is_open_until_a_bucket_has_rules(root, is_on):
    async def allowed():
        headers = {"origin": "http://app", "access-control-request-method": "PUT"}
        answers = [await root.request(one, "/photos/a", "", headers) for one in ("OPTIONS", "PUT")]
        return {answer.get("access-control-allow-origin") for answer in answers}

    assert await allowed() == {"http://app" if is_on else None}
    rules = {"CORSRules": [{"AllowedMethods": ["PUT"], "AllowedOrigins": ["http://other"]}]}
    await root.call("PutBucketCors", Bucket="photos", CORSConfiguration=rules)
    assert await allowed() == {None}


@pytest.mark.parametrize("origin", ["http://app", "https://a.example", "http://app.evil", "*"])
async def test_cors_origins_limit_buckets_without_rules(is_on, origin):
    origins = ("http://app", "https://*.example")
    async with s3_api(S3Settings(minio_compatibility=is_on, cors_origins=origins)) as s3:
        root = s3.clients["test:tester"]
        await root.call("CreateBucket", Bucket="photos")
        headers = {"origin": origin, "access-control-request-method": "PUT"}
        expected = origin if origin.endswith(("app", "example")) else None
        for method, path in (("OPTIONS", "/photos/a"), ("PUT", "/photos/a"), ("GET", "/")):
            answer = await root.request(method, path, "", headers)
            assert answer.get("access-control-allow-origin") == expected


async def test_small_chunks(root, is_on):
    public = policy("Allow", "s3:PutObject", "arn:aws:s3:::photos/*", Principal="*")
    await root.call("PutBucketPolicy", Bucket="photos", Policy=public)
    headers = {
        "x-amz-content-sha256": "STREAMING-UNSIGNED-PAYLOAD-TRAILER",
        "x-amz-decoded-content-length": "2",
    }
    body = b"1\r\na\r\n1\r\nb\r\n0\r\n\r\n"
    answer = await root._s3.anonymous.request("PUT", "/photos/a", "", headers, body)
    assert answer.status == 200 if is_on else answer.code == "InvalidChunkSizeError"


async def test_assume_role(root, is_on):
    iam, listing = iam_of(root), policy("Allow", "s3:ListBucket", "arn:aws:s3:::photos/*")
    closed = trust({"Service": "ec2.amazonaws.com"})
    arn = (await iam.call("CreateRole", RoleName="real", AssumeRolePolicyDocument=closed))["Role"][
        "Arn"
    ]
    with pytest.raises(IamFault, match="AccessDenied"):
        await iam.call("AssumeRole", RoleArn=arn if is_on else f"{arn}2", RoleSessionName="ci")
    if is_on:
        result = await iam.call(
            "AssumeRole", RoleArn=f"{arn}2", RoleSessionName="ci", Policy=listing
        )
        session = s3_of(root._s3, result["Credentials"])
        assert (await session.request("GET", "/photos")).status == 200
        assert (await session.request("PUT", "/photos/a")).status == 403
        with pytest.raises(IamFault, match="AccessDenied"):
            await iam_of(session).call("AssumeRole", RoleArn=f"{arn}2", RoleSessionName="ci")


async def test_a_post_with_an_action_in_its_query_reaches_sts(root):
    answer = await ask(root._s3, "POST", {}, "Action=AssumeRole&Version=2011-06-15", b"")
    assert b"MissingAuthenticationToken" in answer.body


@pytest.mark.parametrize("is_on", [True])
async def test_a_new_password_ends_sessions_without_a_role(root, monkeypatch):
    result = await iam_of(root).call("AssumeRole", RoleArn="x" * 20, RoleSessionName="ci")
    session, keys = s3_of(root._s3, result["Credentials"]), root._s3.keys
    assert (await session.request("GET", "/photos")).status == 200
    for key in ((await keys.find(root.access_key))._replace(secret="changed"), None):
        monkeypatch.setattr(keys, "find", AsyncMock(return_value=key))
        assert (await session.request("GET", "/photos")).code == "InvalidToken"
