"""Decides whether a measurement keeps growing. No I/O."""

from collections.abc import Sequence
from itertools import combinations, pairwise
from typing import NamedTuple

WINDOWS = 5
SAMPLES_MIN = 4
FULL_SPAN_S = 1800
"""A shorter series must grow by more, in proportion: caches, logs and grace periods fill first."""


class Tolerance(NamedTuple):
    """Growth up to an amount, or up to a ratio of the earlier value, is harmless.

    Attributes:
        span_s_min: a shorter series is not judged, because it mostly shows the order of the events.
    """

    unit: str
    amount: float
    ratio: float
    span_s_min: float = 0


TOLERANCES = {
    "memory": Tolerance("MiB", 48, 0.2),
    "descriptors": Tolerance("open", 30, 0.2),
    "space": Tolerance("% full", 3, 0, FULL_SPAN_S),
}
LATENCY = Tolerance("ms at the initial CPU speed", 1, 1)


def level_of(values: Sequence[float]) -> float:
    """Return the 10th percentile, which ignores bursts and other load on the machine."""
    return sorted(values)[len(values) // 10]


def _levels_of(samples: Sequence[tuple[float, float]], tolerance: Tolerance) -> list[float]:
    """Return the levels of a series of times and values, or nothing if it is too short to judge.

    Each fifth has one level. The first fifth is the warm-up, and is left out.
    """
    size = len(samples) // WINDOWS
    if size < SAMPLES_MIN or samples[-1][0] - samples[0][0] < tolerance.span_s_min:
        return []
    values = [value for _, value in samples[-size * WINDOWS :]]
    return [level_of(values[n * size : (n + 1) * size]) for n in range(1, WINDOWS)]


def find_growth(samples: Sequence[tuple[float, float]], tolerance: Tolerance) -> list[float]:
    """Return the levels of a series if it keeps growing, or else nothing.

    Each level must contribute, so that a step, or a cache that fills up, is no growth.
    """
    if not (levels := _levels_of(samples, tolerance)):
        return []
    total, span_s = levels[-1] - levels[0], samples[-1][0] - samples[0][0]
    limit = max(tolerance.amount * max(1, FULL_SPAN_S / span_s), tolerance.ratio * levels[0])
    is_steady = all(later - earlier > total / 8 for earlier, later in pairwise(levels))
    return levels if total > limit and is_steady else []


def has_slowed(levels_ms: Sequence[float]) -> bool:
    """Compare each latency with all earlier ones, so that a slow first result hides nothing."""
    return any(
        later - earlier > max(LATENCY.amount, LATENCY.ratio * earlier)
        for earlier, later in combinations(levels_ms, 2)
    )
