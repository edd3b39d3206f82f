"""`s3.keep_deleted_days` protects new buckets, whichever way they are created."""

import io
import tarfile

from storage.auth.static_users import identity_of
from storage.s3.configuration import Configurations
from storage.s3.configured_buckets import configured_buckets
from storage.s3.lifecycle.document import parse_lifecycle
from storage.s3.marks import VERSIONING
from storage.s3.provisioning import provide_buckets
from storage.s3.settings import S3Settings
from tests.storage.s3.s3_harness import USERS, s3_api
from tests.storage.swift.swift_harness import swift_api


async def protected(engine):
    """Return the versioning and period of each bucket that the lifecycle worker visits."""
    buckets = {}
    async for bucket in configured_buckets(engine, "lifecycle"):
        (rule,) = await Configurations(engine).get(bucket, "lifecycle", parse_lifecycle)
        buckets[bucket.name] = bucket.values[VERSIONING], rule.noncurrent_days
    return buckets


async def test_s3_and_provisioning(autojump_clock):
    async with s3_api(S3Settings(keep_deleted_days=7)) as s3:
        tester, engine = s3.clients["test:tester"], s3.memory.store
        await engine.create_container("AUTH_test", "older", {})
        for name in "created", "older":
            await tester.call("CreateBucket", Bucket=name)
        suspended = {"Status": "Suspended"}
        await tester.call(
            "PutBucketVersioning", Bucket="created", VersioningConfiguration=suspended
        )
        await provide_buckets(s3.app.services, identity_of(USERS[0]), ["created", "provided"])
        assert await protected(engine) == {"created": ("Suspended", 7), "provided": ("Enabled", 7)}
        assert VERSIONING not in (await engine.container("AUTH_test", "older")).values


async def test_swift(autojump_clock):
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        tar.addfile(tarfile.TarInfo("extracted/empty"))
    async with swift_api(keep_deleted_days=7) as swift:
        client, engine = swift.clients["test:tester"], swift.memory.store
        await engine.create_container("AUTH_test", "older", {})
        for name in "created", "older", "not%20s3":
            assert (await client.request("PUT", f"/v1/AUTH_test/{name}")).status in (201, 202)
        await client.request("PUT", "/v1/AUTH_test/legacy", {"x-versions-location": "older"})
        await client.request(
            "PUT", "/v1/AUTH_test", (), archive.getvalue(), query="extract-archive=tar"
        )
        assert await protected(engine) == {"created": ("Enabled", 7), "extracted": ("Enabled", 7)}
        for name in "older", "not s3", "legacy":
            assert VERSIONING not in (await engine.container("AUTH_test", name)).values
