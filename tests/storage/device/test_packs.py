"""Pack files under the device's writer: syncs, crashes, compaction, conversion and full disks."""

import random
from contextlib import closing, suppress
from itertools import count, pairwise
from pathlib import Path

import pytest
import trio

from atoll.world import DiskError, real_world
from atoll.world.memory_disk import MemoryBlockFile
from atoll.world.simulated import MemoryDisk, simulated_world
from storage.device.memory_index import MemoryIndex
from storage.device.pack_appender import PackAppender
from storage.device.pack_format import scan
from storage.device.pack_index import read_totals, walk_entries, walk_packs
from storage.device.packed_snapshot import PackedSnapshot, read_inline
from storage.device.payload import PayloadFolder, build_image, describe_image
from storage.device.space import RESERVE_FILE
from storage.model.fragments import Fragment, read_fragment
from storage.model.mutation import (
    ACCEPTED,
    Authority,
    DropFragments,
    MarkDamaged,
    MarkFragmentDamaged,
    PackFragment,
    PutFragment,
    PutObject,
    Status,
    WithdrawObject,
)
from storage.model.object import RECORD_VERSION, Location, ObjectRecord, State, Where
from storage.model.timestamp import at_milliseconds
from storage.writer.compaction import QUIET_LEVEL
from storage.writer.conversion import convert_some, is_converted
from storage.writer.pack_upkeep import RETRY_S_MAX, RETRY_S_MIN, PackUpkeep
from storage.writer.service import DiskService
from storage.writer.writer import Writer

SIZE = 3000
ROOT = Path("/d0")


class CrashError(BaseException):
    pass


def body(n):
    return random.Random(n).randbytes(SIZE)


def stamp(n):
    return at_milliseconds(1000 + n)


def put(n, where=Where.FILE):
    payload, checksum = build_image(body(n), {}) if where == Where.FILE else (body(n), b"")
    record = ObjectRecord(
        RECORD_VERSION, "a", "c", str(n), b"id", *[stamp(n)] * 3, State.DATA, SIZE, "", "", {}, {},
        b"", location=Location(where, checksum),
    )  # fmt: skip
    return PutObject(0, n.to_bytes(16), record, payload)


def delete(n):
    return WithdrawObject(0, n.to_bytes(16), stamp(n), stamp(n))


def fragment(n):
    image, checksum = build_image(body(n), {})
    entry = Fragment(1, 0, n.to_bytes(16), stamp(n), 0, 2, 2, 65536, 2 * SIZE, checksum)
    return PackFragment(entry, image, may_defer=True)


class Device:
    def __init__(self, size_bytes=1 << 30, *, is_active=True):
        self.disk, self.index = MemoryDisk(size_bytes), MemoryIndex()
        self.payloads = PayloadFolder(self.disk, ROOT)
        self.payloads.index = self.index
        self.start(is_active=is_active)

    def start(self, *, is_active=True):
        self.operations = []
        self.disk.before = lambda operation, _: self.operations.append(operation)
        appender = PackAppender(self.payloads, b"salt", 4 * SIZE, 100)
        appender.is_active = is_active
        limits = {"reclaim_age_s": 60, "reserve_bytes": 32768, "floor_bytes": 65536}
        self.writer = Writer(self.index, self.payloads, appender=appender, **limits)
        self.writer.flush()

    def fail_at(self, number, error):
        numbers = count()

        def before(operation, path):
            if next(numbers) == number:
                raise error

        self.disk.before = before

    def cut_power(self, seed=0):
        self.disk.crash(random.Random(seed))
        self.start()

    def accepts(self, *asks):
        outcomes = self.writer.apply([[ask] for ask in asks])
        return [outcome.status for (outcome,) in outcomes] == [ACCEPTED.status] * len(asks)

    def publish(self, n, suffix=b""):
        self.payloads.create(stamp(n) + suffix).publish({}, body(n))
        return PutFragment(fragment(n).fragment) if suffix else put(n)._replace(payload=b"")

    def settle(self):
        while not self.look(is_converted):
            self.writer.transact(convert_some)
        while self.writer.compaction.step(QUIET_LEVEL):
            pass

    def look(self, read, *arguments):
        with self.index.snapshot() as snapshot:
            return read(PackedSnapshot(snapshot, self.payloads), *arguments)

    def open(self, n, suffix=b""):
        return closing(self.payloads.open(stamp(n) + suffix, SIZE, put(n).record.location.checksum))

    def has(self, n, suffix=b""):
        with self.open(n, suffix) as reader:
            return reader.fetch(0, 1) == body(n)

    def rot(self, name, at=5):
        path, offset = self.payloads.locate(name)
        self.disk.files[path].written[offset + at] ^= 1

    def check_accounts(self, entries):
        with self.index.snapshot() as snapshot:
            packs = dict(walk_packs(snapshot))
            places = [place for pack in packs for _, place in walk_entries(snapshot, pack)]
            totals = read_totals(snapshot)
            assert not list(snapshot.scan("inline", b""))
        assert len(places) == entries
        assert totals.live_bytes == sum(place.entry_bytes for place in places)
        assert totals.garbage_bytes <= totals.size_bytes / 10
        assert set(self.disk.files) == set(map(self.payloads.pack_path, packs))


