"""A device keeps what was deleted by inference, until it expires or the space is needed."""

from contextlib import suppress
from itertools import count

import pytest
import trio

from atoll.world.simulated import simulated_world
from storage.device.pack_appender import PackAppender
from storage.device.packed_snapshot import PackedSnapshot, read_inline
from storage.device.references import all_references
from storage.model.mutation import (
    Authority,
    DiscardPayload,
    DropFragments,
    PutFragment,
    PutObject,
    RestoreFragment,
    RestoreObject,
)
from storage.model.object import Location, Where, object_prefix, tombstone
from storage.model.trash import (
    TABLE,
    TOTALS,
    TrashEntry,
    inferred,
    read_totals,
    stored_pairs,
    to_trash,
    walk_trash,
)
from storage.writer.compaction import URGENT_LEVEL
from storage.writer.conversion import convert_some
from storage.writer.leftovers import Leftovers
from storage.writer.service import DiskService
from storage.writer.trash_upkeep import TrashUpkeep
from storage.writer.writer import Writer
from tests.storage.device.test_packs import (
    SIZE,
    CrashError,
    Device,
    body,
    delete,
    fragment,
    put,
    stamp,
)
from tests.storage.stored_payloads import images

AGE_S = 2400
KINDS = ("inline", "packed inline", "packed", "file", "packed fragment", "fragment")
each_kind = pytest.mark.parametrize("kind", KINDS)


class TrashDevice(Device):
    def __init__(self, kind="packed", size_bytes=1 << 30):
        self.kind, self.world = kind, simulated_world(0)
        super().__init__(size_bytes)

    def start(self, *, is_active=True):
        self.disk.before = lambda *_: None
        appender = PackAppender(self.payloads, b"salt", 4 * SIZE, 100)
        appender.is_active = self.kind != "inline"
        limits = {"reclaim_age_s": 60, "reserve_bytes": 32768, "floor_bytes": 65536}
        self.writer = Writer(
            self.index, self.payloads, appender=appender, clock=self.world.clock, **limits
        )
        self.writer.trash.is_enabled, self.writer.expiry.age_s = True, AGE_S
        self.writer.flush()

    def store(self, n):
        ask = put(n, Where.INLINE if "inline" in self.kind else Where.FILE)
        if self.kind == "file":
            self.publish(n)
            ask = ask._replace(payload=b"")
        elif self.kind == "fragment":
            self.publish(n, b"\0")
            ask = PutFragment(fragment(n).fragment)
        elif self.kind == "packed fragment":
            ask = fragment(n)._replace(may_defer=False)
        assert self.accepts(ask)

    def deletion(self, n):
        return (
            DropFragments(0, n.to_bytes(16), stamp(n), 0) if "fragment" in self.kind else delete(n)
        )

    def store_and_trash(self, n):
        self.store(n)
        assert self.accepts(to_trash(self.deletion(n)))

    def restore(self, n):
        if "fragment" in self.kind:
            return self.accepts(RestoreFragment(stamp(n) + b"\0"))
        return self.accepts(RestoreObject(0, n.to_bytes(16), put(n).record))

    def tidy(self):
        for _ in range(6):
            self.writer.expiry.step()
            self.writer.transact(convert_some)
            self.writer.compaction.step(URGENT_LEVEL)

    def served(self):
        """Return the bytes of all that records and fragments refer to."""
        with self.index.snapshot() as view:
            return [
                images(self.payloads)[name][:SIZE]
                if checksum
                else read_inline(PackedSnapshot(view, self.payloads), name)
                for name, _, checksum, _ in all_references(view)
            ]

    def stored(self):
        with self.index.snapshot() as view:
            return len(images(self.payloads)) + len(list(view.scan("inline", b"")))

    def totals(self):
        with self.index.snapshot() as view:
            totals = read_totals(view)
            assert totals.size_bytes == sum(entry.size_bytes for entry in walk_trash(view))
            return totals


@each_kind
async def test_a_payload_survives_compaction_conversion_and_repeated_deletions(kind):
    device = TrashDevice(kind)
    for n in range(6):
        device.store(n)
    assert device.accepts(to_trash(device.deletion(2)))
    assert device.accepts(*map(device.deletion, range(6)))
    assert device.accepts(DiscardPayload(0, (2).to_bytes(16), stamp(2)))
    device.tidy()
    assert (device.served(), device.stored(), device.totals().size_bytes) == ([], 1, SIZE)
    assert [device.restore(n) for n in (1, 2, 2)] == [False, True, False]
    assert device.served() == [body(2)]
    assert (device.totals().restored, device.totals().size_bytes) == (1, 0)


@each_kind
async def test_a_power_cut_at_any_step_leaves_the_payload_in_use_or_in_the_trash(kind):
    for step in count():
        device, is_done = TrashDevice(kind), False
        device.store(1)
        device.store(2)
        device.fail_at(step, CrashError())
        with suppress(CrashError):
            device.accepts(to_trash(device.deletion(1)), device.deletion(2))
            device.tidy()
            is_done = device.restore(1)
            assert is_done
        device.cut_power(step)
        device.restore(1)
        assert device.served()[0] == body(1)
        assert device.totals().size_bytes == 0
        if is_done:
            break


@each_kind
async def test_entries_expire_by_running_time_across_restarts(autojump_clock, kind):
    device = TrashDevice(kind)
    device.store_and_trash(1)
    device.world.clock.offset_ns = 10**16
    await trio.sleep(0.6 * AGE_S)
    device.store_and_trash(2)
    device.tidy()
    await trio.sleep(10 * AGE_S)  # it is switched off
    device.cut_power()
    device.tidy()
    assert device.stored() == 2
    await trio.sleep(0.5 * AGE_S)
    device.tidy()
    assert (device.stored(), device.restore(1), device.restore(2)) == (1, False, True)


