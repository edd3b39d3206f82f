"""A native download outlasts its object wherever one that Python serves does."""

import os
import threading
from contextlib import ExitStack, aclosing, asynccontextmanager

import pytest
import trio

from native._kernels import ffi, lib
from native.store import Status
from storage.model.errors import ObjectMissingError, UnavailableError
from storage.model.fragments import file_name, map_of
from storage.node import native_reads
from storage.proxy.payloads.reading import FilePayload
from tests.storage.node.native_nodes import (
    KIB,
    MIB,
    DeclinedError,
    data_of,
    flip,
    put_multipart,
    running_nodes,
    until,
)
from tests.storage.node.test_native_cluster import POLICIES, Stored, index_fragments, replica_of

pytestmark = pytest.mark.slow


@pytest.fixture
async def member(tmp_path):
    async with running_nodes(tmp_path) as (member,):
        yield member


@pytest.fixture
async def members(tmp_path):
    async with running_nodes(tmp_path, 4, POLICIES) as members:
        yield members


async def joined(pieces):
    return b"".join([bytes(piece) async for piece in pieces])


async def first_piece(read):
    await read.record()
    read.select()
    return await read.piece()


async def stall(read, reason):
    """Return what C reads until it gives up."""
    with pytest.raises(DeclinedError) as declined:
        await read.rest()
    assert declined.value.status is reason
    return declined.value.data


@asynccontextmanager
async def beside_python(member, bucket, data):
    """Check that a download without C, which begins before the block, can end after it."""
    record = await member.store.object(bucket, "name")
    async with (
        member.store.open(bucket, record) as payload,
        aclosing(payload.read(0, len(data))) as pieces,
    ):
        first = bytes(await anext(pieces))
        yield
        assert first + await joined(pieces) == data


async def paths_of(members, stored):
    record = stored.record
    places = [(one, record.payload_id) for one in stored.voters]
    if fragments := map_of(record):
        await index_fragments(members, record, stored.name.prefix)
        places = [
            (members[device], file_name(record.payload_id, number))
            for number, device in enumerate(fragments.devices)
        ]
    return [(await replica_of(one).locate(name))[0] for one, name in places]


async def stall_by_late_nodes(read, stored):
    stored.outsider.patience_us = 0
    for voter in stored.voters:
        voter.is_deaf = True
    data = await stall(read, Status.LATE)
    for voter in stored.voters:
        voter.is_deaf = False
    return data


@pytest.mark.parametrize("policy", ["copies", pytest.param("coded", marks=pytest.mark.long)])
async def test_a_late_node_finishes_a_deleted_object(members, policy):
    stored = await Stored.put(members, 5 * MIB, policy)
    reader, bucket, paths = stored.outsider, stored.bucket, await paths_of(members, stored)
    async with beside_python(reader, bucket, stored.data):
        with reader.open(bucket, "name") as read:
            sent = await first_piece(read) + await stall_by_late_nodes(read, stored)
            await reader.store.delete_object(bucket, "name")
            for path in paths:  # the keeper would remove fragments later
                path.unlink(missing_ok=True)
            assert sent + await joined(read.resume(bucket, len(sent))) == stored.data


@pytest.mark.long
async def test_a_late_node_continues_where_the_other_copies_fail(members, monkeypatch):
    stored = await Stored.put(members, 5 * MIB)
    whole = FilePayload.read

    async def read_a_part(self, start, _stop):
        yield await joined(whole(self, start, start + 700 * KIB))
        raise UnavailableError("the other copies have failed")

    monkeypatch.setattr(FilePayload, "read", read_a_part)
    with stored.outsider.open(stored.bucket, "name") as read:
        sent = await first_piece(read) + await stall_by_late_nodes(read, stored)
        assert sent + await joined(read.resume(stored.bucket, len(sent))) == stored.data


