"""A write that began before versioning was switched on must not destroy what it now protects."""

from contextlib import suppress

import pytest
import trio

from tests.distinct import distinct_bytes
from tests.storage.pauses import paused, slow_body
from tests.storage.proxy.test_recreated_containers import name_apart_from_rows
from tests.storage.s3.s3_harness import ApiError, s3_api
from tests.storage.swift.swift_harness import swift_api
from tests.storage.swift.test_swift_bulk import archive

BUCKET = "bucket"
clusters = pytest.mark.parametrize(("devices", "replicas"), [(1, 1), (4, 1), (9, 3)])


async def key_of(store):
    return name_apart_from_rows(store, await store.container("AUTH_test", BUCKET))


async def set_versioning(client, status):
    await client.call(
        "PutBucketVersioning", Bucket=BUCKET, VersioningConfiguration={"Status": status}
    )


async def plan(client, key, kind):
    """Store an object, and return the operation and arguments of a request that replaces it."""
    where = {"Bucket": BUCKET, "Key": key}
    if kind == "suspended":
        await set_versioning(client, "Suspended")
    etag = (await client.call("PutObject", **where, Body=b"kept"))["ETag"]
    if kind == "deletion":
        return "DeleteObjects", {"Bucket": BUCKET, "Delete": {"Objects": [{"Key": key}]}}
    if kind == "completion":
        where["UploadId"] = (await client.call("CreateMultipartUpload", **where))["UploadId"]
        part = await client.call("UploadPart", **where, PartNumber=1, Body=b"late")
        parts = {"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]}
        return "CompleteMultipartUpload", where | {"MultipartUpload": parts}
    where["Body"] = distinct_bytes(200_000 if kind == "large" else 100)
    return "PutObject", where | ({"IfMatch": etag} if kind == "conditional" else {})


@clusters
@pytest.mark.parametrize(
    "kind", ["small", "large", "conditional", "suspended", "deletion", "completion"]
)
async def test_a_slow_request_spares_the_null_version(devices, replicas, kind, autojump_clock):
    async with s3_api(devices=devices, replicas=replicas) as s3:
        client = s3.clients["test:tester"]
        await client.call("CreateBucket", Bucket=BUCKET)
        key = await key_of(s3.memory.store)
        operation, arguments = await plan(client, key, kind)

        async def replace():
            with suppress(ApiError):
                await client.call(operation, **arguments)

        async with slow_body(replace, s3):
            await set_versioning(client, "Enabled")
        response = await client.request("GET", f"/{BUCKET}/{key}", "versionId=null")
        assert (response.status, response.body) == (200, b"kept")


@clusters
async def test_a_switch_outlasts_a_writer_that_has_just_seen_the_bucket(
    devices, replicas, autojump_clock
):
    async with s3_api(devices=devices, replicas=replicas) as s3:
        client, store = s3.clients["test:tester"], s3.memory.store
        await client.call("CreateBucket", Bucket=BUCKET)
        key = await key_of(store)
        operation, arguments = await plan(client, key, "small")

        async def replace():
            with pytest.raises(ApiError):
                await client.call(operation, **arguments)

        async with paused(replace, store.records.recorder, "store"):
            await set_versioning(client, "Enabled")
        assert (await client.request("GET", f"/{BUCKET}/{key}", "versionId=null")).body == b"kept"


@clusters
@pytest.mark.parametrize("is_archive", [False, True], ids=["PUT", "extract-archive"])
@pytest.mark.parametrize("flag", ["x_versions_location", "x_history_location"])
async def test_a_slow_request_does_not_skip_swifts_archive(
    devices, replicas, is_archive, flag, autojump_clock
):
    async with swift_api(devices=devices, replicas=replicas) as swift:
        slow, quick = swift.client("test:tester"), swift.client("test:tester")
        for container in (BUCKET, "older"):
            await quick("PUT", container)
        key = await key_of(swift.memory.store)

        async def replace():
            if is_archive:
                data = archive(("first", b"file"), (key, b"late"))
                await slow(
                    "PUT", BUCKET, query="extract-archive=tar", body=[data[:1024], data[1024:]]
                )
            else:
                assert (await slow("PUT", BUCKET, key, body=[b"la", b"te"])).status == 503

        async with slow_body(replace, slow, piece=1):
            await trio.sleep(0.01)
            assert (await quick("POST", BUCKET, **{flag: "older"})).status == 204
            assert (await quick("PUT", BUCKET, key, body=b"kept")).status == 201
        assert (await quick("GET", BUCKET, key)).body == b"kept"