@pytest.mark.parametrize("asks", [[put(1)], [put(1, Where.INLINE)], [fragment(1), delete(9)]])
def test_a_put_takes_one_sync_of_the_pack_and_one_commit(asks):
    device = Device()
    assert device.accepts(put(0))
    device.operations.clear()
    assert all(map(device.accepts, asks))
    assert (device.operations.count("sync"), device.writer.commits) == (1, 2)
    device.check_accounts(2)


@pytest.mark.parametrize("error", [CrashError(), DiskError("write", ROOT, "I/O error")])
def test_acknowledged_fragments_survive_a_failure_at_any_step(error):
    for step in range(32):
        device, acknowledged = Device(), []
        device.fail_at(step, error)
        with suppress(CrashError):
            acknowledged.extend(n for n in range(6) if device.accepts(fragment(n)))
        if step % 2:
            device.start()  # sees what only the page cache has
        device.cut_power(step)
        device.settle()
        indexed = [n for n in range(6) if device.look(read_fragment, fragment(n).fragment.key)]
        assert set(acknowledged) <= set(indexed)
        assert all(device.has(n, b"\0") for n in indexed)
        device.check_accounts(len(indexed))
    assert len(acknowledged) == 6


def test_recovery_skips_damage_and_does_not_restore_a_dropped_fragment():
    device = Device()
    assert device.accepts(fragment(0), fragment(1), fragment(2))
    [content] = device.disk.files.values()
    content.written[13] ^= 1
    device.start()
    assert device.accepts(DropFragments(0, (1).to_bytes(16), stamp(1)))
    device.start()
    assert [device.payloads.has(stamp(n) + b"\0") for n in range(3)] == [False, False, True]


def test_compaction_keeps_a_pack_with_only_deferred_fragments():
    device = Device()
    assert all(map(device.accepts, (put(0), delete(0), fragment(1))))
    while device.writer.compaction.step(QUIET_LEVEL):
        pass
    assert device.has(1, b"\0")


@pytest.mark.parametrize("error", [CrashError(), DiskError("write", ROOT, "I/O error")])
def test_conversion_and_compaction_survive_a_failure_at_any_step(error):
    for step in range(70):
        device = Device(is_active=False)
        assert device.accepts(device.publish(0), device.publish(1, b"\0"), put(2, Where.INLINE))
        assert not device.payloads.list_packs()
        device.start()
        assert device.accepts(*map(put, range(3, 9)), *map(delete, (4, 6, 8)))
        device.fail_at(step, error)
        has_finished = False
        with suppress(type(error)):
            device.settle()
            has_finished = True
        device.cut_power(step)
        device.settle()
        assert all(map(device.has, (0, 3, 5, 7)))
        assert device.has(1, b"\0")
        assert device.look(read_inline, stamp(2)) == body(2)
        device.check_accounts(6)
    assert has_finished


@pytest.mark.parametrize("is_packed", [False, True])
def test_a_reader_follows_a_payload_that_moves(is_packed):
    device = Device()
    assert device.accepts(put(0) if is_packed else device.publish(0), put(1), delete(1))
    old_path, _ = device.payloads.locate(stamp(0))

    def move_before_the_open(*_):
        device.start()
        device.settle()

    with device.open(0) as early:
        device.disk.before = move_before_the_open
        assert device.has(0)
        assert old_path not in device.disk.files
        assert early.fetch(0, 1) == body(0)


@pytest.mark.parametrize("where", [Where.INLINE, Where.FILE])
def test_only_a_damaged_entry_is_quarantined_and_compaction_waits_for_that(where):
    device, report = Device(), MarkDamaged(0, bytes(16), stamp(0))
    answers = device.writer.apply([[put(0, where)], [report], [put(1)], [put(2)], [delete(2)]])
    assert answers[1][0].status == Status.MISSING
    device.rot(stamp(0))
    device.settle()
    assert not device.writer.compaction.deleted
    assert device.accepts(report)
    assert device.disk.entries(device.payloads.quarantine) == [stamp(0).hex()]
    device.writer.retry_upkeep()
    device.settle()
    assert device.writer.compaction.deleted == 1
    assert device.has(1)


