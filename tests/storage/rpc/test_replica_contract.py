"""What every replica promises, asked of a device by its own node and by another one."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import trio
import trio.testing
from blake3 import blake3

from atoll.world import DiskError, DiskFullError
from atoll.world.simulated import MemoryDisk
from storage.container.shards import Survey
from storage.device.payload import PayloadDamagedError
from storage.model.blocks import BLOCK_SIZE_BYTES
from storage.model.collections import Collections
from storage.model.event import Event
from storage.model.fragments import FRAGMENT_VERSION, Fragment, file_name
from storage.model.listing import Entry, Query
from storage.model.mutation import OweEvent, PutFragment, PutObject, Status
from storage.model.object import Location, ObjectRecord, Where, object_prefix
from storage.model.paging import PageRequest
from storage.model.sums import RANGES_SIZE_BYTES, ring_key
from storage.model.version_rows import VersionQuery
from storage.model.versions import Standing
from storage.object.stretch import Agreed
from storage.replica import reads
from storage.replica.interface import Replica, ReplicaFailedError
from storage.replicator.subranges import sum_subranges
from storage.writer.client import DeviceUnavailableError
from tests.distinct import distinct_bytes
from tests.storage.rpc.replica_pair import DEADLINE_S, Seen, replica_pair, sockets
from tests.storage.storage_samples import (
    ACCOUNT_HASH,
    ACCOUNT_ID,
    CONTAINER_HASH,
    CONTAINER_ID,
    Samples,
    at,
)

KINDS = ["local", "remote", "remote, over a socket"]
ALL_RANGES = b"\xff" * RANGES_SIZE_BYTES


@asynccontextmanager
async def opened(kind: str, tmp_path: Path) -> AsyncIterator[tuple[Replica, Seen]]:
    network, address = sockets(tmp_path) if kind.endswith("socket") else (None, "/run/rpc.sock")
    with trio.fail_after(30):
        async with replica_pair(network, address) as seen:
            yield (seen.local if kind == "local" else seen.remote), seen


def prefix_of(name: str) -> bytes:
    return object_prefix(0, Samples.name_hash(name))


async def agreed(replica: Replica) -> list[Agreed]:
    return [
        Agreed(*one)
        for one in (await replica.read(reads.RANGE_DIGESTS, ring_key(0), ALL_RANGES)).items()
    ]


async def store_file(replica: Replica, seen: Seen, name: str, payload: bytes) -> ObjectRecord:
    """Put an object whose payload is a file."""
    record = seen.made.record(name, payload, Where.FILE)
    upload = await replica.create_payload(record.write_id)
    for start in range(0, len(payload), 100_000):
        await upload.write(payload[start : start + 100_000])
    location, identity = await upload.publish({"name": name})
    upload.abandon()
    assert identity == blake3(payload).digest()
    assert location.where == Where.FILE
    record = record._replace(location=location)
    await seen.put(
        PutObject(0, seen.made.name_hash(name), record), seen.made.row(record), at=replica
    )
    return record


async def read_all(replica: Replica, record: ObjectRecord, buffer_blocks: int = 4) -> bytes:
    payload = await replica.open_payload(record)
    starts = range(0, -(-record.size_bytes // BLOCK_SIZE_BYTES), buffer_blocks)
    pieces = [await payload.read_blocks(block, buffer_blocks) for block in starts]
    payload.close()
    return b"".join(pieces)  # only now: no buffer may have been reused


@pytest.mark.parametrize("kind", KINDS)
async def test_nothing_is_there(kind: str, tmp_path: Path) -> None:
    async with opened(kind, tmp_path) as (replica, _):
        prefix = prefix_of("o")
        assert replica.number == 0
        assert replica.is_local == (kind == "local")
        assert await replica.read(reads.NEWEST, prefix) is None
        assert await replica.read(reads.STANDING_WITH_PAYLOAD, prefix) == (Standing(None), None)
        assert (await replica.read(reads.STANDING, prefix)).head is None
        assert await replica.read(reads.VERSION, prefix, at(1)) is None
        assert (await replica.read(reads.SIGHT, prefix, at(1))).version is None
        assert await replica.read(reads.RECORDS, prefix) == []
        assert await replica.read(reads.CONTAINER, bytes(16)) is None
        assert await replica.read(reads.ACCOUNT, bytes(16)) is None
        assert await replica.read(reads.ROW, CONTAINER_ID, "o") is None
        assert await replica.read(reads.DUE, 1 << 40, 10) == []
        assert await replica.read(reads.ENTRIES, CONTAINER_ID, Query()) == []
        assert await replica.read(reads.VERSION_ENTRIES, CONTAINER_ID, VersionQuery(), None) == []
        assert await replica.read(reads.FRAGMENTS, prefix, at(1)) == []
        assert await replica.read(reads.FRAGMENT_PAGE, 0, b"", b"", 10) == []
        assert (await replica.read(reads.CODED_PAGE, 0, b"", 10)).records == []
        assert await replica.read(reads.FRAGMENT_DEBTS, b"", 10) == []
        assert await replica.read(reads.EVENTS, 0, 10) == []
        with pytest.raises(ReplicaFailedError, match=r"^device 0: (?!device)"):
            await replica.read(reads.COUNTERS, bytes(12))


@pytest.mark.parametrize("kind", KINDS)
async def test_what_was_put_is_read(kind: str, tmp_path: Path) -> None:
    async with opened(kind, tmp_path) as (replica, seen):
        made = seen.made
        put, row = made.put("né", b"payload")
        assert isinstance(put, PutObject)
        await seen.put(put, row, *made.put("other", b"x"), *made.put("gone", b"y"), at=replica)
        await seen.put(*made.delete("gone"), at=replica)
        prefix = prefix_of("né")
        assert await replica.read(reads.NEWEST, prefix) == put.record
        assert await replica.read(reads.STANDING_WITH_PAYLOAD, prefix) == (
            Standing(put.record),
            b"payload",
        )
        assert (await replica.read(reads.STANDING, prefix)).head == put.record
        assert await replica.read(reads.VERSION, prefix, b"null") == put.record
        assert (await replica.read(reads.SIGHT, prefix, b"null")).null == put.record
        assert await replica.read(reads.RECORDS, prefix) == [put.record]
        assert await replica.inline_payload(put.record) == b"payload"
        assert (await replica.read(reads.STANDING, prefix_of("gone"))).marks > 1 << 64
        container = await replica.read(reads.CONTAINER, CONTAINER_HASH)
        assert container is not None
        assert container.name == "c"
        account = await replica.read(reads.ACCOUNT, ACCOUNT_HASH)
        assert account is not None
        assert account.id == ACCOUNT_ID
        counters = await replica.read(reads.COUNTERS, CONTAINER_ID)
        assert (counters.rows, counters.objects, counters.size_bytes) == (2, 2, 8)
        assert counters.digest > 1 << 64
        assert await replica.read(reads.ROW, CONTAINER_ID, "né") == row.row  # type: ignore[union-attr]
        assert [one.name for one in await replica.read(reads.ENTRIES, CONTAINER_ID, Query())] == [
            "né",
            "other",
        ]
        assert await replica.read(
            reads.ENTRIES, CONTAINER_ID, Query(prefix="n", delimiter="é")
        ) == [Entry("né", None)]


@pytest.mark.parametrize("kind", KINDS[1:])
async def test_every_read_is_the_same_from_another_node(kind: str, tmp_path: Path) -> None:
    async with opened(kind, tmp_path) as (remote, seen):
        made = seen.made
        for number in range(20):
            await seen.put(*made.put(f"o{number}", bytes(number)))
        await seen.put(*made.delete("o3"))
        prefix, hashes = prefix_of("o1"), [made.name_hash(f"o{one}") for one in (1, 2, 3)]
        first = PageRequest(b"", 5)
        await sum_subranges(remote, 0)
        arguments: dict[str, tuple[object, ...]] = {
            "newest": (prefix,),
            "standing_with_payload": (prefix,),
            "standings": ([prefix, prefix_of("o3")], 1),
            "standing": (prefix_of("o3"),),
            **dict.fromkeys(("version", "version_or_trash", "sight"), (prefix, b"null")),
            "records": (prefix,),
            "container": (CONTAINER_HASH,),
            "loss": (),
            "trash_page": (0,),
            "trash_of_name": (bytes(16), b""),
            "trash_of_write": (bytes(12),),
            "bans": (b"",),
            "account": (ACCOUNT_HASH,),
            "counters": (CONTAINER_ID,),
            "row": (CONTAINER_ID, "o1"),
            "due": (1 << 40, 10),
            "refunds": (b"", b"", 10),
            "due_from": (1 << 40, 10, b""),
            "entries": (CONTAINER_ID, Query(limit=7, marker="o1")),
            "unsharded_entries": (CONTAINER_HASH, CONTAINER_ID, Query(prefix="o")),
            "version_entries": (CONTAINER_ID, VersionQuery(), None),
            "page": (CONTAINER_ID, first._replace(backwards=True)),
            "ranges": (CONTAINER_ID, b"", None),
            "sparse_page": (CONTAINER_ID, first),
            "sparse_ranges": (CONTAINER_ID, b"", None),
            "source_page": (CONTAINER_HASH, CONTAINER_ID, b"o1"),
            "all_counters": ([CONTAINER_ID, CONTAINER_ID],),
            "survey": (CONTAINER_ID, Survey(), 5),
            "shared_digests": ([(ring_key(0), ALL_RANGES), (b"containers", ALL_RANGES)],),
            "range_digests": (b"containers", ALL_RANGES),
            "range_states": (ring_key(0), b""),
            "subrange_states": (ring_key(0), b""),
            "subrange_cursor": (ring_key(0),),
            "marks": (0, int.from_bytes(hashes[0][:2]) >> 4, b""),
            "damages": (b"", 10),
            "names_of_ranges": (0, ALL_RANGES, b""),
            "names_in": (0, "a", "c", b""),
            "bundle": (0, hashes),
            "stretch": (0, await agreed(seen.local), b"", b""),
            "row_stretch": (CONTAINER_ID, b"o", b""),
            "collections": (Collections.CONTAINERS, ALL_RANGES, b""),
            "owed": (b"", 10),
            "events": (0, 10),
            "changes": (b"", 10),
            "account_names": (),
            "fragments": (prefix, at(1)),
            "fragment_page": (0, b"", b"", 10),
            "coded_page": (0, b"", 10),
            "fragment_debts": (b"", 10),
        }
        defined = {one.name for one in vars(reads).values() if isinstance(one, reads.Read)}
        assert set(arguments) == defined  # `BY_NAME` has those of other tests too
        for name, values in arguments.items():
            wanted = await seen.local.read(reads.BY_NAME[name], *values)
            found = await remote.read(reads.BY_NAME[name], *values)
            assert repr(found) == repr(wanted), name  # types, too, to the last field
        assert await remote.read(reads.PAGE, CONTAINER_ID, first) == await seen.local.read(
            reads.PAGE, CONTAINER_ID, first
        )


@pytest.mark.parametrize("kind", KINDS)
async def test_events_and_due(kind: str, tmp_path: Path) -> None:
    async with opened(kind, tmp_path) as (replica, seen):
        event = Event(
            at(2), "ObjectCreated:Put", "a", "c", CONTAINER_ID, "o", "", 1, "e", "u", "1.1.1.1", "r"
        )
        put, row = seen.made.put("o", b"x")
        assert isinstance(put, PutObject)
        dated = put._replace(record=put.record._replace(system={"x-delete-at": "1750000000"}))
        await seen.put(dated, row, OweEvent(event), at=replica)
        (owed,) = await replica.read(reads.EVENTS, 0, 10)
        assert owed.event == event
        (due,) = await replica.read(reads.DUE, 1_750_000_000, 10)
        assert due.names == (await seen.local.read(reads.DUE, 1_750_000_000, 10))[0].names
        assert isinstance(due.names, tuple)


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("size", [1, 65_536, 65_537, 300_000, 3_000_001])
async def test_files_are_written_and_read(kind: str, size: int, tmp_path: Path) -> None:
    async with opened(kind, tmp_path) as (replica, seen):
        payload = distinct_bytes(size)
        record = await store_file(replica, seen, "o", payload)
        assert await read_all(replica, record) == payload
        assert await read_all(replica, record, buffer_blocks=1) == payload
        assert await read_all(replica, record, buffer_blocks=16) == payload


@pytest.mark.parametrize("kind", KINDS)
async def test_blocks_are_read_in_any_order(kind: str, tmp_path: Path) -> None:
    async with opened(kind, tmp_path) as (replica, seen):
        payload = b"".join(bytes([number]) * BLOCK_SIZE_BYTES for number in range(40)) + b"end"
        record = await store_file(replica, seen, "o", payload)
        stored = await replica.open_payload(record)
        for block in (5, 8, 11, 3, 39, 40, 0, 3, 6, 9, 12, 15, 18, 37, 0):
            start = block * BLOCK_SIZE_BYTES
            assert (
                bytes(await stored.read_blocks(block, 3)) == payload[start:][: 3 * BLOCK_SIZE_BYTES]
            )
        stored.close()


@pytest.mark.parametrize("kind", KINDS)
async def test_a_file_that_is_gone_or_damaged(kind: str, tmp_path: Path) -> None:
    async with opened(kind, tmp_path) as (replica, seen):
        record = await store_file(replica, seen, "o", distinct_bytes(8 * BLOCK_SIZE_BYTES))
        folder = seen.device.payloads
        file = folder.disk.files[folder.path(record.write_id)]  # type: ignore[attr-defined]
        file.written[5 * BLOCK_SIZE_BYTES] ^= 1
        stored = await replica.open_payload(record)
        assert len(await stored.read_blocks(4, 1)) == BLOCK_SIZE_BYTES
        with pytest.raises(PayloadDamagedError):
            await stored.read_blocks(5, 1)
        stored.close()
        file.written[-1] ^= 1
        with pytest.raises(PayloadDamagedError):
            await replica.open_payload(record._replace(location=Location(Where.FILE, bytes(16))))
        with pytest.raises(FileNotFoundError):
            await replica.open_payload(record._replace(write_id=at(77)))
        with pytest.raises(FileNotFoundError):
            await replica.inline_payload(record)
        with pytest.raises(FileNotFoundError):
            await replica.open_fragment(prefix_of("o"), record.write_id, 1)


@pytest.mark.parametrize("kind", KINDS)
async def test_fragments(kind: str, tmp_path: Path) -> None:
    async with opened(kind, tmp_path) as (replica, seen):
        write_id, archive = at(5), distinct_bytes(3 * BLOCK_SIZE_BYTES)
        upload = await replica.create_payload(file_name(write_id, 1))
        await upload.write(archive)
        location, identity = await upload.publish({})
        upload.abandon()
        name_hash = seen.made.name_hash("o")
        fragment = Fragment(
            FRAGMENT_VERSION, 0, name_hash, write_id, 1, 2, 1, BLOCK_SIZE_BYTES,
            6 * BLOCK_SIZE_BYTES, location.checksum, identity,
        )  # fmt: skip
        assert fragment.layout.archive_bytes == len(archive)
        await seen.put(PutFragment(fragment), at=replica)
        prefix = prefix_of("o")
        assert await replica.read(reads.FRAGMENTS, prefix, write_id) == [fragment]
        assert await replica.read(reads.FRAGMENT_PAGE, 0, b"", b"", 9) == [fragment]
        stored = await replica.open_fragment(prefix, write_id, 1)
        assert bytes(await stored.read_blocks(0, 4)) == archive
        stored.close()


@pytest.mark.parametrize("kind", KINDS)
async def test_what_is_abandoned_or_broken_off_leaves_nothing(kind: str, tmp_path: Path) -> None:
    async with opened(kind, tmp_path) as (replica, seen):
        disk = seen.device.payloads.disk
        assert isinstance(disk, MemoryDisk)
        before = dict(disk.files)
        upload = await replica.create_payload(at(50))
        await upload.write(bytes(1000))
        upload.abandon()
        upload.abandon()
        await replica.read(reads.NEWEST, prefix_of("o"))
        assert disk.files == before


@pytest.mark.parametrize("kind", KINDS)
async def test_a_full_disk_and_a_bad_one(kind: str, tmp_path: Path) -> None:
    async with opened(kind, tmp_path) as (replica, seen):
        disk = seen.device.payloads.disk
        assert isinstance(disk, MemoryDisk)
        disk.size_bytes = 100_000
        upload = await replica.create_payload(at(50))
        await upload.write(bytes(50_000))

        async def write_on() -> None:
            for _ in range(10):
                await upload.write(bytes(50_000))

        with pytest.raises(DiskFullError):
            await write_on()
        upload.abandon()
        disk.size_bytes = 1 << 30

        def fail(operation: str, path: Path) -> None:
            if operation == "sync":
                raise DiskError(operation, path, "broken")

        upload = await replica.create_payload(at(51))
        await upload.write(bytes(50_000))
        disk.before = fail
        with pytest.raises(DiskError, match="broken"):
            await upload.publish({})
        upload.abandon()


@pytest.mark.parametrize("kind", KINDS)
async def test_a_failed_device(kind: str, tmp_path: Path) -> None:
    async with opened(kind, tmp_path) as (replica, seen):
        await replica.read(reads.NEWEST, prefix_of("o"))
        assert replica.is_reachable
        seen.local.failed = "it smokes"
        with pytest.raises(ReplicaFailedError, match=r"^device 0: it smokes$"):
            await replica.read(reads.NEWEST, prefix_of("o"))
        with pytest.raises(ReplicaFailedError, match="it smokes"):
            await replica.create_payload(at(1))
        with pytest.raises(DeviceUnavailableError, match="it smokes"):
            await replica.commit(seen.made.put("o", b"x"), DEADLINE_S)
        assert not replica.is_reachable


@pytest.mark.parametrize("kind", KINDS)
async def test_a_refused_mutation(kind: str, tmp_path: Path) -> None:
    async with opened(kind, tmp_path) as (replica, seen):
        older, newer = seen.made.put("o", b"old"), seen.made.put("o", b"new")
        await seen.put(*newer, at=replica)
        found = await replica.commit(older, DEADLINE_S)
        assert [one.status for one in found] == [Status.STALE, Status.SKIPPED]
        assert await replica.take([], DEADLINE_S) == []
