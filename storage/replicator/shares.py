"""Computes which ranges of hashes a device shares with whom, and caches the answers.

The voters of a ring's ranges are the same Python object until the ring changes, so the cache can
look them up by identity. Comparing thousands of tuples in each pass would cost more than the rest
of a pass that finds nothing.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Set
from functools import wraps
from itertools import groupby
from typing import TypeVar

from storage.model.sums import RANGES, RANGES_SIZE_BYTES
from storage.placement.voters import OfRanges

REMEMBERED_MAX = 256
"""How many answers of each kind are cached; there are a few per ring and device."""
T = TypeVar("T")
Derive = Callable[[int, OfRanges, OfRanges], T]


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


def _runs(
    voters: OfRanges, newcomers: OfRanges
) -> Iterator[tuple[int, tuple[int, ...], tuple[int, ...]]]:
    """Yield each run of ranges with the same devices: its mask as an integer, voters, newcomers."""
    left = RANGES
    for devices, run in groupby(zip(voters, newcomers, strict=True)):
        count = len(list(run))
        left -= count
        yield ((1 << count) - 1) << left, *devices


@_remembered
def shared_ranges(own: int, voters: OfRanges, newcomers: OfRanges) -> Mapping[int, bytes]:
    """Return the ranges that a device shares, or will share, with each peer, as masks."""
    shared: dict[int, int] = {}
    for mask, numbers, joining in _runs(voters, newcomers):
        if own in numbers or own in joining:
            for peer in numbers:
                if peer != own:
                    shared[peer] = shared.get(peer, 0) | mask
    return {peer: mask.to_bytes(RANGES_SIZE_BYTES) for peer, mask in shared.items()}


@_remembered
def foreign_ranges(own: int, voters: OfRanges, newcomers: OfRanges) -> bytes:
    """Return the ranges that a device neither holds nor will hold, as a mask."""
    return sum(
        mask
        for mask, numbers, joining in _runs(voters, newcomers)
        if own not in numbers and own not in joining
    ).to_bytes(RANGES_SIZE_BYTES)


@_remembered
def fellow_voters(own: int, voters: OfRanges, newcomers: OfRanges) -> Set[tuple[int, ...]]:
    """Return the sets of other voters, for all ranges that a device holds or will hold."""
    found = set()
    for numbers, joining in set(zip(voters, newcomers, strict=True)):
        if own in numbers or own in joining:
            found.add(tuple(number for number in numbers if number != own))
    return found - {()}


@_remembered
def voters_to_join(own: int, voters: OfRanges, arrivals: OfRanges) -> Set[tuple[int, ...]]:
    """Return the sets of other voters, for the ranges that a change adds a device to."""
    pairs = set(zip(voters, arrivals, strict=True))
    return {tuple(one for one in some if one != own) for some, new in pairs if own in new}


@_remembered
def awaited_ranges(own: int, voters: OfRanges, newcomers: OfRanges) -> bytes:
    """Return the ranges for which a device is being filled and has no vote yet, as a mask."""
    masks = (mask for mask, _, joining in _runs(voters, newcomers) if own in joining)
    return sum(masks).to_bytes(RANGES_SIZE_BYTES)
