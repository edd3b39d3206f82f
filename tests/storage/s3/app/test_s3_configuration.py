"""Configuration documents: kept beside the bucket, parsed once, never out of date."""

from __future__ import annotations

from functools import partial

import pytest
import trio

from storage.model.container import ContainerRecord
from storage.s3.configuration import Configurations, pointer_of
from tests.storage.pauses import paused
from tests.storage.s3.s3_harness import S3, Client


class Counting:
    """A parser that counts what it parses."""

    def __init__(self) -> None:
        self.parsed: list[bytes] = []

    def __call__(self, data: bytes) -> str:
        self.parsed.append(data)
        return data.decode()


async def bucket_of(s3: S3) -> ContainerRecord:
    record = await s3.memory.store.container("AUTH_test", "photos")
    assert record is not None
    return record


@pytest.fixture
async def documents(s3: S3, tester: Client) -> Configurations:
    await tester.call("CreateBucket", Bucket="photos")
    return Configurations(s3.memory.store)


async def test_a_document_is_parsed_once(s3: S3, documents: Configurations) -> None:
    parse = Counting()
    assert await documents.get(await bucket_of(s3), "notes", parse) is None
    await documents.put(await bucket_of(s3), "notes", b"one")
    for _ in range(3):
        assert await documents.get(await bucket_of(s3), "notes", parse) == "one"
    assert parse.parsed == [b"one"]


async def test_a_change_counts_at_once_everywhere(s3: S3, documents: Configurations) -> None:
    other, parse = Configurations(s3.memory.store), Counting()
    await documents.put(await bucket_of(s3), "notes", b"one")
    assert await other.get(await bucket_of(s3), "notes", parse) == "one"
    await documents.put(await bucket_of(s3), "notes", b"two")
    assert await other.get(await bucket_of(s3), "notes", parse) == "two"
    assert await documents.delete(await bucket_of(s3), "notes")
    assert await other.get(await bucket_of(s3), "notes", parse) is None
    assert not await documents.delete(await bucket_of(s3), "notes")


async def test_kinds_do_not_meet(s3: S3, documents: Configurations) -> None:
    await documents.put(await bucket_of(s3), "notes", b"one")
    await documents.put(await bucket_of(s3), "cors", b"two")
    assert await documents.get(await bucket_of(s3), "notes", bytes.decode) == "one"
    assert await documents.get(await bucket_of(s3), "cors", bytes.decode) == "two"


async def test_a_large_document_is_read_whole(s3: S3, documents: Configurations) -> None:
    text = "x" * 300_000
    await documents.put(await bucket_of(s3), "notes", text.encode())
    assert await documents.get(await bucket_of(s3), "notes", bytes.decode) == text


async def test_a_document_whose_writer_died_is_pointed_to_by_its_next_reader(
    s3: S3, documents: Configurations
) -> None:
    await documents.put(await bucket_of(s3), "notes", b"one")
    first = await bucket_of(s3)
    await documents.put(first, "notes", b"two")
    second = pointer_of(await bucket_of(s3), "notes")
    stale = {"x-s3-config-notes": pointer_of(first, "notes") or "00"}
    await s3.memory.store.update_container("AUTH_test", "photos", stale)
    assert await documents.get(await bucket_of(s3), "notes", bytes.decode) == "two"
    assert pointer_of(await bucket_of(s3), "notes") == second


async def test_documents_go_with_their_bucket(
    s3: S3, documents: Configurations, tester: Client
) -> None:
    await documents.put(await bucket_of(s3), "notes", b"one")
    await tester.call("DeleteBucket", Bucket="photos")
    await tester.call("CreateBucket", Bucket="photos")
    assert await documents.get(await bucket_of(s3), "notes", bytes.decode) is None


async def test_what_is_parsed_is_kept_within_bounds(
    s3: S3, documents: Configurations, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("storage.s3.configuration.DOCUMENTS_KNOWN_MAX", 2)
    parse = Counting()
    for kind in ("a", "b", "c"):
        await documents.put(await bucket_of(s3), kind, kind.encode())
        assert await documents.get(await bucket_of(s3), kind, parse) == kind
    assert await documents.get(await bucket_of(s3), "c", parse) == "c"
    assert await documents.get(await bucket_of(s3), "a", parse) == "a"
    assert parse.parsed == [b"a", b"b", b"c", b"a"]


@pytest.mark.parametrize("last", ["three", None])
async def test_a_slow_reader_does_not_bring_a_cached_document_back(s3, documents, last):
    store, parse = s3.memory.store, Counting()
    await documents.put(await bucket_of(s3), "notes", b"one")
    read = partial(Configurations(store).get, await bucket_of(s3), "notes", parse)
    await documents.put(await bucket_of(s3), "notes", b"two")
    assert await documents.get(await bucket_of(s3), "notes", parse) == "two"
    async with paused(read, store, "update_container"):
        if last:
            await documents.put(await bucket_of(s3), "notes", last.encode())
        else:
            await documents.delete(await bucket_of(s3), "notes")
    assert await documents.get(await bucket_of(s3), "notes", parse) == last


@pytest.mark.parametrize("last", ["three", None])
async def test_a_slow_writer_does_not_bring_a_cached_document_back(s3, documents, last):
    store, parse = s3.memory.store, Counting()
    await documents.put(await bucket_of(s3), "notes", b"one")
    write = partial(Configurations(store).put, await bucket_of(s3), "notes", b"two")
    async with paused(write, store, "update_container"):
        for _ in range(2):  # the first read moves the pointer, and the second caches under it
            assert await documents.get(await bucket_of(s3), "notes", parse) == "two"
        if last:
            await documents.put(await bucket_of(s3), "notes", last.encode())
        else:
            await documents.delete(await bucket_of(s3), "notes")
    assert await documents.get(await bucket_of(s3), "notes", parse) == last


@pytest.mark.parametrize("method", ["put", "update"])
@pytest.mark.parametrize("is_replaced", [False, True])
async def test_a_slow_writer_does_not_point_to_a_document_that_is_being_deleted(
    autojump_clock, s3, documents, method, is_replaced
):
    store, argument = s3.memory.store, b"two" if method == "put" else bytes.upper

    async def read():
        return await documents.get(await bucket_of(s3), "notes", bytes.decode)

    async def delete(task_status):
        deletion = partial(documents.delete, await bucket_of(s3), "notes")
        async with paused(deletion, store, "delete_object"):
            task_status.started()
            await trio.sleep(10)

    await documents.put(await bucket_of(s3), "notes", b"one")
    write = partial(getattr(documents, method), await bucket_of(s3), "notes", argument)
    async with trio.open_nursery() as nursery:
        async with paused(write, store, "update_container"):
            if is_replaced:
                await documents.put(await bucket_of(s3), "notes", b"three")
            await read()
            await nursery.start(delete)
        await read()
    assert await read() is None


async def test_a_put_takes_effect_although_its_bucket_was_read_before_a_deletion(s3, documents):
    await documents.put(await bucket_of(s3), "notes", b"one")
    outdated = await bucket_of(s3)
    await documents.delete(outdated, "notes")
    await documents.put(outdated, "notes", b"two")
    assert await documents.get(await bucket_of(s3), "notes", bytes.decode) == "two"
