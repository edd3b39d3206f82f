"""The ledger: how many verified copies or fragments every partition of every ring has.

The ledger needs no writes of its own, apart from what `storage.device.ledger` describes: the sums
of ranges, which change in the same transactions as the entries; the dates of verification; and the
list of records that lack their payload. If all devices that hold a range report the same sums, each
of them has a copy, and no entry need be read. If they differ, the entries are counted one by one.

A device that does not answer counts as having no copies: what cannot be seen is not proven. It is
asked again first, because its answer may only have been late.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple, TypeVar

import trio

from storage.device.comparison import ranges_mask
from storage.device.ledger import RangeState, States
from storage.ledger.copy_count import (
    CopyCounts,
    RangeCounts,
    RingCounts,
    Shape,
    add_up,
    count_alike,
    count_marks,
)
from storage.ledger.entries import collections_of, fragments_of, marks_of
from storage.model.collections import Collections
from storage.model.sums import position_of, ring_key
from storage.placement.voters import OfRanges, Placement, RingSize, of_range
from storage.replica import reads
from storage.replica.interface import Replica, ReplicaFailedError

LOOK_AGAIN_S = 0.3
LOOKS_MAX = 4
"""How often to read a range that seems short. A write in progress causes a difference that is gone
on a later read."""
T = TypeVar("T")


class _Ring(NamedTuple):
    """A ring as the ledger sees it; `kind` is containers or accounts, or None for objects."""

    name: str
    key: bytes
    size: RingSize
    shapes: Sequence[Shape]
    voters: OfRanges
    kind: Collections | None


class _Look(NamedTuple):
    """The result for a range, with the states that its devices had reported then."""

    states: Mapping[int, RangeState]
    found: RangeCounts


_RangeKey = tuple[bytes, int, frozenset[int]]
_Doubts = dict[_RangeKey, Mapping[int, RangeState]]
_CountsByRange = dict[tuple[bytes, RingSize], dict[int, RangeCounts]]
"""The ranges of each ring when all devices last answered, within one read of the ledger."""


class Ledger:
    """Reads the reports of all devices, and counts copies.

    Args:
        placement: the rings.
        replicas: all devices, by number.
    """

    def __init__(self, placement: Placement, replicas: Mapping[int, Replica]) -> None:
        self._placement = placement
        self._replicas = replicas
        self._known: dict[tuple[int, bytes], States] = {}
        self._looks: dict[_RangeKey, _Look] = {}

    async def read(self, *, away: Collection[int] = ()) -> CopyCounts:
        """Return how many copies of everything exist now.

        On cancel: nothing has changed.

        Args:
            away: devices whose copies are not counted. If nothing is short or lost without a
                device, the device can be removed.
        """
        doubts: _Doubts = {}
        by_range: _CountsByRange = {}
        silent: set[int] = set()
        for look in range(LOOKS_MAX):
            if look:
                await trio.sleep(LOOK_AGAIN_S)
            before, doubts = doubts, {}
            counts = await self._look(frozenset(away), doubts, by_range)
            if doubts == before and counts.silent <= silent:
                break  # nothing seems short or silent, or it remains so
            silent = counts.silent
        return counts

    async def _look(
        self, away: frozenset[int], doubts: _Doubts, by_range: _CountsByRange
    ) -> CopyCounts:
        """Count everything once; add ranges that may be short only for a moment to `doubts`."""
        # The placement changes in place, so all of it is read before the first wait.
        counts, rings = CopyCounts(epoch=self._placement.epoch), list(self._rings())
        looks: dict[_RangeKey, _Look] = {}
        for ring in rings:
            silent: set[int] = set()
            states = await self._states(ring, silent)
            counts.silent |= silent
            total = RingCounts(ring.name, 1 << ring.size.power, ring.size.width)
            earlier = None if counts.silent else by_range.get((ring.key, ring.size))
            current: dict[int, RangeCounts] = {}
            for number in sorted({one for held in states.values() for one in held}):
                shape = of_range(ring.shapes, number)
                here = {device: held[number] for device, held in states.items() if number in held}
                key = (ring.key, number, away)
                found = add_up(here, shape, away)
                if found is None:
                    known = self._looks.get(key)
                    if known is None or known.states != here:
                        known = await self._look_closer(ring, number, here, away, counts.silent)
                    looks[key] = known
                    found = known.found
                if found.missing(shape):
                    # In a busy cluster, each look finds writes in progress in other ranges.
                    before = found if earlier is None else earlier.get(number, RangeCounts())
                    if before.missing(shape):
                        doubts[key] = here
                    else:
                        found = before
                current[number] = found
                partition = position_of(number, total.partitions)
                if found.copies is not None:
                    total.take(partition, found.missing(shape))
                    total.prove(partition, min(one.proven_s for one in here.values()))
                if ring.kind is None:
                    counts.distances.update(found.distances)
            counts.unreadable += _take_unreadable(total, ring.voters, silent)
            counts.rings.append(total)
            if not counts.silent:
                by_range[ring.key, ring.size] = current
        self._looks = looks
        return counts

    def _rings(self) -> Iterator[_Ring]:
        sizes = self._placement.sizes()
        for kind in Collections:
            shapes = _shapes(self._placement.copies_of_collections(kind))
            voters = self._placement.voters_of_collections(kind)
            yield _Ring(kind.table, kind.ring, sizes[kind.ring], shapes, voters, kind)
        for number in self._placement.policies:
            policy = self._placement.erasure(number)
            coded = (policy.data_count, policy.parity_count) if policy else (0, 0)
            shapes = _shapes(self._placement.copies_of_objects(number), *coded)
            key, voters = ring_key(number), self._placement.voters_of_objects(number)
            yield _Ring(f"objects-{number}", key, sizes[key], shapes, voters, None)

    async def _states(self, ring: _Ring, silent: set[int]) -> dict[int, dict[int, RangeState]]:
        """Return what each device reports about each range of a ring."""
        read = reads.SUBRANGE_STATES if ring.size.is_split else reads.RANGE_STATES

        async def ask(device: int, replica: Replica) -> dict[int, RangeState]:
            known = self._known.get((device, ring.key))
            reply = await replica.read(read, ring.key, b"" if known is None else known.digest)
            if known is None or reply.digest != known.digest:
                known = self._known[device, ring.key] = reply
            return {state.number: state for state in known.states}

        return await self._ask(self._replicas, ask, silent)

    async def _ask(
        self,
        devices: Iterable[int],
        ask: Callable[[int, Replica], Awaitable[T]],
        silent: set[int],
    ) -> dict[int, T]:
        """Ask several devices at the same time; return the answers of those that gave one."""
        answers: dict[int, T] = {}

        async def ask_one(device: int) -> None:
            replica = self._replicas.get(device)
            if replica is None:
                return  # it was removed in the meantime
            try:
                answers[device] = await ask(device, replica)
            except ReplicaFailedError:
                silent.add(device)

        async with trio.open_nursery() as nursery:
            for device in devices:
                nursery.start_soon(ask_one, device)
        return answers

    async def _look_closer(
        self,
        ring: _Ring,
        number: int,
        states: Mapping[int, RangeState],
        away: frozenset[int],
        silent: set[int],
    ) -> _Look:
        """Count a range entry by entry; a device that fails now counts as empty and silent."""
        failed: set[int] = set()
        if ring.kind is not None:
            kind, mask = ring.kind, ranges_mask(iter((number,)))
            entries = await self._ask(
                states, lambda _, one: collections_of(one, kind, mask), failed
            )
            found = count_alike(entries, away)
        else:
            policy = int.from_bytes(ring.key)
            marks = await self._ask(states, lambda _, one: marks_of(one, policy, number), failed)
            fragments = await self._ask(
                [device for device, state in states.items() if state.held],
                lambda _, one: fragments_of(one, policy, number),
                failed,
            )
            found = count_marks(marks, fragments, of_range(ring.shapes, number), away)
        silent |= failed
        if failed and found.copies is None:
            found.take(0, 0)  # it would otherwise look empty, and therefore healthy
        return _Look({} if failed else states, found)


def count_unreadable(counts: CopyCounts, placement: Placement) -> None:
    """Count the partitions whose devices are all silent as having no copy.

    No device reports their entries, so they would otherwise look empty, and therefore healthy.
    """
    if not counts.silent:
        return
    for ring, voters in zip(counts.rings, placement.voters_of_all(), strict=True):
        counts.unreadable += _take_unreadable(ring, voters, counts.silent)


def _take_unreadable(ring: RingCounts, voters: OfRanges, silent: set[int]) -> int:
    """Do `count_unreadable` for one ring, and return the number of such partitions."""
    if not silent:
        return 0
    count = 0
    for partition, devices in enumerate(voters[:: len(voters) // ring.partitions]):
        if devices and silent.issuperset(devices):
            ring.take(partition, ring.wanted)
            count += 1
    return count


def _shapes(copies: Sequence[int], data_count: int = 0, parity_count: int = 0) -> list[Shape]:
    """Return the shape of each range; ranges with equal shapes share one object, to save memory."""
    made = {count: Shape(count, data_count, parity_count) for count in set(copies)}
    return list(map(made.__getitem__, copies))
