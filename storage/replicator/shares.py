"""Computes which ranges of hashes a device shares with whom, and caches the answers.

The voters of a ring's ranges are the same Python object until the ring changes, so the cache can
look them up by identity. Comparing thousands of tuples in each pass would cost more than the rest
of a pass that finds nothing.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Set
from functools import wraps
from typing import TypeVar

from storage.device.comparison import ranges_mask
from storage.model.sums import range_numbers
from storage.placement.voters import OfRanges, of_range

SPAN_RANGES_MAX = 64
REMEMBERED_MAX = 256
"""How many answers of each kind are cached; there are a few per ring and device."""
T = TypeVar("T")
Derive = Callable[[int, OfRanges, OfRanges], T]


def group_by_voters(
    ranges: Iterable[int], voters: OfRanges
) -> Iterator[tuple[tuple[int, ...], list[int]]]:
    """Group ranges by their set of voters, so that they can share requests; keep their order."""
    alike: dict[tuple[int, ...], list[int]] = {}
    for number in ranges:
        alike.setdefault(tuple(sorted(of_range(voters, number))), []).append(number)
    for devices, numbers in alike.items():
        for at in range(0, len(numbers), SPAN_RANGES_MAX):
            yield devices, numbers[at : at + SPAN_RANGES_MAX]


def _remembered(derive: Derive[T]) -> Derive[T]:
    """Cache answers by the identity of the arguments."""
    known: dict[tuple[int, int, int], tuple[OfRanges, OfRanges, T]] = {}

    @wraps(derive)
    def find(own: int, voters: OfRanges, newcomers: OfRanges) -> T:
        key = own, id(voters), id(newcomers)
        entry = known.get(key)
        if entry is None:
            if len(known) >= REMEMBERED_MAX:
                known.clear()
            # The entry keeps both objects alive, so that no other objects can get their ids.
            entry = known[key] = voters, newcomers, derive(own, voters, newcomers)
        return entry[2]

    return find


def _ranges(
    voters: OfRanges, newcomers: OfRanges
) -> Iterator[tuple[int, tuple[int, ...], tuple[int, ...]]]:
    """Yield the number, the voters and the newcomers of each range."""
    return zip(range_numbers(len(voters)), voters, newcomers, strict=True)


@_remembered
def shared_ranges(own: int, voters: OfRanges, newcomers: OfRanges) -> Mapping[int, bytes]:
    """Return the ranges that a device shares, or will share, with each peer, as masks."""
    shared: dict[int, list[int]] = {}
    for number, devices, joining in _ranges(voters, newcomers):
        if own in devices or own in joining:
            for peer in devices:
                if peer != own:
                    shared.setdefault(peer, []).append(number)
    return {peer: ranges_mask(iter(numbers)) for peer, numbers in shared.items()}


@_remembered
def foreign_ranges(own: int, voters: OfRanges, newcomers: OfRanges) -> bytes:
    """Return the ranges that a device neither holds nor will hold, as a mask."""
    return ranges_mask(
        number
        for number, devices, joining in _ranges(voters, newcomers)
        if own not in devices and own not in joining
    )


@_remembered
def fellow_voters(own: int, voters: OfRanges, arrivals: OfRanges) -> Set[tuple[int, ...]]:
    """Return the sets of other voters, for all ranges that a device holds or will hold.

    Each set is also returned without its arrivals. Until they are proven, they may lack writes and
    bans from before they joined, so only a majority of the old voters can supply those.
    """
    found = set()
    for numbers, joining in set(zip(voters, arrivals, strict=True)):
        if own in numbers or own in joining:
            others = tuple(number for number in numbers if number != own)
            found |= {others, tuple(number for number in others if number not in joining)}
    return found - {()}


@_remembered
def voters_to_join(own: int, voters: OfRanges, arrivals: OfRanges) -> Set[tuple[int, ...]]:
    """Return the sets of other voters, for the ranges that a change adds a device to."""
    pairs = set(zip(voters, arrivals, strict=True))
    return {tuple(one for one in some if one != own) for some, new in pairs if own in new}


@_remembered
def awaited_ranges(own: int, voters: OfRanges, newcomers: OfRanges) -> bytes:
    """Return the ranges for which a device is being filled and has no vote yet, as a mask."""
    return ranges_mask(number for number, _, new in _ranges(voters, newcomers) if own in new)
