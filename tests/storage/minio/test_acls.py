"""Anonymous uploads belong to the bucket's owner, and MinIO's mode ignores ACLs in new buckets."""

from unittest.mock import patch

import pytest
from botocore import auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from storage.auth.static_users import identity_of
from storage.proxy.engine import Attributes, BytesBody
from storage.s3.access.acl import ACL, ANONYMOUS_ID
from storage.s3.access.gate import OBJECT_ACLS
from storage.s3.access.owner import canonical_id
from storage.s3.provisioning import provide_buckets
from storage.s3.settings import S3Settings
from tests.storage.s3.grants.grant_harness import open_worker
from tests.storage.s3.iam.iam_harness import iam_of, make_user, policy
from tests.storage.s3.s3_harness import HOST, USERS, s3_api

LIKE_MINIO = S3Settings(minio_compatibility=True)
PUBLIC = {"x-amz-acl": "public-read"}


async def provide(s3, *buckets):
    await provide_buckets(s3.app.services, identity_of(USERS[0]), buckets)
    return s3.clients["test:tester"]


async def statuses(path, *clients):
    return [(await client.request("GET", path)).status for client in clients]


@pytest.mark.parametrize("headers", [{}, {"x-amz-grant-read-acp": f"id={ANONYMOUS_ID}"}])
async def test_the_owner_reads_an_anonymous_upload(headers):
    async with s3_api() as s3:
        root = await provide(s3, "inbox:upload", "open:public")
        for path, anonymous in (("/inbox/a", 403), ("/open/a", 200)):
            assert (await s3.anonymous.request("PUT", path, "", headers, b"scan")).status == 200
            callers = root, s3.anonymous, s3.clients["other:admin"]
            assert await statuses(path, *callers) == [200, anonymous, anonymous]


@pytest.mark.parametrize(("grants", "anonymous"), [("", 403), (" R:@all", 200)])
async def test_the_owner_reads_an_anonymous_upload_of_an_earlier_release(grants, anonymous):
    async with s3_api() as s3:
        root, store = await provide(s3, "inbox:upload"), s3.memory.store
        await store.update_container("AUTH_test", "inbox", {OBJECT_ACLS: "1"})
        attributes = Attributes("", {}, {ACL: f"{ANONYMOUS_ID} F:{ANONYMOUS_ID}{grants}"})
        bucket = await store.container("AUTH_test", "inbox")
        await store.put_object(bucket, "a", attributes, BytesBody(b"scan"), size_bytes=4)
        assert await statuses("/inbox/a", root, s3.anonymous) == [200, anonymous]
        acl = await root.call("GetObjectAcl", Bucket="inbox", Key="a")
        assert acl["Owner"]["ID"] == canonical_id("AUTH_test")
        await root.call("PutObjectAcl", Bucket="inbox", Key="a", ACL="private")
        assert await statuses("/inbox/a", root, s3.anonymous) == [200, 403]


@pytest.mark.parametrize(("settings", "headers"), [(S3Settings(), {}), (LIKE_MINIO, PUBLIC)])
async def test_grants_agree_with_the_authorizer_about_anonymous_uploads(
    autojump_clock, settings, headers
):
    async with open_worker(settings) as worker:
        s3 = worker.s3
        root = await provide(s3, "bucket:upload")
        assert (await s3.anonymous.request("PUT", "/bucket/a/x", "", headers)).status == 200
        assert any(await worker.read_often(root))
        assert not any(await worker.read_often(s3.anonymous))


async def test_new_buckets_ignore_acls():
    async with s3_api(LIKE_MINIO) as s3:
        root = await provide(s3, "provided")
        await root.call("CreateBucket", Bucket="created", ACL="public-read")
        user = await make_user(iam_of(root), "web", policy("Allow", "s3:PutObject"))
        for bucket in ("/provided", "/created"):
            for client in (root, user):
                assert (await client.request("PUT", f"{bucket}/a", "", PUBLIC)).status == 200
            for path in (bucket, f"{bucket}/a"):
                assert (
                    await root.request("PUT", path, "acl", {"x-amz-acl": "private"})
                ).status == 200
                assert (await root.request("PUT", path, "acl", PUBLIC)).code == "NotImplemented"
                assert await statuses(path, root, s3.anonymous) == [200, 403]


async def test_existing_buckets_and_those_that_enable_acls_obey_them():
    async with s3_api(LIKE_MINIO) as s3:
        await s3.memory.store.create_container("AUTH_test", "old", {}, None)
        root = await provide(s3, "old", "changed")
        await root.call("CreateBucket", Bucket="new", ObjectOwnership="ObjectWriter")
        controls = {"Rules": [{"ObjectOwnership": "ObjectWriter"}]}
        await root.call("PutBucketOwnershipControls", Bucket="changed", OwnershipControls=controls)
        for path in ("/old/a", "/new/a", "/changed/a"):
            await root.request("PUT", path, "", PUBLIC)
            assert await statuses(path, s3.anonymous) == [200]


@pytest.mark.parametrize("is_on", [True, False])
async def test_a_presigned_upload_applies_only_a_signed_acl(is_on):
    async with s3_api(S3Settings(minio_compatibility=is_on)) as s3:
        root = s3.clients["test:tester"]
        await root.call("CreateBucket", Bucket="acls", ObjectOwnership="ObjectWriter")

        async def upload(query, signed, sent):
            request = AWSRequest("PUT", f"http://{HOST}/acls/a{query}", headers=signed)
            signer = auth.S3SigV4QueryAuth(
                Credentials(root.access_key, root.secret), "s3", s3.region
            )
            with patch.object(auth, "get_current_datetime", s3.now):
                signer.add_auth(request)
            answer = await s3.anonymous.request(
                "PUT", "/acls/a", request.url.partition("?")[2], sent
            )
            return [answer.status, *await statuses("/acls/a", s3.anonymous)]

        assert await upload("", {}, PUBLIC) == [200 if is_on else 403, 403]
        assert await upload("", {}, {"x-amz-tagging": "a=b"}) == [403, 403]
        assert await upload("?x-amz-acl=private", PUBLIC, {}) == [403, 403]
        assert await upload("?x-amz-acl=public-read", PUBLIC, {}) == [200 if is_on else 403] * 2
