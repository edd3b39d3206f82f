"""Reads a metric's time series: its stored rollups, plus usage that is not in the ledger yet."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import TypeAlias

from metering.errors import NotFoundError
from metering.measures.budget import Budget
from metering.measures.rollup import METHODS, Rollup, join, join_all
from metering.model import MetricRow, PolicyRow
from metering.service import policies, rollups
from metering.service.counters import TALLIES, pending
from metering.service.ledger import measures_of
from metering.service.transaction import Transaction, chunks, is_cloud_owned

Point: TypeAlias = tuple[int, float]
"""The start of a period in seconds since 1970, and its value."""
Rollups: TypeAlias = dict[int, Rollup]
"""Rollups by the start of their period, in seconds since 1970."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Period:
    """The time range and resolution of a query.

    Attributes:
        start_s: excludes periods that end before this time.
        stop_s: excludes periods that start at or after this time.
        granularity_s: None for every granularity of the archive policy.
        resample_s: merges the periods into longer ones of this length.
    """

    start_s: float | None = None
    stop_s: float | None = None
    granularity_s: float | None = None
    resample_s: int | None = None


def read(
    tx: Transaction, metric: MetricRow, method: str, period: Period, budget: Budget | None = None
) -> list[tuple[int, int, float]]:
    """Return a metric's measures as (timestamp, granularity, value), coarsest first.

    Raises:
        NotFoundError: the metric's archive policy lacks the method or the granularity.
        InvalidError: the budget is exceeded.
    """
    budget = budget or Budget()
    policy = policies.get(tx, metric["archive_policy_name"])
    check_method(metric, policy, method, period.granularity_s)
    points = []
    for length_s in sorted(policies.granularities(policy), reverse=True):
        if period.granularity_s in (None, length_s):
            series = read_rollups(tx, [metric], length_s, period, budget)[metric["id"]]
            if period.resample_s:
                series = resample(series, period.resample_s)
            granularity_s = period.resample_s or length_s
            points += [(at_s, granularity_s, value) for at_s, value in values(series, method)]
    return points


def read_rollups(
    tx: Transaction, metrics: Sequence[MetricRow], length_s: int, period: Period, budget: Budget
) -> dict[str, Rollups]:
    """Return the metrics' rollups of one granularity, by metric id."""
    ids = [metric["id"] for metric in metrics]
    stored = rollups.read(tx.connection, ids, length_s, period.start_s, period.stop_s, budget)
    by_metric = {metric_id: dict(series) for metric_id, series in stored.items()}
    metered = {metric["resource_id"] or "" for metric in metrics if is_cloud_owned(metric)}
    for chunk in chunks(sorted(metered)):
        measures = [
            measure
            for measure in measures_of(pending(tx, TALLIES.c.resource_id.in_(chunk)))
            if measure.metric_id in by_metric
        ]
        fresh = rollups.gather(measures, dict.fromkeys(by_metric, (length_s,)))
        for key, rollup in fresh.items():
            if _is_within(key.begin_s, length_s, period):
                series = by_metric[key.metric_id]
                old = series.get(key.begin_s)
                series[key.begin_s] = join(old, rollup) if old else rollup
    return {metric_id: dict(sorted(series.items())) for metric_id, series in by_metric.items()}


def resample(series: Mapping[int, Rollup], length_s: int) -> Rollups:
    """Merge the periods of a series into longer ones."""
    grouped: dict[int, list[Rollup]] = {}
    for at_s, rollup in series.items():
        grouped.setdefault(at_s // length_s * length_s, []).append(rollup)
    return {at_s: join_all(some) for at_s, some in grouped.items()}


def values(series: Mapping[int, Rollup], method: str) -> list[Point]:
    """Apply an aggregation method to a series, and skip undefined or infinite values."""
    points = ((at_s, METHODS[method](rollup)) for at_s, rollup in series.items())
    return [(at_s, value) for at_s, value in points if value is not None and math.isfinite(value)]


def check_method(
    metric: MetricRow, policy: PolicyRow, method: str, granularity_s: float | None
) -> None:
    """Raise `NotFoundError` unless a metric's archive policy has a method and a granularity."""
    if method not in policy["aggregation_methods"] or method not in METHODS:
        raise NotFoundError(f"Aggregation method '{method[:50]}' for metric", metric["id"])
    if granularity_s is not None and granularity_s not in policies.granularities(policy):
        kind = f"Aggregation method '{method}' at granularity '{granularity_s}' for metric"
        raise NotFoundError(kind, metric["id"])


def _is_within(at_s: int, length_s: int, period: Period) -> bool:
    is_late_enough = period.start_s is None or at_s > period.start_s - length_s
    return is_late_enough and (period.stop_s is None or at_s < period.stop_s)
