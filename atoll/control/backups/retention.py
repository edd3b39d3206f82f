"""Decides which copies are kept: many of the last hour, fewer of the last day, then one per day."""

from __future__ import annotations

from collections.abc import Iterable

HOUR_S, DAY_S = 3600, 86_400
_STEPS = ((HOUR_S, 1), (DAY_S, HOUR_S))
"""Pairs of an age limit and an interval: of copies up to that age, one per interval is kept."""


def superfluous(times_s: Iterable[int], now_s: int, days: int) -> set[int]:
    """Return which copies may be deleted; the newest is always kept.

    Args:
        times_s: when each copy was made.
        now_s: the time.
        days: copies older than this are deleted.
    """
    kept: dict[tuple[int, int], int] = {}
    oldest_first = sorted(times_s)
    for time_s in oldest_first:
        age_s = now_s - time_s
        if age_s <= days * DAY_S:
            step_s = next((step_s for age_s_max, step_s in _STEPS if age_s <= age_s_max), DAY_S)
            kept.setdefault((step_s, time_s // step_s), time_s)
    return set(oldest_first[:-1]) - set(kept.values())
