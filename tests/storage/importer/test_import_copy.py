"""What an import keeps, how it catches up, and what it does with a faulty source."""

import json
from contextlib import nullcontext
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

import pytest
import trio
from trio.testing import MockClock

from atoll.errors import OperatorError
from storage.importer import copier
from storage.importer.catalog import Import, ImportState, decode, encode
from storage.importer.source import SourceAddress, SourceError
from storage.importer.version_copy import Upload, VersionCopy
from storage.model.listing import Query
from storage.model.reserved import parts_of
from storage.proxy.engine import BytesBody
from storage.proxy.manifest import Manifest
from tests.distinct import distinct_bytes
from tests.storage.importer.migration import BUCKET, SOURCE_SECRET, Migration, foreign, migration
from tests.storage.proxy.erasure.erasure_env import PLAIN
from tests.storage.s3.s3_harness import Answer, ApiError
from tests.storage.wrong_clocks import DAY_S, jump

PARTS = [distinct_bytes(size, seed=size) for size in (1500, 1000, 1)]
UNTIL = datetime(2100, 1, 1, tzinfo=UTC)


@pytest.mark.sample(store=[{}])
@pytest.mark.parametrize(
    "store", [{}, {"devices": 5, "replicas": 3}, {"devices": 4, "policies": ["ec:2+1"]}]
)
async def test_versions_keep_everything(autojump_clock: MockClock, store: dict[str, Any]) -> None:
    async with migration(**store) as both:
        old, new = both.old, both.new
        await both.create()
        await old.put("a", b"before versioning")
        await old.call("PutBucketVersioning", VersioningConfiguration={"Status": "Enabled"})
        lock = {"ObjectLockEnabled": "Enabled"}
        await old.call("PutObjectLockConfiguration", ObjectLockConfiguration=lock)
        locked = await old.put(
            "a",
            distinct_bytes(5000),
            Metadata={"colour": "red"},
            Tagging="k=v",
            CacheControl="no-cache",
            ObjectLockMode="COMPLIANCE",
            ObjectLockRetainUntilDate=UNTIL,
            ObjectLockLegalHoldStatus="ON",
            ServerSideEncryption="AES256",
        )
        await old.call("DeleteObject", "a")
        await old.put("a", b"")
        await old.upload("parts", PARTS)
        await old.upload("sealed", PARTS, ServerSideEncryption="aws:kms")
        await old.put("kms", distinct_bytes(2000, seed="kms"), ServerSideEncryption="aws:kms")
        await trio.sleep(3600)

        job = await both.run()
        assert (job.state, job.progress.tally.copied) == (ImportState.COMPLETE, 7)
        assert await both.differences() == []
        both.requests.clear()
        assert await new.versions() == await both.source_versions()
        here = await new.call("HeadObject", "a", VersionId=foreign(locked))
        there = await old.call("HeadObject", "a", VersionId=locked)
        assert here["VersionId"] == foreign(locked)
        ignored = {"ResponseMetadata": 0, "VersionId": 0}
        assert here | ignored == there | ignored
        assert await new.tags("a", VersionId=foreign(locked)) == ["v"]
        assert await new.get("a", VersionId="null") == b"before versioning"
        assert await new.get("parts", PartNumber=2) == PARTS[1]
        assert await new.get("sealed") == b"".join(PARTS)
        assert (await new.call("HeadObject", "kms"))["ServerSideEncryption"] == "AES256"
        with pytest.raises(ApiError, match="object lock"):
            await new.call("DeleteObject", "a", VersionId=foreign(locked))
        assert both.requests == []