@each_kind
async def test_expiry_spares_a_payload_that_was_stored_again(autojump_clock, kind):
    device = TrashDevice(kind)
    device.store_and_trash(1)
    device.store(1)
    await trio.sleep(AGE_S)
    device.tidy()
    assert device.served() == [body(1)]
    assert (device.totals().size_bytes, device.totals().restored) == (0, 0)


async def test_a_full_trash_refuses_no_write():
    def fill(device):
        return next(n for n in count() if not device.accepts(put(1000 + n)))

    device = TrashDevice(size_bytes=300_000)
    for n in range(35):
        device.store_and_trash(n)
    assert device.stored() == 35
    assert fill(device) == fill(TrashDevice(size_bytes=300_000))


@pytest.mark.parametrize(
    ("system", "is_enabled", "is_kept"),
    [
        (inferred(stamp(1)), True, True),
        (inferred(None), True, True),
        (inferred(None), False, False),
        (inferred(stamp(2)), True, False),
        ({}, True, False),
    ],
)
async def test_a_tombstone_trashes_only_the_write_that_it_names(system, is_enabled, is_kept):
    device = TrashDevice()
    device.writer.trash.is_enabled = is_enabled
    device.store(1)
    deleted = tombstone("a", "c", "1", b"id", stamp(5))._replace(system=system)
    assert device.accepts(PutObject(0, (1).to_bytes(16), deleted, authority=Authority.PEER))
    assert device.stored() == is_kept
    assert not device.restore(1), "the tombstone is newer"


async def test_leftover_files_wait_for_the_feature_and_give_way(autojump_clock, nursery):
    device, features = TrashDevice("inline"), []
    writer, payloads = device.writer, device.payloads
    writer.trash.is_enabled = False
    upkeep = TrashUpkeep(
        payloads, writer, DiskService(writer, device.world), lambda: bool(features)
    )
    nursery.start_soon(upkeep.run)

    async def leave(n):
        description = {"place": object_prefix(0, n.to_bytes(16)).hex()}
        checksum, _ = payloads.create(stamp(n)).publish(description, body(n))
        await trio.sleep(5)
        assert (
            Leftovers(device.index, payloads, device.world, 0, upkeep.discard_file).run_once() == 1
        )
        await trio.sleep(5)
        return put(n).record._replace(location=Location(Where.FILE, checksum))

    await leave(1)
    assert device.stored() == 0
    features.append("trash")
    late = await leave(2)
    await leave(3)
    assert device.accepts(PutObject(0, (2).to_bytes(16), late))
    assert device.stored() == 2
    device.disk.size_bytes = 1 << 20
    await trio.sleep(1)
    assert (device.stored(), device.served()) == (1, [body(2)])


def test_golden_entry():
    record = tombstone("a", "c", "o", b"id", b"t")
    entry = TrashEntry(b"n", b"\0\1h", b"w", 5, record, None, True, 7, 9)
    assert {key: value.hex() for key, value in stored_pairs(entry)} == {
        b"ten": "23313e4852d9b9ff9a01c4016ec403000168c4017705dc001202a161a163a16fc4026964c401"
        "74c40174c401740200a0a08080c400c3009200c400c0c30709",
        b"to\x00\x00\x00\x00\x00\x00\x00\x07": "1043ea9d81ea6b90c4016e",
        b"tnhrn": "ed2a970ffcb36c4cc0",
    }


async def test_a_damaged_record_does_not_keep_other_entries_from_expiring(autojump_clock):
    device = TrashDevice()
    device.store_and_trash(1)
    for n in (1, 2):
        device.store(n)
    device.store_and_trash(3)
    with device.index.batch() as batch:
        batch.put("objects", batch.seek("objects", b"")[0], b"rot" * 9)
    await trio.sleep(AGE_S)
    device.tidy()
    assert (set(images(device.payloads)), device.totals().size_bytes) == ({stamp(1), stamp(2)}, 0)


async def test_all_entries_expire_although_the_totals_were_damaged(autojump_clock):
    device = TrashDevice()
    device.store_and_trash(1)
    with device.index.batch() as batch:
        batch.put(TABLE, TOTALS, b"rot" * 9)
    device.store_and_trash(2)
    await trio.sleep(AGE_S)
    device.tidy()
    assert device.stored() == 0


async def test_a_restore_of_a_record_that_is_in_use_changes_nothing():
    device = TrashDevice("inline")
    device.store_and_trash(1)
    device.store(1)
    assert device.restore(1)
    assert (device.served(), device.totals().restored) == ([body(1)], 0)


async def test_a_leftover_does_not_replace_the_entry_of_its_late_record(autojump_clock, nursery):
    device = TrashDevice("inline")
    writer, payloads = device.writer, device.payloads
    upkeep = TrashUpkeep(payloads, writer, DiskService(writer, device.world), lambda: True)
    description = {"place": object_prefix(0, (1).to_bytes(16)).hex()}
    checksum, _ = payloads.create(stamp(1)).publish(description, body(1))
    upkeep.discard_file(stamp(1))
    late = put(1).record._replace(location=Location(Where.FILE, checksum))
    assert device.accepts(PutObject(0, (1).to_bytes(16), late))
    assert device.accepts(to_trash(delete(1)))
    nursery.start_soon(upkeep.run)
    await trio.sleep(5)
    assert (device.restore(1), device.served()) == (True, [body(1)])
