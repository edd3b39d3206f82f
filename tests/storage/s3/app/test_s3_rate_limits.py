"""Rate limits and overload, as S3 clients see them."""

import pytest
import trio

from atoll.http.admission import SHED
from storage.ratelimit.settings import RateLimitSettings
from tests.storage.s3.bucket_steps import BUCKET, make_bucket, refused
from tests.storage.s3.s3_harness import s3_api

TWO_PER_S = RateLimitSettings(enabled=True, container_per_s={"1": 2.0}, listing_per_s={"1": 2.0})
KEY = {"Bucket": BUCKET, "Key": "a"}
THREE_KEYS = {"Objects": [{"Key": key} for key in "xyz"]}


@pytest.mark.parametrize(
    ("operation", "parameters", "turns"),
    [
        ("PutObject", {**KEY, "Body": b"x"}, 3),
        ("CopyObject", {**KEY, "Key": "b", "CopySource": f"{BUCKET}/a"}, 3),
        ("PutObjectTagging", {**KEY, "Tagging": {"TagSet": []}}, 3),
        ("DeleteObjects", {"Bucket": BUCKET, "Delete": THREE_KEYS}, 9),
        ("ListObjectsV2", {"Bucket": BUCKET}, 3),
        ("GetObject", KEY, 1),
    ],
)
async def test_requests_wait_for_their_turns(autojump_clock, operation, parameters, turns):
    async with s3_api(rate_limits=TWO_PER_S) as s3:
        tester = s3.clients["test:tester"]
        await make_bucket(tester, "a")
        started = trio.current_time()
        for _ in range(3):
            assert await refused(s3.anonymous, "DeleteObject", **KEY) == "AccessDenied"
            await tester.call(operation, **parameters)
        assert trio.current_time() - started == pytest.approx((turns - 1) / 2, abs=0.01)


async def test_too_long_a_wait_is_refused(autojump_clock):
    async with s3_api(rate_limits=RateLimitSettings(enabled=True, account_per_s=0.001)) as s3:
        tester = s3.clients["test:tester"]
        await make_bucket(tester)
        assert await refused(tester, "CreateBucket", Bucket="another") == "SlowDown"


async def test_a_blocked_account_is_refused(autojump_clock):
    limits = RateLimitSettings(enabled=True, refused_accounts=("AUTH_test",))
    async with s3_api(rate_limits=limits) as s3:
        assert await refused(s3.clients["test:tester"], "ListBuckets") == "AllAccessDisabled"


async def test_a_shed_request_gets_slow_down():
    async with s3_api() as s3:
        s3.connection[SHED] = True
        answer = await s3.send("PUT", f"/{BUCKET}/a", "", {"content-length": "1"}, breaks=True)
        assert (answer.status, answer.code, answer["retry-after"]) == (503, "SlowDown", "1")


async def test_counting_objects_or_buckets_waits_for_no_refund(autojump_clock, monkeypatch):
    limits = RateLimitSettings(enabled=True, container_per_s={"1": 100.0})
    async with s3_api(rate_limits=limits) as s3:
        client, started = s3.clients["test:tester"], trio.current_time()
        monkeypatch.setattr(s3.memory.store.refunds, "_collect_page", lambda *_: trio.sleep(60))
        await client.call("CreateBucket", Bucket="photos")
        await client.call("CreateMultipartUpload", Bucket="photos", Key="k")
        await client.call("PutObject", Bucket="photos", Key="k", Body=b"data")
        assert trio.current_time() - started < 1
