"""Rollups: the aggregated measures of one period. Two rollups can be merged.

Each measure has a weight. A measure that a user posts weighs 1. Metered usage weighs its duration
in hours, so that its mean is the mean over time and its sum is in unit-hours, as it is billed. A
negative weight cancels an earlier measure. Variances are merged by the method of Chan, Golub and
LeVeque (1983), which stays accurate where a difference of large squares would not.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import reduce
from types import MappingProxyType


@dataclass(frozen=True, slots=True)
class Rollup:
    """The aggregate of the measures in a period.

    Attributes:
        points: the number of measures.
        weight: the sum of their weights.
        total: the sum of value times weight.
        spread: the weighted sum of the squared distances from the mean.
        low: the minimum.
        high: the maximum.
        first: the value of the earliest measure, which was taken at `first_ms`.
        last: the value of the latest measure, which was taken at `last_ms`.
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
        """The weighted mean, clamped to the range of the values in case of rounding errors."""
        return min(self.high, max(self.low, self.total / self.weight)) if self.weight else 0.0

    @property
    def deviation(self) -> float | None:
        """The standard deviation of a sample; None for a single measure."""
        if self.points < 2 or not self.weight:
            return None
        variance = self.spread / self.weight * self.points / (self.points - 1)
        return math.sqrt(max(0.0, variance))


def of_measure(at_ms: int, value: float, weight: float = 1.0) -> Rollup:
    """Return the rollup of one measure. A negative weight cancels an earlier measure."""
    points = 1 if weight > 0 else 0
    return Rollup(points, weight, value * weight, 0.0, value, value, at_ms, value, at_ms, value)


def of_samples(times_ms: Sequence[int], values: Sequence[float]) -> Rollup:
    """Return the rollup of measures of weight 1, sorted by time. Much faster than `join_all`."""
    count, total = len(values), math.fsum(values)
    low, high = min(values), max(values)
    spread = 0.0 if low == high else math.dist(values, [total / count] * count) ** 2
    first, last = (times_ms[0], values[0]), (times_ms[-1], values[-1])
    return Rollup(count, float(count), total, spread, low, high, *first, *last)


def join(left: Rollup, right: Rollup) -> Rollup:
    """Merge two rollups."""
    weight = left.weight + right.weight
    distance = left.mean - right.mean  # squared by multiplication, since ** raises on overflow
    between = distance * distance * left.weight * right.weight / weight if weight else 0.0
    first = min(left, right, key=lambda rollup: rollup.first_ms)
    last = max(right, left, key=lambda rollup: rollup.last_ms)
    return Rollup(
        points=left.points + right.points,
        weight=weight,
        total=left.total + right.total,
        spread=left.spread + right.spread + between,
        low=min(left.low, right.low),
        high=max(left.high, right.high),
        first_ms=first.first_ms,
        first=first.first,
        last_ms=last.last_ms,
        last=last.last,
    )


def join_all(rollups: Iterable[Rollup]) -> Rollup:
    """Merge one or more rollups."""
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
"""The aggregation methods by name. A method returns None where its value is undefined."""
