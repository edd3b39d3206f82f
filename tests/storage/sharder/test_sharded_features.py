"""The features of S3 and Swift on containers that have shards, and are replacing them."""

from __future__ import annotations

from collections import Counter
from urllib.parse import quote

import pytest
import trio

from storage.importer.catalog import ImportState
from storage.model.reserved import parts_of, uploads_of
from storage.model.shards import SHARD_MAP, shard_map
from storage.reaper.reaper import reap
from storage.swift.sync.realms import Realms
from tests.storage.importer.migration import migration
from tests.storage.proxy import moving_env
from tests.storage.s3.bucket_steps import BUCKET, make_bucket, refused
from tests.storage.s3.events import events_steps
from tests.storage.s3.inventory import test_s3_inventory as inventory
from tests.storage.s3.lifecycle import lifecycle_steps
from tests.storage.s3.replication import replication_steps
from tests.storage.s3.s3_harness import s3_api
from tests.storage.sharder.shard_steps import replacing, run_sharder, split, stored_rows
from tests.storage.swift import test_swift_sync as sync
from tests.storage.swift.swift_harness import swift_api

CLUSTER = {"devices": 4, "replicas": 3}
PHOTOS = ("AUTH_test", BUCKET)
CONTAINER = ("AUTH_test", "c")


async def put(client, *keys, **parameters):
    for key in keys:
        await client.call("PutObject", Bucket=BUCKET, Key=key, Body=key.encode(), **parameters)


async def enable_versioning(client, bucket=BUCKET):
    status = {"Status": "Enabled"}
    await client.call("PutBucketVersioning", Bucket=bucket, VersioningConfiguration=status)


async def versions_in(client, bucket=BUCKET):
    """Return the keys of the versions, and those of the delete markers."""
    page = await client.call("ListObjectVersions", Bucket=bucket)
    return [[one["Key"] for one in page.get(kind, ())] for kind in ("Versions", "DeleteMarkers")]


async def test_each_write_has_one_event(autojump_clock):
    async with s3_api(events_steps.SETTINGS, **CLUSTER) as s3, trio.open_nursery() as nursery:
        client, hook = s3.clients["test:tester"], events_steps.Hook()
        nursery.start_soon(hook.serve, s3.memory.world, "hook:8080")
        await make_bucket(client)
        rule = events_steps.rule(events_steps.WEBHOOK, "s3:ObjectCreated:*", "s3:ObjectRemoved:*")
        await client.call(
            "PutBucketNotificationConfiguration",
            Bucket=BUCKET,
            NotificationConfiguration={"QueueConfigurations": [rule]},
            SkipDestinationValidation=True,
        )
        async with replacing(s3.memory.store, PHOTOS):
            await put(client, "a")
        await put(client, "z")  # the lease still has the old map, so this write is repeated
        await client.call("DeleteObject", Bucket=BUCKET, Key="a")
        async with events_steps.keeper(s3, interval_s=1):
            await trio.sleep(10)
        records = [record for message in hook.messages for record in message["Records"]]
        assert sorted((one["eventName"], one["s3"]["object"]["key"]) for one in records) == [
            ("ObjectCreated:Put", "a"),
            ("ObjectCreated:Put", "z"),
            ("ObjectRemoved:Delete", "a"),
        ]
        nursery.cancel_scope.cancel()


async def test_lifecycle_rules_expire_objects_and_versions_in_all_shards(autojump_clock):
    async with s3_api(**CLUSTER) as s3:
        client = s3.clients["test:tester"]
        await make_bucket(client)
        await enable_versioning(client)
        await put(client, "a", "a", "d", "z", "z")
        await lifecycle_steps.set_rules(
            client,
            lifecycle_steps.rule(NoncurrentVersionExpiration={"NoncurrentDays": 1}),
            lifecycle_steps.rule(Filter={"Prefix": "d"}, Expiration={"Days": 1}),
        )
        lifecycle_steps.pass_days(s3, 2)
        async with replacing(s3.memory.store, PHOTOS):
            assert (await lifecycle_steps.worker_of(s3).run_once()).is_complete
        assert await versions_in(client) == [["a", "d", "z"], ["d"]]
        assert await lifecycle_steps.keys_of(client) == ["a", "z"]


