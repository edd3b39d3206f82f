"""A restore returns each object to its earlier state, or says that it cannot."""

import multiprocessing
import re
import sys
import time
from contextlib import suppress
from functools import partial
from pathlib import Path
from random import Random

import pytest
import trio

from atoll.aws.s3_client import ListedObject, RemoteS3Error
from atoll.errors import OperatorError
from atoll.http.client import HttpAnswer, HttpFailedError
from storage.buckets import restore as restore_module
from storage.buckets.bucket import Bucket
from storage.buckets.history import Action, History
from storage.buckets.keep_deleted import keep_deleted, set_versioning
from storage.buckets.restore import Restore, read_expiry
from storage.buckets.restore_command import parse_time_ms, restore_bucket
from storage.buckets.versions import NotVersionedError
from storage.s3 import bucket_details
from tests.storage.s3.lifecycle import lifecycle_steps as steps


class Intercepted:
    """A transport with pages of three versions, which calls a function before each write."""

    def __init__(self, client, before_write=trio.lowlevel.checkpoint):
        self.client, self.before_write = client, before_write

    async def send(self, method, bucket, key, query, headers, body):
        if method in ("PUT", "DELETE") and key:
            await self.before_write()
        query = {**query, "max-keys": "3"} if "versions" in query else query
        return await self.client.send(method, bucket, key, query, headers, body)


@pytest.fixture
def bucket(bucket, client, monkeypatch):
    monkeypatch.setattr(restore_module, "BATCH_SIZE", 2)
    return Bucket(Intercepted(client), bucket.name)


async def now_ms(bucket):
    await trio.sleep(0.01)
    answer = await bucket.request("GET", "", {"versioning": ""}, {bucket_details.DETAILS: "1"})
    await trio.sleep(0.01)
    return int(answer.headers[bucket_details.NOW_MS])


async def write(bucket, **bodies):
    for key, body in bodies.items():
        await bucket.request("PUT" if body else "DELETE", key, body=(body or "").encode())


async def contents(client):
    keys = [listed.key async for listed in client.objects("photos")]
    return {key: (await client.get("photos", key)).decode() for key in keys}


async def version_ids(bucket):
    return {(one.key, one.version_id, one.etag) async for one in bucket.versions("")}


async def restore(bucket, time_ms, *, is_preview=False, **options):
    outcomes = []
    job = Restore(bucket, time_ms, await now_ms(bucket), **options)
    await job.run(outcomes.append, is_preview=is_preview)
    return {one.key: one.action for one in outcomes if one.action is not Action.NONE}


async def expire(s3, days):
    steps.pass_days(s3, days)
    await steps.worker_of(s3).run_once()


async def random_step(s3, bucket, random):
    choice, key = random.random(), random.choice("abcde")
    if choice < 0.75:
        await write(bucket, **{key: random.randbytes(4).hex() if choice < 0.5 else None})
    elif choice < 0.82:
        await set_versioning(bucket, is_on=random.random() < 0.6)
    elif choice < 0.88:
        await keep_deleted(bucket, random.choice([1, 3, None]))
    else:
        await expire(s3, random.choice([0.3, 1, 2]))


@pytest.mark.slow
@pytest.mark.sample(seed=[1])
@pytest.mark.parametrize("seed", range(24))
async def test_random_histories_against_a_model(s3, bucket, client, seed, autojump_clock):
    random, states = Random(seed), []
    for step in range(30):
        if step == seed % 8:
            await keep_deleted(bucket, 3)
        await random_step(s3, bucket, random)
        states.append((await now_ms(bucket), await contents(client)))
    await set_versioning(bucket, is_on=True)
    for time_ms, expected in random.sample(states, 3):
        start_ms, before, ids = (
            await now_ms(bucket),
            await contents(client),
            await version_ids(bucket),
        )
        preview = await restore(bucket, time_ms, is_preview=True)
        assert await version_ids(bucket) == ids
        assert await restore(bucket, time_ms) == preview
        after = await contents(client)
        for key in "abcde":
            if preview.get(key) is Action.SKIP:
                assert after.get(key) == before.get(key)
            elif after.get(key) != expected.get(key):
                assert not any(key == other for other, *_ in ids)
                assert (await read_expiry(bucket)).may_have_forgotten(time_ms, "")
        assert await version_ids(bucket) >= ids
        assert set((await restore(bucket, time_ms)).values()) <= {Action.SKIP}
        assert Action.SKIP not in (await restore(bucket, start_ms)).values()
        assert await contents(client) == before


async def test_objects_from_before_versioning_return_within_a_prefix(
    bucket, client, autojump_clock
):
    await write(bucket, pa="1", pb="2", pc="3", q="4")
    await keep_deleted(bucket, 7)
    time_ms = await now_ms(bucket)
    await write(bucket, pa=None, pb="5", pd="6", q=None)
    actions = await restore(bucket, time_ms, prefix="p")
    assert actions == {"pa": "restore", "pb": "restore", "pd": "delete"}
    assert await contents(client) == {"pa": "1", "pb": "2", "pc": "3"}


