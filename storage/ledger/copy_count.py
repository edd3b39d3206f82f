"""Counts copies from what devices report about a range. Pure.

An object with n copies is n failures away from loss; with none it is lost. An erasure coded object
is lost when fewer than k fragments are left, or no record that refers to them.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Hashable, Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from typing import NamedTuple

from storage.device.ledger import Mark, RangeState
from storage.model.fragments import Fragment
from storage.model.object import NULL_VERSION, State, Where, fragment_digest
from storage.model.sums import DIGEST_SIZE_BYTES, entries_of


class Shape(NamedTuple):
    """The copies and fragments that a range should have.

    Attributes:
        copies: the number of copies of records, and of payloads that are not erasure coded.
        data_count: k if payloads may be erasure coded, else 0.
        parity_count: m.
    """

    copies: int
    data_count: int = 0
    parity_count: int = 0

    @property
    def fragments(self) -> int:
        """How many fragments a payload should have."""
        return self.data_count + self.parity_count


@dataclass(slots=True)
class RangeCounts:
    """The copies and fragments that a range has.

    Attributes:
        copies: the number of copies of the entry that has the fewest, tombstones included; None if
            there are no entries.
        fragments: the number of fragments of the erasure coded payload that has the fewest; None if
            there is none.
        distances: how many objects there are for each number of failures from loss.
    """

    copies: int | None = None
    fragments: int | None = None
    distances: Counter[int] = field(default_factory=Counter)

    def take(self, copies: int, objects: int) -> None:
        """Add entries that have this many copies; `objects` of them are objects."""
        self.copies = copies if self.copies is None else min(copies, self.copies)
        if objects:
            self.distances[copies] += objects

    def take_coded(self, copies: int, fragments: int, objects: int, shape: Shape) -> None:
        """Add objects whose payload is erasure coded."""
        self.take(copies, 0)
        self.fragments = fragments if self.fragments is None else min(fragments, self.fragments)
        self.distances[max(0, min(copies, fragments - shape.data_count + 1))] += objects

    def missing(self, shape: Shape) -> int:
        """Return how many copies or fragments the worst entry lacks."""
        copies = shape.copies if self.copies is None else self.copies
        fragments = shape.fragments if self.fragments is None else self.fragments
        return max(0, shape.copies - copies, shape.fragments - fragments)


def add_up(
    states: Mapping[int, RangeState], shape: Shape, away: Collection[int] = ()
) -> RangeCounts | None:
    """Count the copies of a range without reading any of its entries.

    Args:
        states: the reports of all devices that answer.
        shape: the copies and fragments that the range should have.
        away: devices whose copies are not counted.

    Returns:
        The counted copies; None if devices differ, so that the entries must be read.
    """
    counts = RangeCounts()
    holders = {number: state for number, state in states.items() if state.records}
    if any(state.damaged for state in states.values()):
        return None
    if len({(state.records, state.coded) for state in holders.values()}) > 1:
        return None
    copies = len(holders.keys() - set(away))
    for state in list(holders.values())[:1]:
        coded = entries_of(state.coded)
        counts.take(copies, entries_of(state.records) - coded)
        if coded:
            fragments = _fragments_of_all(state.coded, states, shape, away)
            if fragments is None:
                return None
            counts.take_coded(copies, fragments, coded, shape)
    return counts


def _fragments_of_all(
    coded: bytes, states: Mapping[int, RangeState], shape: Shape, away: Collection[int]
) -> int | None:
    """Return the number of fragments if it is the same for all payloads, else None."""
    digest, entries = int.from_bytes(coded[:DIGEST_SIZE_BYTES]), coded[DIGEST_SIZE_BYTES:]
    wanted = {
        fragment_digest(digest, number).to_bytes(DIGEST_SIZE_BYTES) + entries: number
        for number in range(shape.fragments)
    }
    found: set[int] = set()
    for device, state in states.items():
        if state.held:
            number = wanted.get(state.held)
            if number is None:
                return None  # it lacks some, or has others as well
            if device not in away:
                found.add(number)
    return len(found)


def count_marks(
    marks: Mapping[int, Iterable[Mark]],
    fragments: Mapping[int, Iterable[Fragment]],
    shape: Shape,
    away: Collection[int] = (),
) -> RangeCounts:
    """Count the copies of a range entry by entry.

    Args:
        marks: what each device that answers has of each version.
        fragments: the fragments of each device.
        shape: the copies and fragments that the range should have.
        away: devices whose copies are not counted.
    """
    versions: dict[tuple[bytes, bytes], dict[int, Mark]] = {}
    for device, held in marks.items():
        for mark in held:
            versions.setdefault((mark.name_hash, mark.version_id), {})[device] = mark
    numbers: dict[tuple[bytes, bytes], set[int]] = {}
    for device, some in fragments.items():
        for one in some:
            if device not in away and not one.is_damaged:
                numbers.setdefault((one.name_hash, one.write_id), set()).add(one.number)
    counts = RangeCounts()
    for by_device in versions.values():
        newest = _newest(list(by_device.values()))
        copies = sum(
            _is_copy(mark, newest) for device, mark in by_device.items() if device not in away
        )
        if newest.state == State.DATA and newest.where == Where.FRAGMENTS:
            found = len(numbers.get((newest.name_hash, newest.payload_id), ()))
            counts.take_coded(copies, found, 1, shape)
        else:
            counts.take(copies, int(newest.state == State.DATA))
    return counts


def _newest(marks: Sequence[Mark]) -> Mark:
    """Return the version's record that all replicas should have; see `outranks` for records."""
    graves = [mark for mark in marks if mark.state == State.TOMBSTONE]
    is_null = marks[0].version_id == NULL_VERSION
    return max(marks if is_null or not graves else graves, key=lambda mark: mark.changed)


