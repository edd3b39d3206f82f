"""A write that began before versioning was switched on must not destroy what it now protects."""

from contextlib import suppress

import pytest
import trio

from storage.model.container import VERSIONS_LOCATION
from storage.model.errors import UnavailableError
from storage.proxy.agreement.voters import Voters
from tests.distinct import distinct_bytes
from tests.storage.memory_store import BytesBody, memory_store
from tests.storage.pauses import paused, slow_body
from tests.storage.proxy.test_recreated_containers import PLAIN, Race, name_apart_from_rows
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
                pieces = [data[:1024], data[1024:]]
                response = await slow("PUT", BUCKET, query="extract-archive=tar", body=pieces)
                assert b"Files Created: 1" in response.body
                assert f"{key}, 503".encode() in response.body
            else:
                assert (await slow("PUT", BUCKET, key, body=[b"la", b"te"])).status == 503

        async with slow_body(replace, slow, piece=1):
            await trio.sleep(0.01)
            assert (await quick("POST", BUCKET, **{flag: "older"})).status == 204
            assert (await quick("PUT", BUCKET, key, body=b"kept")).status == 201
        assert (await quick("GET", BUCKET, key)).body == b"kept"


@pytest.mark.parametrize("archive_name", ["older", ""], ids=["repeated", "removed"])
async def test_other_changes_of_swifts_archive_refuse_nothing(archive_name, autojump_clock):
    async with swift_api() as swift:
        slow, quick = swift.client("test:tester"), swift.client("test:tester")
        await quick("PUT", "older")
        await quick("PUT", BUCKET, x_versions_location="older")

        async def upload():
            assert (await slow("PUT", BUCKET, "key", body=[b"la", b"te"])).status == 201

        async with slow_body(upload, slow, piece=1):
            assert (await quick("PUT", BUCKET, x_versions_location=archive_name)).status == 202
            await trio.sleep(5)


async def test_a_delayed_write_from_a_fast_clock_loses_once_an_archive_is_set(autojump_clock):
    async with memory_store(devices=9, replicas=3) as memory:
        race = Race(memory, ahead_s=5)
        await race.create()

        async def write_late():
            with pytest.raises(UnavailableError):
                await race.late.put_object(
                    race.old, race.name, PLAIN, BytesBody(b"late"), size_bytes=4
                )

        async with paused(write_late, Voters, "write"):
            await race.store.update_container("a", "c", {VERSIONS_LOCATION: "older"})
            await race.put_newer()
        await race.check()
