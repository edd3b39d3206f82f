"""The lifecycle worker on real buckets, day by day (ceph/s3-tests: lifecycle_expiration_*)."""

from __future__ import annotations

from random import Random
from typing import Any
from unittest.mock import AsyncMock

import pytest

from atoll.ticking import set_idle, share_ticks
from storage.s3.lifecycle.worker import Lifecycle, LifecycleReport
from tests.storage.s3.bucket_steps import BUCKET, make_bucket
from tests.storage.s3.lifecycle.lifecycle_steps import (
    keys_of,
    pass_days,
    rule,
    set_rules,
    worker_of,
)
from tests.storage.s3.s3_harness import S3, Client
from tests.storage.wrong_clocks import DAY_S, add_peer, jump


@pytest.fixture
def worker(s3: S3) -> Lifecycle:
    return worker_of(s3)


async def test_objects_expire_by_prefix_and_days(s3: S3, tester: Client, worker: Lifecycle) -> None:
    await make_bucket(tester, "expire1/foo", "expire1/bar", "expire5/foo", "keep/foo")
    await set_rules(
        tester,
        rule(Filter={"Prefix": "expire1/"}, Expiration={"Days": 1}),
        rule(Filter={"Prefix": "expire5/"}, Expiration={"Days": 5}),
    )
    assert (await worker.run_once()) == LifecycleReport(versions=4, is_complete=True)
    pass_days(s3, 2)
    assert (await worker.run_once()).expired == 2
    assert await keys_of(tester) == ["expire5/foo", "keep/foo"]
    pass_days(s3, 4)
    assert (await worker.run_once()).expired == 1
    assert await keys_of(tester) == ["keep/foo"]


async def test_objects_expire_by_tags_and_size(s3: S3, tester: Client, worker: Lifecycle) -> None:
    await make_bucket(tester, "a", "b", "long-name-long-content")
    for key, value in (("a", "yes"), ("b", "no")):
        tags = {"TagSet": [{"Key": "expire", "Value": value}]}
        await tester.call("PutObjectTagging", Bucket=BUCKET, Key=key, Tagging=tags)
    await set_rules(
        tester,
        rule(Filter={"Tag": {"Key": "expire", "Value": "yes"}}, Expiration={"Days": 1}),
        rule(Filter={"ObjectSizeGreaterThan": 10}, Expiration={"Days": 1}),
    )
    pass_days(s3, 2)
    assert (await worker.run_once()).expired == 2
    assert await keys_of(tester) == ["b"]


async def test_a_disabled_rule_does_nothing(s3: S3, tester: Client, worker: Lifecycle) -> None:
    await make_bucket(tester, "a")
    await set_rules(tester, rule(Expiration={"Days": 1}, Status="Disabled"))
    pass_days(s3, 9)
    assert (await worker.run_once()).expired == 0


async def test_what_was_written_anew_stays(s3: S3, tester: Client, worker: Lifecycle) -> None:
    await make_bucket(tester, "a", "b")
    await set_rules(tester, rule(Expiration={"Days": 1}))
    pass_days(s3, 2)
    await tester.call("PutObject", Bucket=BUCKET, Key="a")
    assert (await worker.run_once()).expired == 1
    assert await keys_of(tester) == ["a"]


@pytest.mark.parametrize("status", ["", "Enabled"])
async def test_an_object_is_as_old_as_its_writing(
    s3: S3, tester: Client, worker: Lifecycle, status: str
) -> None:
    await make_bucket(tester)
    if status:
        state = {"Status": status}
        await tester.call("PutBucketVersioning", Bucket=BUCKET, VersioningConfiguration=state)
    await set_rules(tester, rule(Expiration={"Days": 2}))
    await tester.call("PutObject", Bucket=BUCKET, Key="a", Body=b"1")
    pass_days(s3, 2)
    tagging = {"TagSet": [{"Key": "k", "Value": "v"}]}
    await tester.call("PutObjectTagging", Bucket=BUCKET, Key="a", Tagging=tagging)
    pass_days(s3, 1.01)
    await worker.run_once()
    assert await keys_of(tester) == []


async def test_what_is_replaced_while_it_is_judged_stays(
    s3: S3, tester: Client, worker: Lifecycle, monkeypatch: pytest.MonkeyPatch
) -> None:
    await make_bucket(tester, "a")
    await set_rules(tester, rule(Expiration={"Days": 1}))
    pass_days(s3, 2)
    store = s3.memory.store
    delete = store.delete_object

    async def delete_late(*args: Any, **more: Any) -> Any:
        await tester.call("PutObject", Bucket=BUCKET, Key="a", Body=b"new")
        return await delete(*args, **more)

    monkeypatch.setattr(store, "delete_object", delete_late)
    report = await worker.run_once()
    assert (report.expired, report.kept) == (0, 1)
    assert await keys_of(tester) == ["a"]


async def test_uploads_that_were_not_completed_are_aborted(
    s3: S3, tester: Client, worker: Lifecycle
) -> None:
    await make_bucket(tester)
    for key in ("a/1", "a/2", "b"):
        await tester.call("CreateMultipartUpload", Bucket=BUCKET, Key=key)
    abort = {"DaysAfterInitiation": 2}
    await set_rules(tester, rule(Filter={"Prefix": "a/"}, AbortIncompleteMultipartUpload=abort))
    pass_days(s3, 1)
    assert (await worker.run_once()).aborted == 0
    pass_days(s3, 2)
    assert (await worker.run_once()).aborted == 2
    found = await tester.call("ListMultipartUploads", Bucket=BUCKET)
    assert [upload["Key"] for upload in found["Uploads"]] == ["b"]


