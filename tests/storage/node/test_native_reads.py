"""On one node, C reads what Python reads, or declines."""

import math
import os
from contextlib import closing, nullcontext
from unittest.mock import Mock

import pytest
import trio

from native._kernels import ffi
from native.store import SharedIndex, Status
from storage.device import index_environment
from storage.device.index_compaction import Compaction
from storage.device.lmdb_index import LmdbIndex
from storage.model.container import VERSIONING
from storage.model.index import IndexFullError
from storage.model.object import NULL_VERSION, TABLE
from storage.model.versions import version_key
from storage.node import native_devices, read_channels
from storage.proxy.engine import Attributes, Versioning
from tests.storage.node.native_nodes import (
    ACCOUNT,
    KIB,
    MIB,
    WORLD,
    DeclinedError,
    check,
    data_of,
    evict,
    flip,
    put_multipart,
    running_nodes,
    until,
)

pytestmark = pytest.mark.slow

SIZES = (0, 1, 4096, 8000, 64 * KIB, 68 * KIB + 1, 256 * KIB, MIB, 3 * MIB + 5)
"""In the index, with a tail; in packs, with and without a pin; in files."""


@pytest.fixture
async def member(tmp_path):
    async with running_nodes(tmp_path, 1, {"device.pack_size_bytes_max": 2 * MIB}) as (member,):
        await member.put(await member.container(), "first", b"")
        yield member


@pytest.fixture
async def bucket(member):
    return await member.container()


async def test_payloads_of_every_kind_are_read(member, bucket):
    descriptors = len(os.listdir("/proc/self/fd"))
    places = set()
    for size_bytes in SIZES:
        record = await member.put(bucket, f"ö/{size_bytes}", data_of(size_bytes))
        await check(member, bucket, record.name, data_of(size_bytes))
        path, offset = await member.node.replicas[0].locate(record.payload_id)
        places.add((record.location.where, bool(offset), path.exists()))
    assert len(places) == 4
    assert len(os.listdir("/proc/self/fd")) <= descriptors + 1  # the pack that is being written


async def test_the_fields_of_a_record_are_decoded(member, bucket):
    attributes = Attributes("a/b", {"b": "x" * 300, "a": "\n"}, {"content-encoding": "gzip"})
    record = await member.put(bucket, "name", b"12345", attributes)
    with member.open(bucket, "name") as read:
        await read.record()
        fields = read.fields

        def text(one):
            return ffi.unpack(one.data, one.size).decode()

        for name in ("account", "container", "name", "etag", "content_type"):
            assert text(getattr(fields, name)) == getattr(record, name)
        for name in ("write_id", "created", "changed"):
            assert bytes(getattr(fields, name)) == getattr(record, name)
        for name in ("metadata", "system"):
            pairs = getattr(fields, name)[0 : getattr(fields, f"{name}_count")]
            stored = getattr(record, name).items()
            assert [(text(one.name), text(one.value)) for one in pairs] == list(stored)
        assert (fields.size_bytes, fields.is_null) == (5, True)


async def test_names_are_hashed_up_to_one_chunk(member, bucket):
    used = len(f"{ACCOUNT}/{bucket.name}/")
    for length in (63, 64, 65, 128, 1023, 1024, 1025):
        await member.put(bucket, name := "n" * (length - used), b"x")
        expected = Status.READY if length <= 1024 else Status.UNSUPPORTED
        assert await member.reason(bucket, name) is expected