@pytest.mark.parametrize("later_days", [1, 30, None])
async def test_an_object_whose_version_has_expired_is_not_deleted(
    s3, bucket, client, later_days, autojump_clock
):
    await keep_deleted(bucket, 1)
    await write(bucket, old="1")
    time_ms = await now_ms(bucket)
    await write(bucket, old="2")
    await expire(s3, 3)
    await keep_deleted(bucket, later_days)
    await write(bucket, new="3")
    assert await restore(bucket, time_ms) == {"new": "delete", "old": "skip"}
    assert await contents(client) == {"old": "2"}
    assert await restore(bucket, time_ms, is_best_effort=True) == {"old": "delete"}


async def test_an_older_version_does_not_stand_in_for_an_expired_one(
    s3, bucket, tester, autojump_clock
):
    await set_versioning(bucket, is_on=True)
    expiration = {"NoncurrentDays": 1}
    rule = steps.rule(Filter={"ObjectSizeGreaterThan": 3}, NoncurrentVersionExpiration=expiration)
    await steps.set_rules(tester, rule, bucket="photos")
    await write(bucket, k="1")
    await write(bucket, k="large")
    time_ms = await now_ms(bucket)
    await write(bucket, k="3")
    await expire(s3, 3)
    assert await restore(bucket, time_ms) == {"k": "skip"}


async def keep_newest(bucket, tester, count):
    await set_versioning(bucket, is_on=True)
    rule = steps.rule(NoncurrentVersionExpiration={"NewerNoncurrentVersions": count})
    await steps.set_rules(tester, rule, bucket="photos")


@pytest.mark.parametrize("like_minio", [True])
@pytest.mark.parametrize("is_rule_deleted", [False, True])
async def test_an_object_that_had_too_many_versions_is_not_deleted(
    s3, bucket, client, tester, is_rule_deleted, autojump_clock
):
    await keep_newest(bucket, tester, 1)
    await write(bucket, busy="1", calm="2")
    time_ms = await now_ms(bucket)
    await write(bucket, busy="3", calm="4", new="5")
    await write(bucket, busy="6")
    await expire(s3, 0.001)
    if is_rule_deleted:
        await tester.call("DeleteBucketLifecycle", Bucket="photos")
    assert await restore(bucket, time_ms) == {"busy": "skip", "calm": "restore", "new": "delete"}
    assert await contents(client) == {"busy": "6", "calm": "2"}
    if is_rule_deleted:
        assert await restore(bucket, time_ms) == {"busy": "skip"}


@pytest.mark.parametrize("like_minio", [True])
async def test_the_preview_warns_that_copies_displace_counted_versions(
    bucket, tester, capsys, autojump_clock
):
    await keep_newest(bucket, tester, 2)
    await write(bucket, k="1")
    await trio.sleep(2)
    await write(bucket, k="2")
    await restore_bucket(bucket, "1s", "", [], best_effort=False, dry_run=True, yes=False)
    assert "oldest version for good" in capsys.readouterr().out


async def test_a_suspended_bucket_is_refused_and_its_null_version_survives(
    bucket, client, autojump_clock
):
    await set_versioning(bucket, is_on=True)
    await write(bucket, k="1")
    await set_versioning(bucket, is_on=False)
    await write(bucket, k="2")
    time_ms = await now_ms(bucket)
    await write(bucket, k="3")
    with pytest.raises(NotVersionedError, match="suspended"):
        await restore(bucket, time_ms, is_best_effort=True)
    await set_versioning(bucket, is_on=True)
    assert await restore(bucket, time_ms) == {"k": "skip"}
    assert await contents(client) == {"k": "3"}


async def test_a_locked_object_is_restored(bucket, client, tester, autojump_clock):
    await set_versioning(bucket, is_on=True)
    rule = {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}
    lock = {"ObjectLockEnabled": "Enabled", "Rule": rule}
    await tester.call("PutObjectLockConfiguration", Bucket="photos", ObjectLockConfiguration=lock)
    await write(bucket, a="1")
    time_ms = await now_ms(bucket)
    await write(bucket, a="2", b="3")
    await restore(bucket, time_ms)
    assert await contents(client) == {"a": "1"}


async def test_writes_since_the_start_win(bucket, client, monkeypatch, autojump_clock):
    monkeypatch.setattr(restore_module, "AT_ONCE", 1)
    await keep_deleted(bucket, 7)
    await write(bucket, a="1", b="2", y="3")
    time_ms = await now_ms(bucket)
    await write(bucket, a=None, b="4", y=None)
    racing = {"a": "5", "b": "6", "y": "7", "z": "8"}
    raced = Bucket(Intercepted(client, lambda: write(bucket, **racing)), "photos")
    assert set((await restore(raced, time_ms)).values()) == {"skip"}
    assert await contents(client) == racing


