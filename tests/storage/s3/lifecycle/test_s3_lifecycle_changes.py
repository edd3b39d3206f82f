"""Lifecycle rules stop applying once a client has changed them, even in the middle of a pass."""

import pytest

from storage.model.container import UNSURE
from storage.model.timestamp import ZERO
from storage.placement.epochs import Epochs
from storage.s3.lifecycle import versions
from storage.s3.lifecycle.transitions import TransitionWorker
from tests.storage.pauses import paused
from tests.storage.s3.bucket_steps import BUCKET, make_bucket
from tests.storage.s3.lifecycle.lifecycle_steps import (
    keys_of,
    pass_days,
    rule,
    set_rules,
    worker_of,
)
from tests.storage.s3.s3_harness import s3_api

EXPIRY = rule(Expiration={"Days": 1})
ABORT = rule(AbortIncompleteMultipartUpload={"DaysAfterInitiation": 1})


@pytest.fixture(params=[1, 3])
async def s3(request, autojump_clock):
    policies = (f"hot={request.param}", "cold=1,class=GLACIER")
    async with s3_api(devices=request.param, replicas=request.param, policies=policies) as api:
        yield api


@pytest.fixture
def client(s3):
    return s3.clients["test:tester"]


async def remove_rules(client):
    await client.call("DeleteBucketLifecycle", Bucket=BUCKET)


async def disable_rule(client):
    await set_rules(client, {**EXPIRY, "Status": "Disabled"})


async def lengthen_rule(client):
    await set_rules(client, rule(Expiration={"Days": 30}))


async def set_versioning(client, status="Enabled"):
    await client.call(
        "PutBucketVersioning", Bucket=BUCKET, VersioningConfiguration={"Status": status}
    )


@pytest.mark.parametrize("change", [remove_rules, disable_rule, lengthen_rule, set_versioning])
async def test_a_change_stops_expiry(s3, client, change):
    await make_bucket(client, "a", "b", "c")
    await set_rules(client, EXPIRY)
    pass_days(s3, 3)
    worker = worker_of(s3)
    async with paused(worker.run_once, worker, "_remove", after=True):
        await change(client)
    assert await keys_of(client) == ["b", "c"]


async def test_a_removed_rule_spares_later_objects(s3, client, monkeypatch):
    monkeypatch.setattr(versions, "PAGE", 2)
    await make_bucket(client, "a", "b", "c")
    await set_rules(client, rule(Expiration={"Date": "2001-01-01T00:00:00Z"}))
    worker = worker_of(s3)
    async with paused(worker.run_once, worker, "_remove", after=True):
        await remove_rules(client)
        await client.call("PutObject", Bucket=BUCKET, Key="new")
    assert "new" in await keys_of(client)


@pytest.mark.parametrize("kind", ["Versions", "DeleteMarkers"])
async def test_a_removed_rule_spares_old_versions_and_markers(s3, client, kind):
    await make_bucket(client)
    await set_versioning(client)
    for key in "ab":
        if kind == "Versions":
            await client.call("PutObject", Bucket=BUCKET, Key=key)
        await client.call("DeleteObject", Bucket=BUCKET, Key=key)
    markers, old = {"ExpiredObjectDeleteMarker": True}, {"NoncurrentDays": 1}
    await set_rules(client, rule(Expiration=markers, NoncurrentVersionExpiration=old))
    pass_days(s3, 3)
    worker = worker_of(s3)
    async with paused(worker.run_once, worker, "_remove", after=True):
        await remove_rules(client)
    listing = await client.call("ListObjectVersions", Bucket=BUCKET)
    assert [entry["Key"] for entry in listing.get(kind, [])] == ["b"]


async def test_a_removed_rule_spares_uploads(s3, client):
    await make_bucket(client)
    for key in "ab":
        await client.call("CreateMultipartUpload", Bucket=BUCKET, Key=key)
    await set_rules(client, ABORT)
    pass_days(s3, 3)
    worker = worker_of(s3)
    async with paused(worker.run_once, worker._multipart, "abort", after=True):
        await remove_rules(client)
    listing = await client.call("ListMultipartUploads", Bucket=BUCKET)
    assert [upload["Key"] for upload in listing.get("Uploads", [])] == ["b"]


async def test_a_removed_rule_moves_nothing(s3, client):
    await make_bucket(client)
    await client.call("PutObject", Bucket=BUCKET, Key="a", Body=b"data")
    transitions = [{"Days": 1, "StorageClass": "GLACIER"}]
    await set_rules(client, rule(Filter={"ObjectSizeGreaterThan": 0}, Transitions=transitions))
    pass_days(s3, 3)
    worker = TransitionWorker(s3.memory.world, s3.memory.store, Epochs(), lambda _: True)
    async with paused(worker.run_once, worker, "_scan", after=True):
        await remove_rules(client)
    assert "StorageClass" not in await client.call("HeadObject", Bucket=BUCKET, Key="a")


async def test_the_next_pass_applies_the_new_rules_from_the_first_key(s3, client):
    await make_bucket(client, "a", "b1", "b2", "b3")
    await set_rules(client, {**EXPIRY, "Filter": {"Prefix": "b"}})
    await client.call("CreateBucket", Bucket="zoo")
    await client.call("PutObject", Bucket="zoo", Key="a")
    await set_rules(client, EXPIRY, bucket="zoo")
    pass_days(s3, 3)
    worker = worker_of(s3)
    assert not (await worker.run_once(versions_max=1)).is_complete
    async with paused(worker.run_once, worker, "_remove", after=True):
        await set_rules(client, {**EXPIRY, "Filter": {"Prefix": "a"}})
    assert await keys_of(client, "zoo") == []
    await worker_of(s3).run_once()
    assert await keys_of(client) == ["b2", "b3"]


async def test_a_minority_cannot_confirm_the_rules(s3, client, monkeypatch):
    await make_bucket(client, "a")
    await set_rules(client, EXPIRY)
    pass_days(s3, 3)
    recent = s3.memory.store.recent_container

    async def from_a_minority(account, name):
        record = await recent(account, name)
        return record and record._replace(metadata={**record.metadata, UNSURE: ("", ZERO)})

    monkeypatch.setattr(s3.memory.store, "recent_container", from_a_minority)
    assert (await worker_of(s3).run_once()).expired == 0
