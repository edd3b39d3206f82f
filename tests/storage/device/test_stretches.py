"""What is copied as it is stored: the same in the end as if it had been written, or nothing."""

from __future__ import annotations

from collections.abc import Iterator

import msgpack
import pytest
from hypothesis import given, settings

import storage.object.stretch
from storage.container.stretch import RowStretch, read_row_stretch
from storage.device.comparison import range_digests
from storage.model.checksum import CHECKSUM_SIZE_BYTES
from storage.model.due import read_due
from storage.model.listing import Source
from storage.model.mutation import Promise, PutObject, PutRows, PutStretch, Status
from storage.model.object import Location, Where, digest_key, object_prefix
from storage.model.paging import count_ranges
from storage.model.row import scan_rows, scan_rows_back
from storage.model.sums import RANGES_SIZE_BYTES, ring_key
from storage.object.stretch import Agreed, Stretch, read_stretch
from tests.storage.storage_samples import ACCOUNT_HASH, CONTAINER_HASH, CONTAINER_ID, Samples, at
from tests.storage.writer.test_writer import HISTORY, Bench, play, records

ALL_RANGES = b"\xff" * RANGES_SIZE_BYTES
FAR = 1 << 40


def agreed(source: Bench) -> list[Agreed]:
    with source.index.snapshot() as snapshot:
        digests = range_digests(snapshot, ring_key(0), ALL_RANGES)
    return [Agreed(*one) for one in sorted(digests.items())]


def stretches(source: Bench, until: bytes = b"") -> Iterator[Stretch]:
    ranges, start = agreed(source), b""
    while True:
        with source.index.snapshot() as snapshot:
            stretch = read_stretch(snapshot, 0, ranges, until, start)
        yield stretch
        start = stretch.next
        if not start:
            return


def copy(source: Bench, target: Bench, *, is_decided: bool = True) -> int:
    """Copy all objects; return how many names came."""
    names = 0
    for stretch in stretches(source):
        assert target.apply(PutStretch(stretch.entries, is_decided)) == [Status.ACCEPTED]
        names += stretch.names
    return names


def row_stretch(source: Bench, start: bytes = b"", stop: bytes = b"") -> tuple[RowStretch, PutRows]:
    with source.index.snapshot() as snapshot:
        found = read_row_stretch(snapshot, CONTAINER_ID, start, stop)
        rows = Source(
            lambda name: scan_rows(snapshot, CONTAINER_ID, name),
            lambda name: scan_rows_back(snapshot, CONTAINER_ID, name),
        )
        ((_, counted),) = count_ranges(rows, start, [stop])
    digest = counted.digest.to_bytes(16)
    return found, PutRows(ACCOUNT_HASH, CONTAINER_HASH, CONTAINER_ID, digest, found.entries)


@settings(max_examples=60, deadline=None, derandomize=True)
@given(HISTORY)
def test_any_device_is_copied(history: list[tuple[str, int]]) -> None:
    source, target = Bench(), Bench()
    play(source, history, 4)
    copy(source, target)
    target.check()
    wanted, found = source.contents(), target.contents()
    with source.index.snapshot() as snapshot:
        damaged = {
            key[:18] for key, one in records(snapshot) if one.location.where == Where.DAMAGED
        }
    wanted["objects"] = [one for one in wanted["objects"] if one[0][:18] not in damaged]
    assert found["objects"] == wanted["objects"]
    found_rows, ask = row_stretch(source)
    if found_rows.rows:
        assert target.apply(ask) == [Status.ACCEPTED]
        target.check()
        assert target.contents()["rows"] == wanted["rows"]
        assert target.counters() == source.counters()


def test_what_is_due_comes_along() -> None:
    source, target = Bench(), Bench()
    put, row = source.samples.put("expires", b"x")
    assert isinstance(put, PutObject)
    put = put._replace(record=put.record._replace(system={"x-delete-at": "1750000000"}))
    source.accept([put, row], source.samples.put("gone", b"y"), source.samples.delete("gone"))
    assert copy(source, target) == 2
    assert target.apply(row_stretch(source)[1]) == [Status.ACCEPTED]
    with source.index.snapshot() as wanted, target.index.snapshot() as found:
        assert list(read_due(found, FAR, 10)) == list(read_due(wanted, FAR, 10))