@pytest.mark.parametrize("writes", range(4))
async def test_an_interrupted_restore_resumes_without_duplicates(
    bucket, client, writes, autojump_clock
):
    await keep_deleted(bucket, 7)
    await write(bucket, a="1", b="2", c="3")
    time_ms = await now_ms(bucket)
    await write(bucket, a=None, b="4", c=None, d="5")
    count, allowed = len(await version_ids(bucket)), list(range(writes))

    async def fail_later():
        with suppress(IndexError):
            return allowed.pop()
        raise HttpFailedError("down")

    with pytest.raises(RemoteS3Error, match="down"):
        await restore(Bucket(Intercepted(client, fail_later), "photos"), time_ms)
    assert len(await restore(bucket, time_ms)) == 4 - writes
    assert await contents(client) == {"a": "1", "b": "2", "c": "3"}
    assert len(await version_ids(bucket)) == count + 4


def test_the_newest_version_of_the_same_millisecond_counts():
    times = {"later": 6, "newest": 5, "older": 5}
    versions = [ListedObject("k", 1, "", ms, name, False, None) for name, ms in times.items()]
    history = History(versions[0])
    for version in versions:
        history.add(version, 5)
    assert (history.action, history.then.version_id) == (Action.RESTORE, "newest")


def test_times(monkeypatch):
    now = 10**12
    assert parse_time_ms("2h", now) == now - 7_200_000
    assert parse_time_ms("1970-01-01T01:00:01.001+01:00", now) == 1001
    for text in "yesterday", "2030-01-01T00:00Z", "99999d", "":
        with pytest.raises(OperatorError):
            parse_time_ms(text, now)
    try:
        with monkeypatch.context() as patch:
            patch.setenv("TZ", "UTC")
            time.tzset()
            assert parse_time_ms("1970-01-02T00:00", now) == 86_400_000
            patch.setenv("TZ", "CET-1")
            time.tzset()
            with pytest.raises(OperatorError, match=r"00Z or .*\+01:00"):
                parse_time_ms("1970-01-02T00:00", now)
    finally:
        time.tzset()


class DeletedObjects:
    """A mock of a store in which each object has one version, and every nth a delete marker."""

    def __init__(self, count, nth):
        self.count, self.nth, self.copies = count, nth, 0

    async def send(self, method, _bucket, key, query, _headers, _body):
        headers, body = {"etag": '"e"', "x-amz-version-id": "new"}, "<AccessControlPolicy/>"
        if "versions" in query:
            body = self._page(int(query["key-marker"] or 0))
        elif "versioning" in query:
            body = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
            headers = dict.fromkeys(
                (bucket_details.VERSIONING_CHANGED_MS, bucket_details.LIFECYCLE_CHANGED_MS), "0"
            ) | {bucket_details.NOW_MS: str(10**12), bucket_details.LIFECYCLE_DAY_S: "86400"}
        elif not key:
            return HttpAnswer(404, {}, b"")
        elif method == "PUT":
            self.copies, body = self.copies + 1, "<CopyObjectResult/>"
        return HttpAnswer(200, headers, body.encode())

    def _page(self, after):
        last = min(after + 500, self.count)
        entries = "".join(
            f"<{kind}><Key>{number:09}</Key><VersionId>{year}</VersionId>"
            f"<LastModified>{year}-01-01T00:00:00Z</LastModified></{kind}>"
            for number in range(after + 1, last + 1)
            for kind, year in (("DeleteMarker", 2000), ("Version", 1990))
            if kind == "Version" or number % self.nth == 0
        )
        more = f"<IsTruncated>true</IsTruncated><NextKeyMarker>{last}</NextKeyMarker>"
        return f"<ListVersionsResult>{more * (last < self.count)}{entries}</ListVersionsResult>"


def peak_kib_after_restore(count):
    """Restore every hundredth object of a mock; return the process's peak memory so far."""
    store = DeletedObjects(count, 100)
    flags = {"best_effort": False, "dry_run": False, "yes": True}
    bucket = Bucket(store, "b")
    assert trio.run(partial(restore_bucket, bucket, "1995-01-01T00:00Z", "", [], **flags))
    assert store.copies == count // 100
    return int(re.search(r"VmHWM:\s*(\d+)", Path("/proc/self/status").read_text())[1])


@pytest.mark.long
@pytest.mark.process
def test_a_million_objects_take_no_more_memory_than_ten_thousand():
    # It needs a new process, because earlier tests have raised the peak of this one.
    with multiprocessing.get_context("spawn").Pool(1) as pool:
        few, many = pool.map_async(peak_kib_after_restore, (10_000, 1_000_000)).get(600)
    sys.stdout.write(f"peak memory: {few} KiB, then {many} KiB\n")
    assert many < few + 4096  # half of what one pointer for each object would take