async def test_conditional_writes_see_objects_from_before_a_split(autojump_clock):
    async with s3_api(**CLUSTER) as s3:
        client = s3.clients["test:tester"]
        await make_bucket(client, "a")
        etag = (await client.call("HeadObject", Bucket=BUCKET, Key="a"))["ETag"]
        async with replacing(s3.memory.store, PHOTOS):
            await put(client, "z", IfNoneMatch="*")
        await client.call("PutObject", Bucket=BUCKET, Key="a", Body=b"new", IfMatch=etag)
        for key, condition in (("z", {"IfNoneMatch": "*"}), ("a", {"IfMatch": etag})):
            code = await refused(client, "PutObject", Bucket=BUCKET, Key=key, **condition)
            assert code == "PreconditionFailed"
        page = await client.call("ListObjectsV2", Bucket=BUCKET)
        assert [(one["Key"], one["Size"]) for one in page["Contents"]] == [("a", 3), ("z", 1)]


async def test_multipart_uploads_use_sharded_hidden_containers(autojump_clock):
    async with s3_api(**CLUSTER) as s3:
        client, store = s3.clients["test:tester"], s3.memory.store
        await make_bucket(client)
        uploads = []
        for key in ("a", "z"):
            upload = await client.call("CreateMultipartUpload", Bucket=BUCKET, Key=key)
            uploads.append({"Bucket": BUCKET, "Key": key, "UploadId": upload["UploadId"]})
            part = await client.call("UploadPart", PartNumber=1, Body=b"part", **uploads[-1])
        bucket = await store.container("AUTH_test", BUCKET)
        hidden = [("AUTH_test", name(bucket)) for name in (uploads_of, parts_of)]
        async with replacing(store, PHOTOS, *hidden):
            page = await client.call("ListMultipartUploads", Bucket=BUCKET)
            assert [one["Key"] for one in page["Uploads"]] == ["a", "z"]
            await client.call("AbortMultipartUpload", **uploads[0])
        parts = {"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]}
        await client.call("CompleteMultipartUpload", MultipartUpload=parts, **uploads[1])
        assert (await client.call("GetObject", Bucket=BUCKET, Key="z"))["Body"].read() == b"part"
        assert (await store.account("AUTH_test"))[1][:3] == (1, 1, 4)
        await client.call("DeleteObject", Bucket=BUCKET, Key="z")
        await client.call("DeleteBucket", Bucket=BUCKET)


async def test_replication_sends_existing_and_new_versions(autojump_clock):
    async with s3_api(replication_steps.SETTINGS, **CLUSTER) as s3, trio.open_nursery() as nursery:
        client = s3.clients["test:tester"]
        nursery.start_soon(replication_steps.serve, s3)
        for bucket in (BUCKET, "copies"):
            await client.call("CreateBucket", Bucket=bucket)
            await enable_versioning(client, bucket)
        await put(client, "a", "z")
        async with replacing(s3.memory.store, PHOTOS, ("AUTH_test", "copies")):
            rule = replication_steps.rule(ExistingObjectReplication={"Status": "Enabled"})
            await replication_steps.replicate(client, rule)
            async with replication_steps.keeper(s3, Counter(), delivers=False) as existing:
                assert (await existing.run_once()).sent == 2
            await put(client, "d")
        await client.call("DeleteObject", Bucket=BUCKET, Key="z")
        await replication_steps.settle(s3, 10)
        assert await versions_in(client, "copies") == [["a", "d", "z"], ["z"]]
        nursery.cancel_scope.cancel()


async def test_an_import_copies_into_shards_and_catches_up(autojump_clock):
    async with migration(**CLUSTER) as both:
        await both.create(versioned=True)
        for key in ("a", "d", "z", "z"):
            await both.old.put(key)
        await both.start(deletes=True)
        store = both.target.memory.store
        async with replacing(store, PHOTOS):
            assert await both.new.keys() == ["a", "d", "z"]  # falls through to the source
            assert (await both.copy()).state == ImportState.COMPLETE
        await both.old.call("DeleteObject", "d")
        await both.old.put("b")
        async with replacing(store, PHOTOS):
            await both.run(deletes=True)
        assert await both.differences() == []
        assert await both.new.versions() == await both.source_versions()
        assert (await store.counters(await store.container(*PHOTOS))).objects == 3


async def test_an_inventory_lists_all_shards(autojump_clock, monkeypatch):
    monkeypatch.setattr(inventory.worker_module, "PAGE", 2)
    async with s3_api(**CLUSTER) as s3:
        client = s3.clients["test:tester"]
        await make_bucket(client, "a", "b", "d", "z")
        await client.call("CreateBucket", Bucket="lists")
        await inventory.put(client, inventory.wanted())
        async with replacing(s3.memory.store, PHOTOS, ("AUTH_test", "lists")):
            assert (await inventory.worker_of(s3).run_once()).written == 1
        assert [row[1] for row in (await inventory.read_rows(client))[1:]] == ["a", "b", "d", "z"]


async def test_a_locked_version_and_its_bucket_cannot_be_deleted(autojump_clock):
    async with s3_api(**CLUSTER) as s3:
        client = s3.clients["test:tester"]
        await client.call("CreateBucket", Bucket=BUCKET, ObjectLockEnabledForBucket=True)
        locked = {"Bucket": BUCKET, "Key": "d"}
        response = await client.call("PutObject", ObjectLockLegalHoldStatus="ON", **locked)
        locked["VersionId"] = response["VersionId"]
        async with replacing(s3.memory.store, PHOTOS):
            assert await refused(client, "DeleteObject", **locked) == "AccessDenied"
        await run_sharder(s3.memory)
        assert await refused(client, "DeleteObject", **locked) == "AccessDenied"
        assert await refused(client, "DeleteBucket", Bucket=BUCKET) == "BucketNotEmpty"
        assert await versions_in(client) == [["d"], []]
        await client.call("PutObjectLegalHold", LegalHold={"Status": "OFF"}, **locked)
        await client.call("DeleteObject", **locked)
        await client.call("DeleteBucket", Bucket=BUCKET)


async def test_container_sync_sends_existing_and_new_objects(tmp_path, autojump_clock):
    (tmp_path / "realms").write_text(sync.REALMS)
    realms = Realms.load(tmp_path / "realms", "//realm1/here")
    async with swift_api(realms=realms, **CLUSTER) as swift, trio.open_nursery() as nursery:
        pair = sync.Pair(swift, realms)
        nursery.start_soon(sync.serve, swift, set())
        await pair.one("PUT", "c")
        await pair.two("PUT", "d", **sync.KEY)
        for name in ("a", "z"):
            await pair.one("PUT", "c", name)
        async with replacing(swift.memory.store, CONTAINER, ("AUTH_test2", "d")):
            await pair.one(
                "POST", "c", x_container_sync_to="//realm1/here/AUTH_test2/d", **sync.KEY
            )
            await pair.settle()
            assert (await pair.two("GET", "d")).lines == ["a", "z"]
            await pair.one("PUT", "c", "d")
        await pair.one("DELETE", "c", "z")
        await pair.settle(10)
        assert (await pair.two("GET", "d")).lines == ["a", "d"]
        nursery.cancel_scope.cancel()


async def test_a_container_moves_to_another_policy(autojump_clock):
    async with moving_env.moving() as env:
        await env.put("a", b"1")
        await env.put("z", b"2")
        written = []

        async def write(stage):
            written.append(f"d-{len(written)}")
            await env.put(written[-1], b"3")

        env.at = write
        async with replacing(env.store, (moving_env.ACCOUNT, moving_env.CONTAINER)):
            await env.move("two")
        assert await env.names() == ["a", *written, "z"]
        assert [await env.get(name) for name in ("a", "d-0", "z")] == [b"1", b"3", b"2"]
        assert env.left_in("three") == []


@pytest.mark.parametrize("scope", ["container", "account"])
async def test_a_quota_counts_each_object_once(scope, autojump_clock):
    async with swift_api(**CLUSTER) as swift:
        client, store = swift.clients["test:tester"], swift.memory.store
        await client("PUT", "c")
        await client("PUT", "c", "a", body=b"1234")
        async with replacing(store, CONTAINER):
            if scope == "container":
                await client("POST", "c", x_container_meta_quota_bytes="10")
            else:
                await store.update_account("AUTH_test", {"x-account-quota-bytes": "10"})
            assert (await client("PUT", "c", "d", body=b"1234")).status == 201
            assert (await client("PUT", "c", "z", body=b"123")).status == 413
        assert (await client("PUT", "c", "z", body=b"12")).status == 201
        assert (await client("PUT", "c", "zz", body=b"1")).status == 413


async def test_the_reaper_leaves_no_rows_in_old_or_new_shards(autojump_clock):
    async with swift_api(**CLUSTER) as swift:
        client, memory = swift.clients["test:tester"], swift.memory
        await client("PUT", "c")
        async with replacing(memory.store, CONTAINER):
            for name in ("a", "z"):
                await client("PUT", "c", name)
        await memory.store.delete_account("AUTH_test")
        for _ in range(2):  # the objects, and then their container
            await reap(memory.store, [device.index for device in memory.devices.values()])
        await run_sharder(memory)
        assert await memory.store.container(*CONTAINER) is None
        assert sum(stored_rows(memory)) <= CLUSTER["replicas"]  # the account's row of "c"


async def test_a_tenant_can_neither_see_nor_address_a_shard(autojump_clock):
    async with swift_api(**CLUSTER) as swift:
        client, store = swift.clients["test:tester"], swift.memory.store
        await client("PUT", "c")
        await client("PUT", "c", "a")
        root = await split(store, b"m", place=CONTAINER)
        name = store.containers.locations(root)[0].name
        for method in ("GET", "PUT", "POST", "DELETE"):
            assert (await client(method, name)).status == 412
            assert (await client(method, name, "a")).status == 412
        path = f"{quote(name)}/a"
        for header in ("x_copy_from", "x_symlink_target", "x_object_manifest"):
            assert (await client("PUT", "c", "b", **{header: path})).status in (400, 412)
        assert (await client("COPY", "c", "a", destination=path)).status == 412
        assert (await client("POST", "c", x_versions_location=quote(name))).status == 412
        assert (await client("GET", query="prefix=%00")).lines == []
        assert (await client("GET")).lines == ["c"]
        assert SHARD_MAP not in (await client("HEAD", "c")).headers
        for header in (SHARD_MAP, "x-remove-atoll-shards"):
            await client("POST", "c", **{header: "[]"})
        assert shard_map(await store.container(*CONTAINER)) == shard_map(root)


async def test_s3_does_not_copy_from_a_shard(autojump_clock):
    async with s3_api(**CLUSTER) as s3:
        client, store = s3.clients["test:tester"], s3.memory.store
        await make_bucket(client, "a")
        name = store.containers.locations(await split(store, place=PHOTOS))[0].name
        source = {"x-amz-copy-source": f"{quote(name)}/a"}
        response = await client.request("PUT", f"/{BUCKET}/b", "", source)
        assert response.code == "InvalidArgument"
        assert (await client.request("GET", f"/{quote(name)}")).status == 400
