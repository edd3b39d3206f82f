"""Decides which shards to split or merge, and on which devices to put new ones. No I/O."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence

from storage.model.shards import Shard

TARGETS_MAX = 64
SOURCES_MAX = 16
CANDIDATES = 16
"""How many numbers are tried for a new shard; each hashes to other devices."""


def piece_rows(rows: int, rows_max: int) -> int:
    """Return the size of the pieces of a large shard: equal ones, of about half the limit."""
    pieces = min(max(2, 2 * rows // rows_max), TARGETS_MAX)
    return -(-rows // pieces)


def small_runs(sizes: Sequence[int], rows_max: int) -> Iterator[range]:
    """Yield runs of adjacent shards that together have at most a quarter of the limit.

    The gap between that and the size after a split keeps a shard from being split and merged in
    turn.
    """
    first = 0
    while first < len(sizes):
        stop, total = first, 0
        while stop < min(len(sizes), first + SOURCES_MAX) and total + sizes[stop] <= rows_max // 4:
            total += sizes[stop]
            stop += 1
        if stop - first > 1:
            yield range(first, stop)
        first = max(stop, first + 1)


def place_targets(
    starts: Sequence[bytes],
    rows_each: int,
    first_number: int,
    voters_of: Callable[[int], Sequence[int]],
    load: Mapping[int, int],
    shares: Mapping[int, int],
) -> list[Shard]:
    """Return new shards, numbered so that the ring puts them on the least loaded devices.

    Hashing alone would leave a few dozen shards unevenly spread.

    Args:
        starts: of their ranges.
        voters_of: returns the devices of the shard with a number.
        load: how many of the container's other rows each device holds.
        shares: how much of the ring each device has.
    """
    rows = Counter(load)

    def cost(number: int) -> float:
        return sum((rows[one] + rows_each / 2) / shares.get(one, 1) for one in voters_of(number))

    targets = []
    for start in starts:
        number = min(range(first_number, first_number + CANDIDATES), key=cost)
        rows.update(dict.fromkeys(voters_of(number), rows_each))
        targets.append(Shard(start, number))
        first_number = number + 1
    return targets