async def test_a_repeat_catches_up_and_keeps_changes_made_here(
    both: Migration, autojump_clock: MockClock
) -> None:
    old, new = both.old, both.new
    await both.create()
    for key in ("replaced", "tagged", "lost", "written", "deleted", "retagged", "same"):
        await old.put(key)
    await both.run()
    await new.put("written", b"here")
    await new.call("DeleteObject", "deleted")
    await new.tag("retagged", "here")
    await trio.sleep(1)
    for key in ("replaced", "written", "deleted", "added"):
        await old.put(key, b"there")
    for key in ("tagged", "retagged"):
        await old.tag(key, "there")
    await old.call("DeleteObject", "lost")
    assert [name for name, _ in await both.differences()] == ["added", "lost", "replaced", "tagged"]

    tally = (await both.run()).progress.tally
    assert (tally.copied, tally.updated, tally.kept, tally.unchanged) == (2, 1, 3, 1)
    contents = [await new.get(key) for key in ("replaced", "added", "written", "deleted", "lost")]
    assert contents == [b"there", b"there", b"here", "NoSuchKey", b"data"]
    assert (await new.tags("tagged"), await new.tags("retagged")) == (["there"], ["here"])

    await old.call("DeleteObject", "written")
    assert (await both.run(deletes=True)).progress.tally.deleted == 1
    assert (await new.get("lost"), await new.get("written")) == ("NoSuchKey", b"here")
    assert await both.differences() == []
    await old.put("lost", b"again")
    await both.run()
    assert await new.get("lost") == b"again"


async def test_configuration_is_merged_and_the_plan_names_the_rest(
    both: Migration, autojump_clock: MockClock
) -> None:
    def tags(value: str) -> dict[str, Any]:
        return {"TagSet": [{"Key": "k", "Value": value}]}

    def cors(origin: str) -> dict[str, Any]:
        return {"CORSRules": [{"AllowedMethods": ["GET"], "AllowedOrigins": [origin]}]}

    old, new = both.old, both.new
    await both.create(ObjectOwnership="ObjectWriter", ACL="public-read")
    statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "*"}
    await old.call("PutBucketPolicy", Policy=json.dumps({"Statement": [statement]}))
    await old.call("PutBucketTagging", Tagging=tags("first"))
    await old.call("PutBucketCors", CORSConfiguration=cors("first"))
    await old.put("a", b"12345")
    [plan] = await both.operations.plan(await both.job())
    assert (plan.objects, plan.size_bytes, plan.new_bytes) == (1, 5, 5)
    assert plan.omissions == [
        "the grants of its ACL; use a bucket policy",
        "additional checksums (1): 'a'",
    ]
    assert await both.operations.catalog.imports() == []
    assert (await new.client.call("ListBuckets"))["Buckets"] == []

    await both.run()
    assert (await both.target.anonymous.request("GET", f"/{BUCKET}/a")).body == b"12345"
    await new.call("DeleteBucketPolicy")
    await new.call("PutBucketTagging", Tagging=tags("here"))
    await old.call("PutBucketTagging", Tagging=tags("there"))
    await old.call("PutBucketCors", CORSConfiguration=cors("there"))
    assert await both.differences() == [("", "the setting document:cors differs")]
    await both.run()
    assert (await both.target.anonymous.request("GET", f"/{BUCKET}/a")).status == 403
    assert (await new.call("GetBucketTagging"))["TagSet"] == tags("here")["TagSet"]
    assert (await new.call("GetBucketCors"))["CORSRules"] == cors("there")["CORSRules"]
    assert (await both.operations.plan(await both.job()))[0].new_bytes == 0


async def test_the_order_of_actions_in_a_policy_is_no_difference(both: Migration) -> None:
    async def set_policy(*actions: str) -> None:
        statement = {"Effect": "Allow", "Principal": "*", "Action": actions, "Resource": "*"}
        await both.old.call("PutBucketPolicy", Policy=json.dumps({"Statement": [statement]}))

    await both.create()
    await set_policy("s3:GetObject", "s3:ListBucket")
    await both.run()
    await set_policy("s3:ListBucket", "s3:GetObject")
    assert await both.differences() == []


async def test_a_lifecycle_rule_loses_only_the_transitions_that_are_impossible(
    both: Migration,
) -> None:
    await both.create()
    rule = {"ID": "r", "Status": "Enabled", "Filter": {"Prefix": ""}, "Expiration": {"Days": 99}}
    await both.old.call("PutBucketLifecycleConfiguration", LifecycleConfiguration={"Rules": [rule]})

    def add_tier(method: str, target: str, answer: Answer) -> None:
        tier = b"<Transition><Days>1</Days><StorageClass>WARM</StorageClass></Transition></Rule>"
        if "lifecycle" in target:
            answer.body = answer.body.replace(b"</Rule>", tier)
            answer.headers["content-length"] = str(len(answer.body))

    both.tamper = add_tier
    [omission] = await both.start()
    assert "the transitions of lifecycle rule 'r'" in omission
    assert (await both.new.call("GetBucketLifecycleConfiguration"))["Rules"] == [rule]