async def test_a_walk_goes_on_where_the_last_one_ended(
    s3: S3, tester: Client, worker: Lifecycle
) -> None:
    buckets = ["one", "two", "without-rules", "zwo"]
    for bucket in buckets:
        await tester.call("CreateBucket", Bucket=bucket)
        for number in range(5):
            await tester.call("PutObject", Bucket=bucket, Key=f"k{number}")
        if bucket != "without-rules":
            await set_rules(tester, rule(Expiration={"Days": 1}), bucket=bucket)
    pass_days(s3, 2)
    reports = []
    while not reports or not reports[-1].is_complete:
        reports.append(await worker_of(s3).run_once(versions_max=4))
    assert [report.expired for report in reports] == [4, 4, 4, 3]
    assert sum(report.versions for report in reports) == 15
    assert [await keys_of(tester, bucket) for bucket in buckets] == [
        [], [], [f"k{number}" for number in range(5)], [],
    ]  # fmt: skip
    assert (await worker.run_once()).is_complete


async def test_an_interrupted_run_stores_its_progress(s3: S3, tester: Client) -> None:
    await make_bucket(tester, *"abcde")
    await set_rules(tester, rule(Expiration={"Days": 1}))
    first = await worker_of(s3).run_once(is_interrupted=iter([False, False, True]).__next__)
    second = await worker_of(s3).run_once()
    assert [(one.versions, one.is_complete) for one in (first, second)] == [(2, False), (3, True)]


async def test_an_idle_node_writes_only_if_something_is_due(s3, tester, worker, monkeypatch):
    await make_bucket(tester, *"abcde")
    await set_rules(tester, rule(Expiration={"Days": 1}))
    put_object = AsyncMock(wraps=s3.memory.store.put_object)
    monkeypatch.setattr(s3.memory.store, "put_object", put_object)
    share_ticks(Random(0))
    set_idle(idle=True)
    assert [(await worker.run_once(2)).versions for _ in range(6)] == [2, 2, 1] * 2
    put_object.assert_not_called()
    pass_days(s3, 2)
    assert [(await worker.run_once(2)).expired for _ in range(3)] == [2, 2, 1]
    put_object.assert_called()


async def test_a_bucket_that_is_gone_ends_no_walk(
    s3: S3, tester: Client, worker: Lifecycle
) -> None:
    for bucket in ("one", "two"):
        await tester.call("CreateBucket", Bucket=bucket)
        await set_rules(tester, rule(Expiration={"Days": 1}), bucket=bucket)
        await tester.call("PutObject", Bucket=bucket, Key="a")
        await tester.call("PutObject", Bucket=bucket, Key="b")
    assert not (await worker.run_once(versions_max=1)).is_complete
    for key in "ab":
        await tester.call("DeleteObject", Bucket="one", Key=key)
    await tester.call("DeleteBucket", Bucket="one")
    report = await worker.run_once()
    assert (report.versions, report.is_complete) == (2, True)


async def test_clients_are_told_when_an_object_expires(tester: Client) -> None:
    await make_bucket(tester, "days1/foo", "tagged")
    tags = {"TagSet": [{"Key": "k", "Value": "v"}]}
    await tester.call("PutObjectTagging", Bucket=BUCKET, Key="tagged", Tagging=tags)
    await set_rules(
        tester,
        rule(ID="rule 1", Filter={"Prefix": "days1/"}, Expiration={"Days": 1}),
        rule(ID="rule2", Filter={"Tag": tags["TagSet"][0]}, Expiration={"Date": "2101-01-01"}),
    )
    found = await tester.call("HeadObject", Bucket=BUCKET, Key="days1/foo")
    assert found["Expiration"].startswith('expiry-date="')
    assert found["Expiration"].endswith(' 00:00:00 GMT", rule-id="rule%201"')
    found = await tester.call("GetObject", Bucket=BUCKET, Key="tagged")
    assert found["Expiration"] == 'expiry-date="Sat, 01 Jan 2101 00:00:00 GMT", rule-id="rule2"'
    found = await tester.call("PutObject", Bucket=BUCKET, Key="days1/new")
    assert "rule%201" in found["Expiration"]
    found = await tester.call("PutObject", Bucket=BUCKET, Key="other")
    assert "Expiration" not in found


async def test_one_fast_clock_expires_nothing(s3: S3, tester: Client, worker: Lifecycle) -> None:
    await make_bucket(tester, "a")
    await tester.call("CreateMultipartUpload", Bucket=BUCKET, Key="b")
    abort = {"DaysAfterInitiation": 1}
    await set_rules(tester, rule(Expiration={"Days": 1}, AbortIncompleteMultipartUpload=abort))
    add_peer(s3.memory.store.time, s3.memory.world.clock)
    jump(s3.memory.world.clock, 5 * DAY_S)
    assert (await worker.run_once()) == LifecycleReport(versions=1, is_complete=True)


async def test_old_uploads_are_aborted_beyond_a_page_of_new_ones(s3, tester, worker, monkeypatch):
    monkeypatch.setattr("storage.s3.lifecycle.worker.PAGE", 2)
    await make_bucket(tester)
    await set_rules(tester, rule(AbortIncompleteMultipartUpload={"DaysAfterInitiation": 1}))
    for keys in ("cccd", "ab"):
        pass_days(s3, 3)
        for key in keys:
            await tester.call("CreateMultipartUpload", Bucket=BUCKET, Key=key)
    await worker.run_once()
    found = await tester.call("ListMultipartUploads", Bucket=BUCKET)
    assert [upload["Key"] for upload in found["Uploads"]] == ["a", "b"]