def _is_copy(mark: Mark, newest: Mark) -> bool:
    is_same = (mark.payload_id, mark.changed) == (newest.payload_id, newest.changed)
    return is_same and mark.where != Where.DAMAGED


def count_alike(
    entries: Mapping[int, Mapping[bytes, Hashable]], away: Collection[int] = ()
) -> RangeCounts:
    """Count the copies of containers or accounts: the size of the largest group that agrees.

    Args:
        entries: what each device that answers reports about each of them.
        away: devices whose copies are not counted.
    """
    counts = RangeCounts()
    for key in {key for held in entries.values() for key in held}:
        groups: dict[Hashable, set[int]] = {}
        for device, held in entries.items():
            if key in held:
                groups.setdefault(held[key], set()).add(device)
        largest = max(map(len, groups.values()))
        counted = [len(group - set(away)) for group in groups.values() if len(group) == largest]
        counts.take(max(counted), 0)
    return counts


@dataclass(slots=True)
class RingCounts:
    """The copies and fragments that a ring has.

    Attributes:
        partitions: how many partitions the ring has.
        wanted: how many copies or fragments each partition should have.
        copies: for each partition, how many of the wanted ones the worst entry has. Partitions
            without entries are missing here.
        proven_s: for each partition, when all of its copies had last been verified; 0 for never.
    """

    name: str
    partitions: int
    wanted: int
    copies: dict[int, int] = field(default_factory=dict)
    proven_s: dict[int, int] = field(default_factory=dict)

    @property
    def short(self) -> list[int]:
        """The partitions that lack a copy or fragment."""
        return sorted(one for one, copies in self.copies.items() if copies < self.wanted)

    def take(self, partition: int, missing: int) -> None:
        """Add entries of a partition; the worst of them lacks `missing` copies or fragments."""
        copies = max(0, self.wanted - missing)
        self.copies[partition] = min(copies, self.copies.get(partition, copies))

    def prove(self, partition: int, at_s: int) -> None:
        """Add the time at which a part of a partition was verified."""
        self.proven_s[partition] = min(at_s, self.proven_s.get(partition, at_s))

    def facts(self) -> dict[str, object]:
        """Return the data for JSON output."""
        counts = Counter(self.copies.values())
        return {
            "ring": self.name,
            "wanted": self.wanted,
            "partitions": self.partitions,
            "used": len(self.copies),
            "copies": {str(one): count for one, count in sorted(counts.items())},
            "short": self.short,
            "unproven": sum(not at_s for at_s in self.proven_s.values()),
            "proven_s": min(filter(None, self.proven_s.values()), default=0),
        }


@dataclass(slots=True)
class OpenSegmentCounts:
    """The open segments of volumes: their newest writes, which are no objects yet.

    Attributes:
        count: how many there are.
        short: volume → the copies of its worst segment, if that lacks any.
        unknown: why some could not be counted.
    """

    count: int = 0
    short: dict[str, int] = field(default_factory=dict)
    unknown: str = ""

    def take(self, volume: str, copies: int, wanted: int) -> None:
        """Add a segment."""
        self.count += 1
        if copies < self.short.get(volume, wanted):
            self.short[volume] = copies


@dataclass(slots=True)
class CopyCounts:
    """The copies and fragments of everything.

    Attributes:
        rings: each one.
        distances: how many objects there are for each number of failures from loss.
        silent: devices that did not answer; what they may hold is not counted.
        unreadable: how many partitions lie on silent devices only; they also count as short.
        open: the open segments of volumes; only commands count these.
        epoch: the epoch of the rings by which the ledger has counted.
    """

    rings: list[RingCounts] = field(default_factory=list)
    distances: Counter[int] = field(default_factory=Counter)
    silent: set[int] = field(default_factory=set)
    unreadable: int = 0
    open: OpenSegmentCounts = field(default_factory=OpenSegmentCounts)
    epoch: int = 0

    @property
    def short(self) -> int:
        """How many partitions, over all rings, lack a copy or fragment."""
        return sum(len(ring.short) for ring in self.rings)

    @property
    def lost(self) -> int:
        """How many objects have no copy, or too few fragments."""
        return self.distances[0]

    def summary(self) -> dict[str, object]:
        """Return the short form for `atoll status`."""
        return {
            "short": self.short,
            "lost": self.lost,
            "unreadable": self.unreadable,
            "objects": self.distances.total(),
            "failures_from_loss": {
                str(distance): count for distance, count in sorted(self.distances.items())
            },
            "silent": sorted(self.silent),
            "epoch": self.epoch,
        }

    def facts(self) -> dict[str, object]:
        """Return all data for JSON output."""
        rings = [ring.facts() for ring in self.rings]
        return {**self.summary(), "rings": rings, "open_segments": asdict(self.open)}
