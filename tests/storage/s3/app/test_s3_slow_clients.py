"""What the server has to say in the application's place is said as S3 says it."""

from __future__ import annotations

import pytest
from trio.testing import MockClock

from atoll.aws.xml import parse
from atoll.http import Limits
from tests.atoll.http.http_harness import connected
from tests.storage.s3.s3_harness import HOST, S3, Client

LIMITS = Limits(stall_timeout_s=20)


async def put(s3: S3, tester: Client, length: int, body: bytes, *, ends: bool = False) -> str:
    """Begin an upload that does not go on; return status and code of the answer."""
    target = f"/photos/a?{tester.presign('PUT', '/photos/a')}"
    head = f"PUT {target} HTTP/1.1\r\nhost: {HOST}\r\ncontent-length: {length}\r\n\r\n"
    async with connected(s3.app, LIMITS) as client:
        client.send(head.encode() + body)
        if ends:
            client.send_eof()
        answer = await client.response()
    return f"{answer.status} {parse(answer.body, 'Error').value('Code')}"


async def test_a_stalled_upload_can_be_repeated(
    s3: S3, tester: Client, autojump_clock: MockClock
) -> None:
    """SDKs repeat what was refused with this code; 408 is no status of S3's."""
    await tester.call("CreateBucket", Bucket="photos")
    assert await put(s3, tester, 100_000, b"x" * 70_000) == "400 RequestTimeout"
    assert await put(s3, tester, 100_000, b"x" * 70_000, ends=True) == "400 IncompleteBody"


@pytest.mark.parametrize("size_bytes", [5 * 2**30 + 1, 5 * 2**30 + 3, 2**43, 10**17])
async def test_an_upload_over_the_limit(s3: S3, tester: Client, size_bytes: int) -> None:
    await tester.call("CreateBucket", Bucket="photos")
    assert await put(s3, tester, size_bytes, b"") == "400 EntityTooLarge"