@pytest.mark.parametrize("suffix", [b"", b"\0"], ids=["object", "fragment"])
@pytest.mark.parametrize("is_file_intact", [True, False])
def test_an_entry_that_is_damaged_during_conversion_falls_back_to_its_file(is_file_intact, suffix):
    device, name = Device(), stamp(0) + suffix
    assert device.accepts(device.publish(0, suffix))
    device.writer.transact(convert_some)  # packs the file; the next step would delete it
    device.rot(name)
    if not is_file_intact:
        device.disk.files[device.payloads.path(name)].written[5] ^= 1
    subject = 0, bytes(16), stamp(0)
    assert device.accepts(MarkFragmentDamaged(*subject, 0) if suffix else MarkDamaged(*subject))
    assert device.disk.entries(device.payloads.quarantine) == [name.hex()]
    device.cut_power()
    device.settle()
    assert device.payloads.has(name) == is_file_intact
    if is_file_intact:
        assert device.payloads.place(name)
        assert device.has(0, suffix)


@pytest.mark.parametrize("is_damaged", [False, True])
def test_a_repair_of_a_packed_payload_leaves_one_intact_copy(is_damaged):
    device = Device()
    assert device.accepts(put(0))
    if is_damaged:
        device.rot(stamp(0))
    assert device.accepts(device.publish(0))
    device.settle()
    assert device.has(0)
    device.check_accounts(1)


@pytest.mark.parametrize("is_active", [False, True])
def test_a_later_record_of_the_same_write_without_its_payload_keeps_the_payload(is_active):
    device, first = Device(is_active=is_active), put(0, Where.INLINE)
    later = first.record._replace(
        created=stamp(1), changed=stamp(1), location=Location(Where.DAMAGED)
    )
    assert device.accepts(first, PutObject(0, bytes(16), later, authority=Authority.PEER))
    assert device.look(read_inline, stamp(0)) == body(0)


def test_nothing_is_acknowledged_into_a_deleted_pack():
    device = Device()
    assert device.accepts(put(0))
    device.disk.unlink(device.payloads.locate(stamp(0))[0])
    assert device.accepts(put(1))
    assert device.has(1)


def test_a_scan_does_not_take_an_uploaded_pack_for_entries():
    device = Device()
    assert device.accepts(put(0, Where.INLINE))
    [(path, content)] = device.disk.files.items()
    upload = put(1, Where.INLINE)._replace(payload=bytes(content.written))
    assert device.accepts(upload, put(2, Where.INLINE))
    device.rot(stamp(1), -1)
    entries = scan(device.disk.open(path), bytes.fromhex(path.name), resync=True)
    images = [device.payloads.read_image(entry.place) for entry in entries]
    assert [describe_image(image)["name"] for image in images] == ["0", "2"]


