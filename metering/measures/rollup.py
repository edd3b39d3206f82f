"""Measures of a period, summed up so that two sums can be joined, and one withdrawn from another.

A measure has a weight. Those that users post weigh 1. What is counted for a time weighs its hours:
then the mean is the mean over that time, and the sum is in units times hours, which is what is paid
for. The variance is joined by the method of Chan, Golub and LeVeque (1983), which stays exact where
a difference of large squares would not.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from functools import reduce
from types import MappingProxyType


@dataclass(frozen=True, slots=True)
class Rollup:
    """The sum of some measures.

    Attributes:
        points: how many were added.
        weight: of all of them.
        total: of value times weight.
        spread: sum of the squared distances from the mean, times weight.
        low: least value.
        high: greatest value.
        first_ms: time of the first measure.
        first: its value.
        last_ms: time of the last measure.
        last: its value.
    """

    points: int
    weight: float
    total: float
    spread: float
    low: float
    high: float
    first_ms: int
    first: float
    last_ms: int
    last: float

    @property
    def mean(self) -> float:
        """The mean value by weight, kept within the range of the values in spite of rounding."""
        return min(self.high, max(self.low, self.total / self.weight)) if self.weight else 0.0

    @property
    def deviation(self) -> float | None:
        """The standard deviation of a sample; None for a single measure."""
        if self.points < 2 or not self.weight:
            return None
        variance = self.spread / self.weight * self.points / (self.points - 1)
        return math.sqrt(max(0.0, variance))


def of_measure(at_ms: int, value: float, weight: float = 1.0) -> Rollup:
    """Return the rollup of one measure; one with a negative weight withdraws such a measure."""
    points = 1 if weight > 0 else 0
    return Rollup(points, weight, value * weight, 0.0, value, value, at_ms, value, at_ms, value)


def join(one: Rollup, other: Rollup) -> Rollup:
    """Return the rollup of the measures of two."""
    weight = one.weight + other.weight
    distance = one.mean - other.mean  # squared by multiplication, since ** raises on overflow
    between = distance * distance * one.weight * other.weight / weight if weight else 0.0
    first = min(one, other, key=lambda rollup: rollup.first_ms)
    last = max(other, one, key=lambda rollup: rollup.last_ms)
    return Rollup(
        points=one.points + other.points,
        weight=weight,
        total=one.total + other.total,
        spread=one.spread + other.spread + between,
        low=min(one.low, other.low),
        high=max(one.high, other.high),
        first_ms=first.first_ms,
        first=first.first,
        last_ms=last.last_ms,
        last=last.last,
    )


def join_all(rollups: Iterable[Rollup]) -> Rollup:
    """Return the rollup of the measures of at least one."""
    return reduce(join, rollups)


METHODS: Mapping[str, Callable[[Rollup], float | None]] = MappingProxyType(
    {
        "mean": lambda rollup: rollup.mean,
        "sum": lambda rollup: rollup.total,
        "min": lambda rollup: rollup.low,
        "max": lambda rollup: rollup.high,
        "count": lambda rollup: float(rollup.points),
        "std": lambda rollup: rollup.deviation,
        "first": lambda rollup: rollup.first,
        "last": lambda rollup: rollup.last,
    }
)
"""Aggregation method → its value; None where there is none."""