COLD = ("hot=1", "cold=1,class=GLACIER")


async def test_objects_and_parts_are_stored_in_the_policy_of_their_class(
    autojump_clock: MockClock,
) -> None:
    async with migration(policies=COLD) as both:
        await both.create(versioned=True)
        first = await both.old.put("whole", b"first", StorageClass="GLACIER")
        await both.old.put("whole", b"second", StorageClass="GLACIER")
        await both.old.upload("parts", PARTS, StorageClass="GLACIER")
        await both.run()
        assert await both.differences() == []
        assert await both.new.get("whole", VersionId=foreign(first)) == b"first"
        assert await both.new.get("parts") == b"".join(PARTS)
        store = both.target.memory.store
        bucket = await store.container("AUTH_test", BUCKET)
        total, tiers = await store.containers.counters_with_tiers(bucket)
        assert total.size_bytes == tiers[1] == len(b"".join([b"first", b"second", *PARTS]))


@pytest.mark.parametrize(("storage_class", "is_kept"), [("GLACIER", True), ("GLACIER_IR", False)])
async def test_a_transition_is_imported_only_if_its_class_is_mapped(storage_class, is_kept) -> None:
    rule = f"""<LifecycleConfiguration><Rule><ID>r</ID><Status>Enabled</Status><Filter/>
        <Expiration><Days>99</Days></Expiration>
        <Transition><Days>1</Days><StorageClass>{storage_class}</StorageClass></Transition>
        </Rule></LifecycleConfiguration>"""

    def add_rule(method: str, target: str, answer: Answer) -> None:
        if "lifecycle" in target:
            answer.status, answer.body = 200, rule.encode()
            answer.headers["content-length"] = str(len(answer.body))

    async with migration(policies=COLD) as both:
        await both.create()
        both.tamper = add_rule
        omissions = await both.start()
        assert ["No storage policy stores" in one for one in omissions] == [True] * (not is_kept)
        [stored] = (await both.new.call("GetBucketLifecycleConfiguration"))["Rules"]
        assert (stored["Expiration"], "Transitions" in stored) == ({"Days": 99}, is_kept)


def flip(answer: Answer) -> None:
    answer.body = bytes([answer.body[0] ^ 1]) + answer.body[1:]


def shorten(answer: Answer) -> None:
    answer.body = answer.body[:-1]
    answer.headers["content-length"] = str(len(answer.body))


def stall(answer: Answer) -> None:
    answer.body = answer.body[:-1]


def drop(answer: Answer) -> None:
    raise ConnectionError


@pytest.mark.sample(fault=[flip, drop])
@pytest.mark.parametrize("fault", [flip, shorten, stall, drop])
async def test_wrong_content_is_retried_named_and_never_stored(
    both: Migration, autojump_clock: MockClock, fault: Any
) -> None:
    await both.create()
    for key in ("bad-small", "once", "good"):
        await both.old.put(key)
    await both.old.put("bad-large", b"x" * 3000)
    await both.old.upload("bad-parts", PARTS)

    def tamper(method: str, target: str, answer: Answer) -> None:
        is_first = "once" in target and both.requests.count(f"GET {target}") == 1
        if method == "GET" and "tagging" not in target and (f"/{BUCKET}/bad" in target or is_first):
            fault(answer)

    both.tamper = tamper
    assert (await both.run()).state is ImportState.INCOMPLETE
    assert [one.name for one in await both.failures()] == ["bad-large", "bad-parts", "bad-small"]
    store = both.target.memory.store
    bucket = await store.container("AUTH_test", BUCKET)
    parts = await store.container("AUTH_test", parts_of(bucket))
    assert parts is not None
    assert [one.name for one in await store.list_objects(bucket.local, Query())] == ["good", "once"]
    assert await store.list_objects(parts, Query()) == []
    assert await both.new.get("bad-small") == "ServiceUnavailable"
    with pytest.raises(OperatorError, match="has not copied everything"):
        await both.operations.finish(await both.job(), force=False)

    both.tamper = lambda *_: None
    assert await both.new.get("bad-small") == b"data", "it still falls through"
    assert (await both.run()).state is ImportState.COMPLETE
    assert (await both.failures(), await both.differences()) == ([], [])


