"""A reference is COMPLETED only while its replica has the data that a GET returns."""

import pytest

from storage.proxy.engine import Attributes
from storage.s3.replication.progress import noting_sent
from tests.storage.proxy.content import kinds
from tests.storage.proxy.content.stage import BUCKET, DATA, KEY, SEGMENTS, ok
from tests.storage.s3.inventory import test_s3_inventory as inventory
from tests.storage.s3.lifecycle.lifecycle_steps import pass_days
from tests.storage.s3.objects.s3_objects import body_of
from tests.storage.s3.replication.replication_steps import THERE, missing, replicate, rule, settle


async def start(stage):
    await stage.bucket.call("CreateBucket")
    await stage.bucket.call("PutBucketVersioning", VersioningConfiguration={"Status": "Enabled"})
    await replicate(stage.s3, rule())


async def status(stage):
    return (await stage.bucket.call("HeadObject", KEY)).get("ReplicationStatus")


async def test_a_manifest_that_precedes_its_segments_waits_for_them(stage, autojump_clock):
    await start(stage)
    ok(await stage.swift("PUT", BUCKET, KEY, x_object_manifest=f"{SEGMENTS}/a/"))
    await settle(stage.api, 20)
    for number, piece in enumerate(kinds.PIECES):
        ok(await stage.swift("PUT", SEGMENTS, f"a/{number}", body=piece))
        await settle(stage.api, 1)
    assert await missing(stage.s3, KEY)
    pass_days(stage.api, 0.01)
    await settle(stage.api, 1)
    assert await status(stage) == "COMPLETED"
    assert await body_of(stage.s3, "copies", KEY) == DATA


async def test_a_manifest_that_waits_does_not_delay_its_successor(stage, autojump_clock):
    await start(stage)
    ok(await stage.swift("PUT", BUCKET, KEY, x_object_manifest=f"{SEGMENTS}/a/"))
    await kinds.segments(stage)
    await stage.bucket.put(KEY, b"new")
    await settle(stage.api, 1)
    assert await body_of(stage.s3, "copies", KEY) == b"new"


@pytest.mark.parametrize(("kind", "name"), [(kinds.dynamic, "a/2"), (kinds.symlink, "target")])
async def test_data_that_changes_afterwards_is_not_completed(stage, kind, name, autojump_clock):
    async def statuses():
        pass_days(stage.api, 1)
        await inventory.worker_of(stage.api).run_once()
        return await status(stage), (await inventory.read_rows(stage.s3))[-1][-1]

    await start(stage)
    await stage.s3.call("CreateBucket", Bucket="lists")
    await inventory.put(stage.s3, inventory.wanted(OptionalFields=["ReplicationStatus"]))
    await kind(stage)
    counts = await settle(stage.api, 1)
    assert await status(stage) == "COMPLETED"
    ok(await stage.swift("PUT", SEGMENTS, name, body=b"late"))
    assert await statuses() == ("FAILED", "FAILED")
    assert counts["replicated_bytes"] == len(DATA)


async def test_the_empty_replica_of_an_older_release_is_not_completed(stage, autojump_clock):
    await kinds.replicated(stage, kinds.dynamic)
    await stage.store.amend_object(
        await stage.container(),
        KEY,
        lambda record: Attributes("", {}, noting_sent(record.system, THERE, "1", [THERE])),
    )
    assert await status(stage) == "FAILED"