async def test_what_is_not_a_plain_living_object_is_declined(member, bucket):
    for name in ("x-delete-at", "x-symlink-target", "x-object-manifest"):
        await member.put(bucket, name, b"", Attributes("", {}, {name: "9999999999"}))
        assert await member.reason(bucket, name) is Status.UNSUPPORTED
    await member.put(
        bucket, "many", b"", Attributes("", dict.fromkeys(map(str, range(65)), ""), {})
    )
    assert await member.reason(bucket, "many") is Status.UNSUPPORTED
    assert await member.reason(bucket, "missing") is Status.ABSENT
    assert await member.reason(bucket._replace(id=bytes(12)), "first") is Status.ABSENT
    assert await member.reason(bucket._replace(policy=7), "first") is Status.UNAVAILABLE
    await member.store.delete_object(bucket, "first")
    assert await member.reason(bucket, "first") is Status.ABSENT
    member.store.encryption.is_default = True
    await member.put(bucket, "secret", data_of(100))
    assert await member.reason(bucket, "secret") is Status.UNSUPPORTED


async def test_versions_are_those_that_python_finds(member, bucket):
    await member.put(bucket, "name", data_of(10))
    await member.store.update_container(ACCOUNT, bucket.name, {VERSIONING: "Enabled"})
    bucket, on = await member.container(), {"versioned": Versioning.ENABLED}
    stored = {NULL_VERSION: data_of(10)}
    for size_bytes in (20, 100 * KIB, 30):
        record = await member.put(bucket, "name", data_of(size_bytes), **on)
        stored[record.write_id] = data_of(size_bytes)
    await check(member, bucket, "name", data_of(30))
    await member.store.delete_version(bucket, "name", record.write_id)
    del stored[record.write_id]
    await check(member, bucket, "name", data_of(100 * KIB))
    await member.store.delete_object(bucket, "name", **on)
    marker = await member.store.objects.find_current(bucket, "name")
    for version in (None, record.write_id, marker.write_id, bytes(12)):
        assert await member.reason(bucket, "name", version) is Status.ABSENT
    for version, data in stored.items():
        await check(member, bucket, "name", data, version)


async def test_a_multipart_object_consists_of_exactly_its_parts(member, bucket):
    parts, data = await put_multipart(member, bucket, "name", (MIB + 70000, 0, 100, 300 * KIB))
    await check(member, bucket, "name", data)
    await member.put(parts, "name/3", data_of(100, seed=99))
    with pytest.raises(DeclinedError) as declined:
        await member.get(bucket, "name")
    assert (declined.value.status, declined.value.data) == (Status.ABSENT, data[: MIB + 70000])


