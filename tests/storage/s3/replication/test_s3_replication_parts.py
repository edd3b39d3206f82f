"""Objects of parts are sent in parts, where the other store takes them as they are."""

from collections import Counter
from itertools import pairwise

import pytest
import trio
from hypothesis import given
from hypothesis import strategies as st
from trio.testing import MockClock

from storage.s3.replication.parts import PartLimits, Span, plan_parts
from tests.distinct import distinct_bytes
from tests.storage.s3.replication.replication_steps import (
    SLOW,
    Manners,
    keeper,
    missing,
    replicate,
    rule,
    serve,
    settle,
)
from tests.storage.s3.s3_harness import S3, Client

LIMITS = PartLimits(10, 100, 20)


@given(st.lists(st.integers(0, 300), max_size=30), st.integers(0, 2000))
def test_parts_are_all_of_the_object_and_as_the_other_store_wants_them(
    segments: list[int], size_bytes: int
) -> None:
    size_bytes = sum(segments) or size_bytes
    spans = plan_parts(size_bytes, segments, LIMITS)
    if not spans:
        assert size_bytes <= LIMITS.part_bytes_max
        return
    assert (spans[0].start, spans[-1].stop) == (0, size_bytes)
    assert all(one.stop == other.start for one, other in pairwise(spans))
    assert all(0 < span.size_bytes <= LIMITS.part_bytes_max for span in spans)
    assert all(span.size_bytes >= LIMITS.part_bytes_min for span in spans[:-1])


def test_parts_stay_as_they_are() -> None:
    assert plan_parts(45, [20, 20, 5], LIMITS) == [Span(0, 20), Span(20, 40), Span(40, 45)]
    assert plan_parts(45, [5, 20, 20], LIMITS) == []
    assert plan_parts(100, [], LIMITS) == []
    assert plan_parts(110, [5, 105], LIMITS)[:2] == [Span(0, 20), Span(20, 40)]


def test_a_large_object_has_parts_enough() -> None:
    assert len(plan_parts(5 * 2**40, [])) <= 10_000


async def upload(client: Client, **more: str) -> tuple[str, bytes]:
    """Upload an object of three parts; return its entity tag and its bytes."""
    created = await client.call("CreateMultipartUpload", Bucket="photos", Key="a", **more)
    where = {"Bucket": "photos", "Key": "a", "UploadId": created["UploadId"]}
    bodies = [distinct_bytes(size, seed=size) for size in (1500, 2000, 7)]
    parts = []
    for number, body in enumerate(bodies, 1):
        part = await client.call("UploadPart", **where, PartNumber=number, Body=body)
        parts.append({"PartNumber": number, "ETag": part["ETag"]})
    done = await client.call("CompleteMultipartUpload", **where, MultipartUpload={"Parts": parts})
    return done["ETag"], b"".join(bodies)


async def test_an_object_of_parts_keeps_its_entity_tag(
    s3: S3, tester: Client, autojump_clock: MockClock
) -> None:
    await replicate(tester, rule())
    etag, body = await upload(tester, ContentType="image/x", Tagging="k=v")
    await settle(s3)
    found = await tester.call("GetObject", Bucket="copies", Key="a")
    assert (found["ETag"], found["Body"].read()) == (etag, body)
    assert (found["ContentType"], found["TagCount"]) == ("image/x", 1)
    assert found["ReplicationStatus"] == "REPLICA"
    uploads = await tester.call("ListMultipartUploads", Bucket="copies")
    assert "Uploads" not in uploads


async def test_an_encrypted_object_of_parts_is_sent(
    s3: S3, tester: Client, autojump_clock: MockClock
) -> None:
    await replicate(tester, rule())
    _, body = await upload(tester, ServerSideEncryption="AES256")
    await settle(s3)
    found = await tester.call("GetObject", Bucket="copies", Key="a")
    assert (found["Body"].read(), found["ServerSideEncryption"]) == (body, "AES256")


async def test_a_completion_may_take_minutes(
    s3: S3, tester: Client, nursery: trio.Nursery, autojump_clock: MockClock
) -> None:
    manners = Manners(completion_s=300)
    nursery.start_soon(serve, s3, "slow:80", manners)
    await replicate(tester, rule(SLOW))
    etag, _ = await upload(tester)
    await tester.call("PutObject", Bucket="photos", Key="b", Body=b"1")
    counts = Counter[str]()
    async with keeper(s3, counts):
        await trio.sleep(10)
        assert not await missing(tester, "b"), "a slow one holds up the others"
        await trio.sleep(400)
    assert (counts["replicated"], counts["events_retried"]) == (2, 0)
    found = await tester.call("HeadObject", Bucket="copies", Key="a")
    assert found["ETag"] == etag


async def test_a_completion_without_an_answer_is_asked_for_again(
    s3: S3, tester: Client, nursery: trio.Nursery, autojump_clock: MockClock
) -> None:
    manners = Manners(completion_s=300, says_so=False)
    nursery.start_soon(serve, s3, "slow:80", manners)
    await replicate(tester, rule(SLOW))
    etag, _ = await upload(tester)
    counts = await settle(s3, seconds=400)
    assert (counts["replicated"], counts["events_retried"]) == (1, 0)
    found = await tester.call("HeadObject", Bucket="copies", Key="a")
    assert found["ETag"] == etag
    assert sum("partNumber=1" in target for _, target, _ in manners.asked) == 1


@pytest.mark.parametrize("sealed", [{}, {"ServerSideEncryption": "AES256"}])
async def test_a_digest_goes_with_all_bytes(
    s3: S3,
    tester: Client,
    sealed: dict[str, str],
    nursery: trio.Nursery,
    autojump_clock: MockClock,
) -> None:
    """AWS takes nothing without one that will be locked, be it by the bucket's default."""
    manners = Manners()
    nursery.start_soon(serve, s3, "slow:80", manners)
    await replicate(tester, rule(SLOW))
    await upload(tester, **sealed)
    await tester.call("PutObject", Bucket="photos", Key="b", Body=b"1", **sealed)
    counts = await settle(s3)
    assert counts["replicated"] == 2
    sent = [headers for method, _, headers in manners.asked if method == "PUT"]
    assert len(sent) == 4
    for headers in sent:
        assert any(name == "content-md5" or "x-amz-checksum" in name for name in headers)