@pytest.mark.parametrize("is_overfull", [False, True])
def test_a_full_disk_takes_writes_again_after_deletions(is_overfull):
    device = Device(600_000)
    device.writer.restore_reserve()
    stored = next(n for n in count() if not device.accepts(put(n)))
    if is_overfull:
        device.disk.size_bytes -= device.disk.free_bytes(ROOT)
    assert device.accepts(*map(delete, range(0, stored, 2)))
    if is_overfull:
        device.settle()
    assert (ROOT / RESERVE_FILE in device.disk.files) != is_overfull
    assert all(device.accepts(put(stored + n)) for n in range(stored // 3))
    assert all(map(device.has, range(1, stored, 2)))


@pytest.mark.parametrize("has_holes", [False, True])
def test_holes_free_large_gaps_and_spare_readers(has_holes, monkeypatch):
    if not has_holes:
        monkeypatch.setattr(MemoryBlockFile, "free", lambda *_: None)
    device = Device()
    device.writer.appender.size_bytes_max = 1 << 20
    assert device.accepts(*map(put, range(400)))
    deleted, before = [*range(3, 100), *range(101, 117)], device.disk.free_bytes(ROOT)
    stale = device.payloads.place(stamp(50))
    with device.open(109) as reader:
        assert device.accepts(*map(delete, deleted))
        device.settle()
        assert reader.fetch(0, 1) == body(109)
    assert bool(device.writer.compaction.moved_bytes) != has_holes
    assert device.disk.free_bytes(ROOT) - before > 90 * SIZE
    with pytest.raises(FileNotFoundError):
        device.payloads.read_packed(stamp(50), stale)
    device.cut_power()
    assert all(device.has(n) for n in range(400) if n not in deleted)
    device.check_accounts(400 - len(deleted))


def test_an_entry_that_is_deleted_before_it_is_pinned_is_missing():
    device = Device()
    assert device.accepts(put(0))

    def delete_before_the_open(*_):
        device.start()
        assert device.accepts(delete(0))

    device.disk.before = delete_before_the_open
    with pytest.raises(FileNotFoundError):
        device.open(0)


def test_a_real_pin_covers_its_range_until_the_file_is_closed(tmp_path):
    disk, path = real_world().disk, tmp_path / "pack"
    path.write_bytes(bytes(100))
    with closing(disk.open_blocks(path)) as writer:
        with closing(disk.open(path)) as reader:
            reader.pin(10, 10)
            disk.open(path).close()
            assert [at for at in range(30) if writer.is_pinned(at, 2)] == list(range(9, 20))
        assert not writer.is_pinned(0, 100)


async def test_the_upkeep_starts_with_the_feature_and_leaves_an_idle_disk_alone(autojump_clock):
    device, features = Device(is_active=False), []
    assert device.accepts(*map(device.publish, range(40)))
    service = DiskService(device.writer, simulated_world(0))
    upkeep = PackUpkeep(device.index, device.writer, service, lambda: bool(features))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(upkeep.run)
        await trio.sleep(10)
        assert not device.payloads.list_packs()
        features.append("packs")
        for asks, entries in ([], 40), (map(delete, range(0, 40, 4)), 30), ([fragment(50)], 31):
            assert device.accepts(*asks)
            await trio.sleep(10)
            device.check_accounts(entries)
        device.operations.clear()
        await trio.sleep(200)
        assert not device.operations
        assert upkeep.status()["is_converted"]
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize("cause", ["failed write", "repeated fragment"])
async def test_garbage_that_no_deletion_caused_is_compacted(autojump_clock, cause):
    def fail_syncs(operation, path):
        if operation == "sync":
            raise DiskError(operation, path, "I/O error")

    device = Device()
    assert device.accepts(fragment(0))
    service = DiskService(device.writer, simulated_world(0))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(PackUpkeep(device.index, device.writer, service, lambda: True).run)
        await trio.sleep(10)
        if cause == "failed write":
            device.disk.before = fail_syncs
            assert not device.accepts(put(1))
            device.disk.before = lambda *_: None
        else:
            assert device.accepts(fragment(0))
        await trio.sleep(RETRY_S_MIN + 10)
        device.check_accounts(1)
        assert not device.writer.has_orphans
        nursery.cancel_scope.cancel()


async def test_failed_compaction_is_retried_soon_and_then_less_often(autojump_clock, monkeypatch):
    device, attempts_s, is_broken = Device(), [], True

    def step(level):
        attempts_s.append(trio.current_time())
        if is_broken:
            raise DiskError("write", Path("pack"), "I/O error")
        return False

    monkeypatch.setattr(device.writer.compaction, "step", step)
    service = DiskService(device.writer, simulated_world(0))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(PackUpkeep(device.index, device.writer, service, lambda: True).run)
        await trio.sleep(3 * RETRY_S_MAX + 10)
        assert [round(b - a) for a, b in pairwise(attempts_s)] == [2, 4, 8, 16, 32, 60, 60]
        is_broken = False
        await trio.sleep(RETRY_S_MAX)
        attempts_s, is_broken = [], True
        device.writer.queuings += 1
        await trio.sleep(2 * RETRY_S_MIN)
        assert len(attempts_s) == 2
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize(("free_ratio", "compacts"), [(0.3, False), (0.12, True)])
async def test_steady_deletions_do_not_let_garbage_make_a_disk_nearly_full(
    autojump_clock, monkeypatch, free_ratio, compacts
):
    device = Device()
    monkeypatch.setattr(MemoryDisk, "free_bytes", lambda disk, _: int(free_ratio * disk.size_bytes))
    assert device.accepts(*map(device.publish, range(40)))
    service = DiskService(device.writer, simulated_world(0))
    upkeep = PackUpkeep(device.index, device.writer, service, lambda: True)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(upkeep.run)
        for number in range(0, 40, 4):
            assert device.accepts(delete(number))
            await trio.sleep(1)
        assert bool(device.writer.compaction.moved_bytes) == compacts
        nursery.cancel_scope.cancel()