@pytest.mark.parametrize("size_bytes", [30 * KIB, 600 * KIB, 2 * MIB])
async def test_no_flipped_bit_of_an_image_is_served(member, bucket, size_bytes):
    member.native._is_reporting = True  # so that nothing is quarantined
    record = await member.put(bucket, "name", data := data_of(size_bytes))
    path, offset = await member.node.replicas[0].locate(record.payload_id)
    end = path.stat().st_size - offset
    for at in (*range(0, size_bytes, 64 * KIB), size_bytes - 1, size_bytes, end - 30, end - 1):
        flip(path, offset + at)
        with pytest.raises(DeclinedError) as declined:
            await member.get(bucket, "name")
        assert declined.value.status is Status.DAMAGED
        assert declined.value.data == data[: min(at, len(declined.value.data))]
        flip(path, offset + at)
    await check(member, bucket, "name", data)
    os.truncate(path, offset + size_bytes // 2)
    assert await member.reason(bucket, "name") is Status.DAMAGED
    path.unlink()
    assert await member.reason(bucket, "name") is Status.ABSENT


async def test_no_flipped_bit_of_the_index_is_served(member, bucket):
    member.native._is_reporting = True  # so that nothing is quarantined
    record = await member.put(bucket, "name", data_of(4096))
    prefix = member.store.records.writes.name(bucket, "name").prefix
    index = member.node.devices[0].index
    entries = (TABLE, version_key(prefix, record.created)), ("inline", record.payload_id)
    for table, key in entries:
        with index.snapshot() as snapshot:
            value = snapshot.get(table, key)
        for at in (0, 8, len(value) // 2, len(value) - 1, None):
            damaged = bytes(one ^ (position == at) for position, one in enumerate(value))
            with index.batch() as batch:
                batch.put(table, key, damaged)
            expected = Status.READY if at is None else Status.DAMAGED
            assert await member.reason(bucket, "name") is expected


async def test_a_cold_payload_is_fetched_by_a_thread(member, bucket):
    """A read that must not wait still starts the disk, which a single one may find finished."""
    timer = member.node.replicas[0].read_timer
    before = timer.totals()[0]
    for size_bytes in (30 * KIB, 600 * KIB, 9 * MIB):
        record = await member.put(bucket, "name", data_of(size_bytes))
        evict((await member.node.replicas[0].locate(record.payload_id))[0])
        assert (await member.get(bucket, "name"))[1] == data_of(size_bytes)
    assert timer.totals()[0] > before


async def test_a_fetch_does_not_check_all_channels(member, bucket, monkeypatch):
    """A large cluster has hundreds of them."""
    record = await member.put(bucket, "name", data := data_of(2 * MIB))
    path, _ = await member.node.replicas[0].locate(record.payload_id)
    monkeypatch.setattr(read_channels, "CHECK_INTERVAL_S", math.inf)
    monkeypatch.setattr(member.native.channels, "close_ended", checks := Mock())
    for _ in range(3):
        evict(path)
        assert (await member.get(bucket, "name"))[1] == data
    assert checks.call_count <= 1  # the last periodic one


async def test_a_lookup_that_waits_for_the_disk_is_reported(member, bucket, tmp_path):
    if not os.major(tmp_path.stat().st_dev):
        pytest.skip("the temporary folder may have no disk")
    index, reported = member.node.devices[0].index, member.node.replicas[0].index_reads.end
    with index.batch() as batch:  # so that the record is far from the file's mapped beginning
        for number in range(5000):
            batch.put(TABLE, b"\0\0" + data_of(16, number), bytes(1000))
    index._environment.remap(2**32)  # so that no page is mapped
    evict(index._environment.file)
    member.native._devices.expire()
    with member.open(bucket, "first"):
        device = member.native._cluster.devices[0]
        assert device.is_cold
        assert device.miss_us > 100
        reported.reset_mock()
        member.refresh()
    assert (reported.call_count, device.miss_us) == (1, 0)


async def test_a_failed_unfilled_or_cold_device_is_not_read(member, bucket, monkeypatch):
    replica = member.node.replicas[0]
    for target, name, value, expected in (
        (replica, "failed", "gone", Status.UNAVAILABLE),
        (replica, "is_filled", False, Status.UNAVAILABLE),
        (replica.index_reads, "_hits_needed", 5, Status.COLD),
    ):
        with monkeypatch.context() as patch:
            patch.setattr(target, name, value)
            assert await member.reason(bucket, "first") is expected
        await until(member.is_ready)
        assert await member.reason(bucket, "first") is Status.READY


async def test_a_compacted_or_remapped_index_is_never_read_again(member, bucket):
    index = member.node.devices[0].index

    def compact():
        with closing(Compaction(WORLD, index)) as compaction:
            while not compaction.step():
                pass
            compaction.finish()

    for seed, change in enumerate((compact, lambda: index._environment.remap(2**32), compact)):
        await member.put(bucket, "name", b"old")
        await check(member, bucket, "name", b"old")
        with index.snapshot() if change is compact else nullcontext():
            change()  # the snapshot keeps the old files open
            await member.put(bucket, "name", data_of(50, seed))
            with trio.fail_after(60):
                while await member.reason(bucket, "name") is Status.UNAVAILABLE:
                    await trio.sleep(0.01)
            await check(member, bucket, "name", data_of(50, seed))


async def test_a_download_outlasts_its_object(member, bucket):
    """The file is deleted, or the pack is compacted, while half of the payload is unread."""
    for size_bytes in (MIB, 2 * MIB):
        record = await member.put(bucket, "name", data := data_of(size_bytes))
        path, _ = await member.node.replicas[0].locate(record.payload_id)
        for at in range(2):  # which closes that pack
            await member.put(bucket, "other", data_of(MIB, at + 1))
        with member.open(bucket, "name") as read:
            await read.record()
            read.select()
            first = await read.piece()
            await member.store.delete_object(bucket, "name")
            await member.store.delete_object(bucket, "other")
            await until(lambda path=path: not path.exists())
            assert first + await read.rest() == data


async def test_a_packed_payload_is_pinned_while_it_is_open(member, bucket):
    record = await member.put(bucket, "name", data_of(MIB))
    path, offset = await member.node.replicas[0].locate(record.payload_id)
    with closing(WORLD.disk.open_blocks(path)) as pack:
        with member.open(bucket, "name") as read:
            await read.record()
            read.select()
            await read.piece()
            assert pack.is_pinned(offset + MIB - 1, 1)
        assert not pack.is_pinned(offset, MIB)


async def test_readers_beside_writers_get_whole_versions(member, bucket):
    acknowledged, served = dict.fromkeys(SIZES[1:8], 0), []

    async def write(size_bytes):
        for turn in range(1, 8):
            attributes = Attributes("", {"turn": str(turn)}, {})
            await member.put(bucket, str(size_bytes), data_of(size_bytes, turn), attributes)
            acknowledged[size_bytes] = turn

    async def read(size_bytes):
        while (least := acknowledged[size_bytes]) < 7:
            await trio.sleep(0.001)
            try:
                record, data = await member.get(bucket, str(size_bytes))
            except DeclinedError:
                continue
            served.append(turn := int(record.metadata["turn"]))
            assert turn >= least
            assert data == data_of(size_bytes, turn)

    async with trio.open_nursery() as nursery:
        for size_bytes in acknowledged:
            nursery.start_soon(write, size_bytes)
            nursery.start_soon(read, size_bytes)
    assert len(set(served)) > 3


async def test_python_resumes_a_body(member, bucket):
    await member.put(bucket, "name", data := data_of(2 * MIB))
    with member.open(bucket, "name") as read:
        await read.record()
        read.select(70000, MIB)
        pieces = read.resume(bucket, 70000)
        assert b"".join([bytes(one) async for one in pieces]) == data[70000:MIB]


async def test_an_index_that_cannot_be_shared_is_reported_once(member, bucket, monkeypatch):
    monkeypatch.setattr(LmdbIndex, "share", lambda _: SharedIndex(object(), b"\0"))
    monkeypatch.setattr(native_devices, "log", log := Mock())
    for _ in range(2):
        member.native._devices.expire()
        assert await member.reason(bucket, "first") is Status.UNAVAILABLE
    assert log.warning.call_count == 1


async def test_an_index_is_shared_again_after_a_shortage(member, bucket, monkeypatch):
    index = member.node.devices[0].index
    for target, name, replacement in (
        (index_environment, "SharedIndex", lambda *_: SharedIndex(object(), b"\0")),
        (index, "share", Mock(side_effect=IndexFullError("no space to replay the journal"))),
    ):
        index._environment.remap(2**32)
        with monkeypatch.context() as patch:
            patch.setattr(target, name, replacement)
            member.native._devices.expire()
            assert await member.reason(bucket, "first") is Status.UNAVAILABLE
        member.native._devices.expire()
        assert await member.reason(bucket, "first") is Status.READY


async def test_the_reader_survives_if_no_thread_can_be_started(member, bucket, monkeypatch):
    record = await member.put(bucket, "name", data := data_of(2 * MIB))
    evict((await member.node.replicas[0].locate(record.payload_id))[0])
    failing = Mock(side_effect=RuntimeError("can't start new thread"))
    with monkeypatch.context() as patch:
        patch.setattr(member.native._threads, "run_apart", failing)
        # The kernel's read-ahead may deliver the bytes before C gives up.
        assert await member.reason(bucket, "name") in (Status.COLD, Status.READY)
        assert failing.called
    assert (await member.get(bucket, "name"))[1] == data