@pytest.mark.long
async def test_a_node_that_stays_silent_ends_the_download(members, monkeypatch):
    stored = await Stored.put(members, 5 * MIB)
    monkeypatch.setattr(native_reads, "LAST_SOURCE_DEADLINE_S", 1.5)
    with stored.outsider.open(stored.bucket, "name") as read:
        sent = await first_piece(read) + await stall_by_late_nodes(read, stored)
        for voter in stored.voters:
            voter.is_deaf = True
        await stored.outsider.store.delete_object(stored.bucket, "name")
        with trio.fail_after(20), pytest.raises(ObjectMissingError):
            await joined(read.resume(stored.bucket, len(sent)))


async def test_parts_are_found_after_their_manifest_is_replaced(member, monkeypatch):
    bucket = await member.container()
    _, data = await put_multipart(member, bucket, "name", [300 * KIB] * 3)
    async with beside_python(member, bucket, data):
        member.store.composites._known.clear()
        with member.open(bucket, "name") as read:
            sent = await first_piece(read)
            await member.put(bucket, "name", b"new")
            monkeypatch.setattr(member.node.replicas[0].index_reads, "_hits_needed", 1000)
            sent += await stall(read, Status.COLD)
            assert sent + await joined(read.resume(bucket, len(sent))) == data


async def test_the_damaged_only_copy_of_a_deleted_object_ends_the_download(member):
    bucket = await member.container()
    record = await member.put(bucket, "name", data_of(2 * MIB))
    flip((await member.node.replicas[0].locate(record.payload_id))[0], MIB)
    with member.open(bucket, "name") as read:
        sent = await first_piece(read)
        await member.store.delete_object(bucket, "name")
        sent += await stall(read, Status.DAMAGED)
        with pytest.raises(ObjectMissingError):
            await joined(read.resume(bucket, len(sent)))


@asynccontextmanager
async def deleted_while_read(member, count):
    """Yield the data, reads that have had one piece of it, and a function that evicts its file."""
    bucket = await member.container()
    record = await member.put(bucket, "name", data := data_of(2 * MIB))
    path, _ = await member.node.replicas[0].locate(record.payload_id)
    with ExitStack() as stack:
        file = stack.enter_context(path.open("rb"))
        reads = [stack.enter_context(member.open(bucket, "name")) for _ in range(count)]
        for read in reads:
            assert await first_piece(read) == data[: 256 * KIB]
        await member.store.delete_object(bucket, "name")
        await until(lambda: not path.exists())
        yield data, reads, lambda: os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


async def test_downloads_wait_for_a_busy_disk(member, monkeypatch):
    """They are more than may open a payload on a disk that does not answer."""
    is_free, fetch = threading.Event(), member.native._reader.fetch
    async with deleted_while_read(member, 64) as (data, reads, evict):
        monkeypatch.setattr(
            member.native._reader, "fetch", lambda one: is_free.wait(60) and fetch(one)
        )
        piece, waiting = ffi.new("struct store_text *"), []
        bucket = await member.container()
        await member.put(bucket, "cached", data_of(200 * KIB))
        with member.open(bucket, "cached") as cached:
            await first_piece(cached)
        try:
            for read in reads:
                evict()
                if lib.store_next(read.pointer, piece) != Status.READY:
                    waiting.append(read)
                await trio.sleep(0.002)  # pages that the disk is still reading cannot be evicted
            if len(waiting) > 32:  # a new download could get stuck too, and keep its payload
                with member.open(bucket, "cached") as cached, pytest.raises(DeclinedError):
                    await first_piece(cached)
        finally:
            is_free.set()
        if not waiting:
            pytest.skip("this file system does not evict pages")
        assert len(waiting) > 32
        for read in waiting:
            assert await read.rest() == data[256 * KIB :]


async def test_a_download_goes_on_while_memory_is_short(member, monkeypatch):
    end_fetch, fetches = member.native._reader.end_fetch, []
    async with deleted_while_read(member, 1) as (data, (read,), evict):
        monkeypatch.setattr(
            member.native._reader,
            "end_fetch",
            lambda one: (fetches.append(evict()), end_fetch(one)),
        )
        evict()
        assert await read.rest() == data[256 * KIB :]
        if not fetches:
            pytest.skip("this file system does not evict pages")
        assert len(fetches) >= 3
