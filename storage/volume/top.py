"""The rates that `atoll volume top` computes from two samples of a node's counters."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Mapping, Sequence
from itertools import accumulate
from operator import sub
from typing import Any, Final, NamedTuple

from native.volume_counters import LATENCY_BOUNDS_S, Totals
from storage.volume.model import DEFAULT_POOL
from storage.volume.printing import size_text

HEADER: Final = (
    *("VOLUME", "READS/S", "WRITES/S", "FLUSHES/S", "READ-B/S", "WRITE-B/S"),
    *("READ-MS", "WRITE-MS", "FLUSH-MS", "P99-MS", "DEBT"),
)
_SHOWN: Final = ("read", "write", "flush")

Json = dict[str, Any]


class Activity(NamedTuple):
    """A volume's totals by operation since its clients connected, and its cleaning debt."""

    pool: str
    name: str
    totals: Mapping[str, Totals]
    debt_bytes: int


def rates(before: Sequence[Activity], after: Sequence[Activity], elapsed_s: float) -> list[Json]:
    """Return what each volume did between two samples, the one with the most requests first."""
    earlier = {(activity.pool, activity.name): activity.totals for activity in before}
    views: list[Json] = []
    for pool, name, totals, debt_bytes in after:
        old = earlier.get((pool, name), {})
        operations = {op: _rate(_since(old.get(op), new), elapsed_s) for op, new in totals.items()}
        views.append({"pool": pool, "name": name, **operations, "cleaning_debt_bytes": debt_bytes})
    return sorted(views, key=lambda view: -sum(view[op]["requests_per_s"] for op in _SHOWN))


def _since(old: Totals | None, new: Totals) -> Totals:
    if old is None:
        return new
    sums, histogram = [*map(sub, new[:3], old[:3])], tuple(map(sub, new.histogram, old.histogram))
    was_reset = min(*sums, *histogram) < 0  # all clients have reconnected
    return new if was_reset else Totals._make([*sums, histogram])


def _rate(totals: Totals, elapsed_s: float) -> Json:
    bucket = bisect_left(list(accumulate(totals.histogram)), 0.99 * totals.requests)
    p99_s = LATENCY_BOUNDS_S[min(bucket, len(LATENCY_BOUNDS_S) - 1)]
    return {
        "requests_per_s": totals.requests / elapsed_s,
        "bytes_per_s": totals.size_bytes / elapsed_s,
        "latency_mean_s": totals.latency_s / totals.requests if totals.requests else None,
        "latency_p99_s": p99_s if totals.requests else None,
    }


def table_row(view: Json) -> list[str]:
    """Return the cells under `HEADER`."""
    p99_s = max(filter(None, (view[op]["latency_p99_s"] for op in _SHOWN)), default=None)
    latencies_s = [*(view[op]["latency_mean_s"] for op in _SHOWN), p99_s]
    return [
        f"{view['pool']}/{view['name']}".removeprefix(f"{DEFAULT_POOL}/"),
        *(f"{view[op]['requests_per_s']:.0f}" for op in _SHOWN),
        *(size_text(round(view[op]["bytes_per_s"])) for op in ("read", "write")),
        *("-" if latency_s is None else f"{latency_s * 1000:.3f}" for latency_s in latencies_s),
        size_text(view["cleaning_debt_bytes"]),
    ]
