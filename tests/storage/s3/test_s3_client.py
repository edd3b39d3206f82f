"""The client for remote endpoints, against this store's own S3 API."""

from collections.abc import AsyncIterator

import pytest
import trio

from atoll.aws.s3_client import RemoteS3Error, S3Client, S3Endpoint, check_origin, trusting
from atoll.http import pool
from tests.storage.s3.replication.replication_steps import serve
from tests.storage.s3.s3_harness import S3, Client

KEYS = ["a b+c", "d/é%", "e"]


def endpoint(host: str) -> S3Endpoint:
    return S3Endpoint(url=f"http://{host}", access_key="TEST-TESTER", secret="testing-secret")


@pytest.fixture
async def client(s3: S3, tester: Client, nursery: trio.Nursery) -> AsyncIterator[S3Client]:
    nursery.start_soon(serve, s3)
    await tester.call("CreateBucket", Bucket="photos")
    client = S3Client(s3.memory.world, endpoint("s3.localhost"))
    yield client
    await client.aclose()


async def test_objects_are_stored_listed_read_and_deleted(
    client: S3Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(pool, "PIECE_SIZE_BYTES", 10)
    async with trio.open_nursery() as nursery:
        for key in KEYS:
            nursery.start_soon(client.put, "photos", key, key.encode() * 500)
    assert await client.buckets() == ["photos"]
    assert [listed.key async for listed in client.objects("photos")] == KEYS
    first = await client.list_objects("photos", {"max-keys": "2"})
    assert [one.key for one in (await client.list_objects("photos", first.following))[0]] == ["e"]
    assert await client.get("photos", "e") == b"e" * 500
    async with client.download("photos", KEYS[1]) as download:
        data = b""
        while piece := await download.receive():
            data += piece
    assert data == KEYS[1].encode() * 500
    await client.delete("photos", "e")
    assert await client.head("photos", "e") is None
    with pytest.raises(RemoteS3Error, match="404 NoSuchKey") as caught:
        await client.get("photos", "e")
    assert not caught.value.is_transient


async def test_a_body_that_breaks_off_is_a_transient_error(s3: S3, nursery: trio.Nursery) -> None:
    listener = await s3.memory.world.network.listen("short:80")

    async def answer() -> None:
        stream = await listener.accept()
        await stream.receive()
        await stream.send(b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nabc")
        await stream.aclose()

    nursery.start_soon(answer)
    with pytest.raises(RemoteS3Error, match="closed the connection") as caught:
        async with S3Client(s3.memory.world, endpoint("short")).download("b", "k") as download:
            await download.receive()
    assert caught.value.is_transient


@pytest.mark.parametrize("url", ["s3:9000", "http://k:secret@h", "http://h/b", "http://h:x"])
def test_an_invalid_endpoint_is_refused(url: str) -> None:
    with pytest.raises(ValueError, match=r"endpoint|Port"):
        check_origin(url)


def test_an_invalid_authority_is_refused() -> None:
    with pytest.raises(ValueError, match="PEM"):
        trusting("hello")