async def test_content_without_a_usable_etag_is_read_twice(
    both: Migration, autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(copier, "PART_BYTES", 1000)
    await both.create()
    await both.old.put("flaky", b"x" * 1500, ServerSideEncryption="aws:kms")
    await both.old.put("huge", huge := distinct_bytes(2500))
    await both.old.upload("hidden-parts", PARTS)

    def tamper(method: str, target: str, answer: Answer) -> None:
        if "partNumber" in target:
            answer.status = 501
        if method == "GET" and target.endswith("/flaky"):
            answer.body = b"%04d" % len(both.requests) + answer.body[4:]

    both.tamper = tamper
    await both.run()
    [failure] = await both.failures()
    assert (failure.name, "read again" in failure.reason) == ("flaky", True)
    assert await both.differences() == [("flaky", "it is missing here")]
    assert await both.new.get("huge") == huge
    assert await both.new.get("hidden-parts") == b"".join(PARTS)


async def test_an_old_version_does_not_become_current_in_place_of_a_failed_one(
    both: Migration,
    autojump_clock: MockClock,
) -> None:
    await both.create(versioned=True)
    await both.old.put("a", b"old")
    newest = await both.old.put("a", b"new")
    both.tamper = lambda method, target, answer: flip(answer) if newest in target else None
    await both.run()
    assert len(await both.failures()) == 2
    both.tamper = lambda *_: None
    assert await both.new.get("a") == b"new"


async def test_an_object_that_changes_during_the_copy_is_listed_again(
    both: Migration, autojump_clock: MockClock
) -> None:
    await both.create()
    await both.old.put("changed", b"first")
    await both.old.put("gone")
    await both.start()

    async def change_source(size_bytes: int, operations: int) -> None:
        if await both.old.get("gone") == b"data":
            await both.old.put("changed", b"second")
            await both.old.call("DeleteObject", "gone")

    assert (await both.copy(change_source)).state is ImportState.COMPLETE
    assert (await both.new.keys(), await both.new.get("changed")) == (["changed"], b"second")


async def test_a_source_that_stays_down_ends_the_run(
    both: Migration, autojump_clock: MockClock
) -> None:
    await both.create()
    await both.old.put("a")
    await both.start()
    both.tamper = lambda method, target, answer: drop(answer)
    assert (await both.copy()).state is ImportState.INCOMPLETE
    [failure] = await both.failures()
    assert (failure.bucket, failure.name) == (BUCKET, "")
    with pytest.raises(OperatorError, match="cannot read the source"):
        await both.start()


async def test_a_run_resumes_after_a_crash_and_stops_when_cancelled(
    both: Migration, autojump_clock: MockClock
) -> None:
    await both.create()
    for number in range(40):
        await both.old.put(f"{number:02}")
    await both.start()

    async def slowly(size_bytes: int, operations: int) -> None:
        await trio.sleep(0.9 * operations)

    with trio.move_on_after(1.5):
        await both.copy(slowly)
    assert (await both.job()).progress.after == "15"
    both.requests.clear()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(both.copy, slowly)
        await trio.sleep(0.1)
        await both.operations.cancel(await both.job())
    assert f"GET /{BUCKET}/00" not in both.requests
    assert (await both.job()).state is ImportState.CANCELLED
    assert len(await both.new.keys(100)) == 32
    await both.new.call("DeleteObject", "39")
    tally = (await both.run()).progress.tally
    assert (tally.unchanged, tally.copied, tally.kept) == (32, 7, 1)


async def test_a_finished_import_leaves_no_secret_and_cannot_be_repeated(
    both: Migration, autojump_clock: MockClock
) -> None:
    await both.create(versioned=True)
    version = foreign(await both.old.put("a"))
    job = await both.run()
    assert SOURCE_SECRET.encode() not in encode(job)
    await both.operations.finish(job, force=False)
    assert await both.operations.catalog.imports() == []
    assert await both.new.get("a", VersionId=version) == b"data"
    with pytest.raises(OperatorError, match="its import was finished"):
        await both.start()


async def test_the_configuration_of_a_source_never_applies_to_earlier_objects(
    both: Migration, autojump_clock: MockClock
) -> None:
    await both.create()
    await both.new.call("CreateBucket")
    await both.new.put("private")
    with pytest.raises(OperatorError, match="not empty"):
        await both.start()
    await both.new.call("DeleteObject", "private")
    assert (await both.run()).state is ImportState.COMPLETE


async def test_the_rule_of_a_protected_bucket_never_expires_imported_versions(
    both: Migration, autojump_clock: MockClock
) -> None:
    await both.create()
    await both.old.put("a", b"data")
    await both.new.call("CreateBucket")
    await both.new.call("PutBucketVersioning", VersioningConfiguration={"Status": "Enabled"})
    rule = {"ID": "atoll-keep-deleted", "Filter": {}, "Status": "Enabled"}
    rules = {"Rules": [{**rule, "NoncurrentVersionExpiration": {"NoncurrentDays": 7}}]}
    await both.new.call("PutBucketLifecycleConfiguration", LifecycleConfiguration=rules)
    with pytest.raises(OperatorError, match="--keep-deleted forever"):
        await both.start()
    await both.new.call("DeleteBucketLifecycle")
    assert (await both.run()).state is ImportState.COMPLETE
    assert await both.new.get("a") == b"data"


async def test_an_acl_that_was_set_here_is_a_change_made_here(
    both: Migration, autojump_clock: MockClock
) -> None:
    await both.create(ObjectOwnership="ObjectWriter")
    await both.old.put("a")
    await both.run()
    await both.new.call("PutObjectAcl", "a", ACL="public-read")
    await both.old.call("DeleteObject", "a")
    await both.run(deletes=True)
    assert (await both.target.anonymous.request("GET", f"/{BUCKET}/a")).body == b"data"


async def test_a_run_of_one_bucket_does_not_hide_the_others(
    both: Migration, autojump_clock: MockClock
) -> None:
    await both.create()
    await both.old.put("a")
    await both.old.client.call("CreateBucket", Bucket="empty")
    await both.start()
    await both.operations.cancel(await both.job())
    await both.operations.start(replace(await both.job(), selection=("empty",)), None, owner="o")
    job = await both.copy()
    with pytest.raises(OperatorError, match="has not copied everything"):
        await both.operations.finish(job, force=False)
    assert await both.differences() == [("a", "it is missing here")]


async def test_a_superseded_run_does_not_end_the_fall_through_of_the_next(
    both: Migration, autojump_clock: MockClock
) -> None:
    await both.create()
    await both.old.put("a")
    await both.start()

    async def restart(size_bytes: int, operations: int) -> None:
        if size_bytes:
            await both.old.put("late")
            await both.start(deletes=True)

    assert (await both.copy(restart)).state is ImportState.RUNNING
    assert await both.new.get("late") == b"data"


def test_format_1_of_an_import() -> None:
    stored = (
        b'{"format_version": 1, "name": "n", "source": {"kind": "s3", "url": "http://h", '
        b'"user": "u", "region": "us-east-1", "ca_pem": "", "project": "", "domain": "Default", '
        b'"storage_url": ""}, "sealed_secret": "s", "account": "AUTH_a", "selection": [], '
        b'"buckets": [], "deletes": false, "containers": {}, "identities": [], "run": 0, '
        b'"state": "preparing", "progress": {"bucket": 0, "after": "", "failed_before": 0, '
        b'"total_bytes": null, "tally": {"copied": 0, "updated": 0, "unchanged": 0, "kept": 0, '
        b'"deleted": 0, "failed": 0, "size_bytes": 0}}}'
    )
    source = SourceAddress(kind="s3", url="http://h", user="u")
    job = Import(name="n", source=source, sealed_secret="s", account="AUTH_a")
    assert (encode(job), decode(stored)) == (stored, job)


async def test_parts_that_look_abandoned_after_a_jump_of_the_clock_are_not_used(autojump_clock):
    async with migration() as both:
        await both.create()
        await both.old.put("o", b"data")
        await both.run()
        store = both.target.memory.store
        record = await store.object(await store.container("AUTH_test", BUCKET), "o")

        async def copy_parts(upload_id):
            segment = await target.put_part(
                upload_id, 1, Upload(PLAIN, BytesBody(b"data"), 4, None)
            )
            jump(store.world.clock, 2 * DAY_S)
            return Manifest([segment])

        target = VersionCopy(store, nullcontext, record, record.changed)
        with pytest.raises(SourceError, match="took longer"):
            await target.put_in_parts(PLAIN, copy_parts)