def test_a_name_that_something_is_known_of_is_left_alone() -> None:
    source, target = Bench(), Bench()
    for number in range(40):
        source.accept(source.samples.put(f"o{number}", b"older"))
    target.samples._number = source.samples._number
    newer, deleted = target.samples.put("o7", b"newer"), target.samples.delete("o8")
    target.accept(newer, deleted)
    copy(source, target)
    target.check()
    assert isinstance(newer[0], PutObject)
    assert target.newest("o7") == newer[0].record
    held = target.newest("o8")
    assert held is not None
    assert not held.is_visible
    assert target.newest("o9") == source.newest("o9")
    before = target.contents()
    copy(source, target)
    assert target.contents() == before


def test_a_promise_keeps_out_what_no_majority_has() -> None:
    source, target = Bench(), Bench()
    source.accept(source.samples.put("a", b"x"), source.samples.put("b", b"x"))
    ballot = source.samples.now()
    target.accept([Promise(object_prefix(0, Samples.name_hash("a")), ballot, is_deletion=False)])
    copy(source, target, is_decided=False)
    assert target.newest("a") is None
    assert target.newest("b") == source.newest("b")
    copy(source, target)
    assert target.newest("a") == source.newest("a")


def test_payloads_in_files_and_what_is_young_are_left_out() -> None:
    source, target = Bench(), Bench()
    source.payloads.format()
    record = source.samples.record("file", b"", Where.FILE)
    source.payloads.create(record.write_id).publish({})
    record = record._replace(location=Location(Where.FILE, b"seal"))
    source.accept([PutObject(0, Samples.name_hash("file"), record)], source.samples.put("a", b"x"))
    until = source.samples.now()
    source.accept(source.samples.put("young", b"x"))
    assert sum(one.names for one in stretches(source, until)) == 1
    assert copy(source, target) == 2
    assert target.newest("file") is None


def test_a_range_that_changed_is_not_sent() -> None:
    source = Bench()
    source.accept(source.samples.put("a", b"x"), source.samples.put("b", b"x"))
    known = agreed(source)
    source.accept(source.samples.put("a", b"y"))
    with source.index.snapshot() as snapshot:
        stretch = read_stretch(snapshot, 0, known, b"", b"")
    assert stretch.names == 1
    ((key, _, _),) = msgpack.unpackb(stretch.entries[CHECKSUM_SIZE_BYTES:])
    assert digest_key(key) == digest_key(ring_key(0) + Samples.name_hash("b"))


def test_many_names_come_in_several_stretches(monkeypatch: pytest.MonkeyPatch) -> None:
    source, target = Bench(), Bench()
    for number in range(100):
        source.accept(source.samples.put(f"o{number}", bytes(number)))
    monkeypatch.setattr(storage.object.stretch, "ENTRIES_MAX", 7)
    assert len(list(stretches(source))) > 10
    assert copy(source, target) == 100
    monkeypatch.setattr(storage.object.stretch, "NAME_ENTRIES_MAX", 0)
    assert copy(source, Bench()) == 0


def test_a_flipped_bit_is_never_taken() -> None:
    source = Bench()
    source.accept(source.samples.put("a", b"payload"), source.samples.put("b", b"payload"))
    (stretch,) = stretches(source)
    _, rows = row_stretch(source)
    for ask in (PutStretch(stretch.entries, is_decided=True), rows):
        for place in range(0, len(ask.entries), 40):
            flipped = bytearray(ask.entries)
            flipped[place] ^= 4
            target = Bench()
            (status,) = target.refuse(ask._replace(entries=bytes(flipped)))
            assert status in (Status.DAMAGED, Status.CONFLICT)


def test_rows_that_are_not_those_of_others_are_refused() -> None:
    source, target = Bench(), Bench()
    for name in ("a", "b", "c"):
        source.accept(source.samples.put(name, b"x"))
    found, ask = row_stretch(source, b"b", b"c")
    assert found.rows == 1
    assert target.refuse(ask._replace(digest=bytes(16))) == [Status.CONFLICT]
    assert target.refuse(ask._replace(owner_id=at(9))) == [Status.GONE]
    assert target.apply(ask) == [Status.ACCEPTED]
    assert target.refuse(ask) == [Status.CONFLICT]
    assert target.refuse(row_stretch(source)[1]) == [Status.CONFLICT]
    target.check()


def test_rows_with_long_names_are_left_out() -> None:
    source = Bench()
    source.accept(source.samples.put("a", b"x"), source.samples.put("é" * 500, b"x"))
    assert row_stretch(source)[0] == RowStretch()
    assert row_stretch(source, b"", b"b")[0].rows == 1
