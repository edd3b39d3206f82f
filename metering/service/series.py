"""Series of measures as they are read: what the tables keep, and what was not counted yet."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import TypeAlias

from atoll.json_types import Json
from metering.errors import MissingError
from metering.measures.budget import Budget
from metering.measures.rollup import METHODS, Rollup, join, join_all
from metering.service import policies, rollups
from metering.service.counters import TALLIES, pending
from metering.service.ledger import measures_of
from metering.service.transaction import Transaction, chunks, is_counted

Point: TypeAlias = tuple[int, float]
"""When a period begins, in seconds since 1970, and its value."""
Rollups: TypeAlias = dict[int, Rollup]
"""Second at which a period begins → its rollup."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Period:
    """What of a series is asked for.

    Attributes:
        start_s: leaves out what ended before.
        stop_s: leaves out what begins then or later.
        granularity_s: length of the periods; None for all that are kept.
        resample_s: joins periods to longer ones.
    """

    start_s: float | None = None
    stop_s: float | None = None
    granularity_s: float | None = None
    resample_s: int | None = None


def read(
    tx: Transaction, metric: Json, method: str, period: Period, budget: Budget | None = None
) -> list[tuple[int, int, float]]:
    """Return a metric's values: when a period begins, its length, and the value.

    Raises:
        MissingError: the policy of the metric does not keep that.
        InvalidError: they exceed the budget.
    """
    budget = budget or Budget()
    policy = policies.get(tx, metric["archive_policy_name"])
    check_method(metric, policy, method, period.granularity_s)
    found = []
    for length_s in sorted(policies.granularities(policy), reverse=True):
        if period.granularity_s in (None, length_s):
            series = read_rollups(tx, [metric], length_s, period, budget)[metric["id"]]
            if period.resample_s:
                series = resample(series, period.resample_s)
            shown_s = period.resample_s or length_s
            found += [(at_s, shown_s, value) for at_s, value in values(series, method)]
    return found


def read_rollups(
    tx: Transaction, metrics: Sequence[Json], length_s: int, period: Period, budget: Budget
) -> dict[str, Rollups]:
    """Return the rollups of metrics of a granularity, by the metrics' ids."""
    ids = [metric["id"] for metric in metrics]
    kept = rollups.read(tx.connection, ids, length_s, period.start_s, period.stop_s, budget)
    found = {metric_id: dict(series) for metric_id, series in kept.items()}
    counted = {metric["resource_id"] for metric in metrics if is_counted(metric)}
    for some in chunks(sorted(counted)):
        measures = [
            measure
            for measure in measures_of(pending(tx, TALLIES.c.resource_id.in_(some)))
            if measure.metric_id in found
        ]
        fresh = rollups.gather(measures, dict.fromkeys(found, (length_s,)))
        for place, rollup in fresh.items():
            if _is_within(place.begin_s, length_s, period):
                series = found[place.metric_id]
                known = series.get(place.begin_s)
                series[place.begin_s] = join(known, rollup) if known else rollup
    return {metric_id: dict(sorted(series.items())) for metric_id, series in found.items()}


def resample(series: Mapping[int, Rollup], length_s: int) -> Rollups:
    """Return a series with its periods joined to longer ones."""
    grouped: dict[int, list[Rollup]] = {}
    for at_s, rollup in series.items():
        grouped.setdefault(at_s // length_s * length_s, []).append(rollup)
    return {at_s: join_all(some) for at_s, some in grouped.items()}


def values(series: Mapping[int, Rollup], method: str) -> list[Point]:
    """Return the values of an aggregation method, where there are any."""
    found = ((at_s, METHODS[method](rollup)) for at_s, rollup in series.items())
    return [(at_s, value) for at_s, value in found if value is not None and math.isfinite(value)]


def check_method(metric: Json, policy: Json, method: str, granularity_s: float | None) -> None:
    """See that a metric's policy keeps what is asked for.

    Raises:
        MissingError: it does not.
    """
    if method not in policy["aggregation_methods"] or method not in METHODS:
        raise MissingError(f"Aggregation method '{method[:50]}' for metric", metric["id"])
    if granularity_s is not None and granularity_s not in policies.granularities(policy):
        kind = f"Aggregation method '{method}' at granularity '{granularity_s}' for metric"
        raise MissingError(kind, metric["id"])


def _is_within(at_s: int, length_s: int, period: Period) -> bool:
    is_late_enough = period.start_s is None or at_s > period.start_s - length_s
    return is_late_enough and (period.stop_s is None or at_s < period.stop_s)
