"""Rollups in the tables: measures are added to them, read back, and dropped when they are old."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import fields
from typing import NamedTuple

from sqlalchemy import Connection, and_, bindparam, delete, func, insert, select, update

from metering import model
from metering.measures.budget import Budget
from metering.measures.rollup import Rollup, join, of_measure
from metering.service.transaction import chunks

ROLLUPS = model.rollups
METRICS_MAX = 500
"""Metrics that are looked at in one transaction for what is too old."""
WEIGHT_MIN = 1e-9
"""What is left of a period whose measures were all withdrawn weighs less."""
_DATES_S = (-62_135_596_800, 253_402_300_799)
"""The years 1 to 9999. Older versions stored periods beyond them, which have no date."""
_VALUES = tuple(field.name for field in fields(Rollup))


class Measure(NamedTuple):
    """A measure of a metric.

    Attributes:
        at_ms: when, since 1970.
        value: what was measured.
        weight: see `metering.measures.rollup`.
    """

    metric_id: str
    at_ms: int
    value: float
    weight: float = 1.0


class Place(NamedTuple):
    """A period of a metric."""

    metric_id: str
    granularity_s: int
    begin_s: int


def add(
    connection: Connection,
    measures: Iterable[Measure],
    granularities: Mapping[str, Sequence[int]],
) -> None:
    """Add measures to the rollups of their metrics.

    Args:
        measures: of any metrics and times.
        granularities: id of a metric → lengths of the periods that are kept, in seconds.
    """
    new = gather(measures, granularities)
    if not new:
        return
    old = _find(connection, new)
    changed = [
        {f"its_{name}": value for name, value in place._asdict().items()}
        | _values(join(old[place], new[place]))
        for place in new
        if place in old
    ]
    if changed:
        is_it = and_(*(ROLLUPS.c[name] == bindparam(f"its_{name}") for name in Place._fields))
        connection.execute(update(ROLLUPS).where(is_it), changed)
    added = [place._asdict() | _values(rollup) for place, rollup in new.items() if place not in old]
    if added:
        connection.execute(insert(ROLLUPS), added)


def gather(
    measures: Iterable[Measure], granularities: Mapping[str, Sequence[int]]
) -> dict[Place, Rollup]:
    """Return the rollups of some measures; see `add`."""
    found: dict[Place, Rollup] = {}
    for measure in measures:
        one = of_measure(measure.at_ms, measure.value, measure.weight)
        for length_s in granularities[measure.metric_id]:
            begin_s = measure.at_ms // 1000 // length_s * length_s
            place = Place(measure.metric_id, length_s, begin_s)
            known = found.get(place)
            found[place] = one if known is None else join(known, one)
    return found


def read(
    connection: Connection,
    metric_ids: Iterable[str],
    granularity_s: int,
    start_s: float | None = None,
    stop_s: float | None = None,
    budget: Budget | None = None,
) -> dict[str, list[tuple[int, Rollup]]]:
    """Return the rollups of metrics, each with the second at which its period begins.

    Args:
        metric_ids: ids of the metrics.
        granularity_s: length of the periods.
        start_s: leaves out periods that end before it.
        stop_s: leaves out periods that begin then or later.
        budget: is charged before anything is loaded.
    """
    found: dict[str, list[tuple[int, Rollup]]] = {metric_id: [] for metric_id in metric_ids}
    wanted = select(ROLLUPS).where(
        ROLLUPS.c.granularity_s == granularity_s,
        ROLLUPS.c.weight > WEIGHT_MIN,
        ROLLUPS.c.begin_s.between(*_DATES_S),
    )
    if start_s is not None:
        wanted = wanted.where(ROLLUPS.c.begin_s > start_s - granularity_s)
    if stop_s is not None:
        wanted = wanted.where(ROLLUPS.c.begin_s < stop_s)
    queries = [wanted.where(ROLLUPS.c.metric_id.in_(ids)) for ids in chunks(list(found))]
    if budget is not None:
        for these in queries:
            first = these.with_only_columns(ROLLUPS.c.begin_s).limit(budget.points_left + 1)
            budget.read(connection.scalar(select(func.count()).select_from(first.subquery())) or 0)
    for these in queries:
        for row in connection.execute(these.order_by(ROLLUPS.c.begin_s)):
            found[row.metric_id].append((row.begin_s, _rollup(row)))
    return found


def trim(
    connection: Connection, policy: str, kept: Mapping[int, int], now_s: int, *metric_ids: str
) -> int:
    """Drop periods that are older than an archive policy keeps them; return how many.

    What counts is the age against the newest period of the same metric that has begun, so that a
    measure in the future makes nothing expire.

    Args:
        policy: name of the policy.
        kept: granularity in seconds → number of periods.
        now_s: the present.
        metric_ids: look at these metrics only.
    """
    dropped = 0
    newest = func.max(ROLLUPS.c.begin_s)
    for granularity_s, points in kept.items():
        span_s = granularity_s * points
        old = (
            select(ROLLUPS.c.metric_id, newest)
            .join(model.metrics, model.metrics.c.id == ROLLUPS.c.metric_id)
            .where(
                model.metrics.c.archive_policy_name == policy,
                ROLLUPS.c.granularity_s == granularity_s,
                ROLLUPS.c.begin_s <= now_s,
            )
            .group_by(ROLLUPS.c.metric_id)
            .having(newest - func.min(ROLLUPS.c.begin_s) >= span_s)
        )
        if metric_ids:
            old = old.where(ROLLUPS.c.metric_id.in_(metric_ids))
        for metric_id, last_s in connection.execute(old).all():
            is_old = and_(
                ROLLUPS.c.metric_id == metric_id,
                ROLLUPS.c.granularity_s == granularity_s,
                ROLLUPS.c.begin_s <= last_s - span_s,
            )
            dropped += connection.execute(delete(ROLLUPS).where(is_old)).rowcount
    return dropped


def drop_old(
    connection: Connection, policy: str, kept: Mapping[int, int], now_s: int, after: str
) -> str:
    """Drop what is too old of some metrics that always have measures of the present.

    Args:
        policy: name of the metrics' archive policy.
        kept: granularity in seconds → number of periods.
        now_s: the present.
        after: id of the last metric that was looked at; empty to begin.

    Returns:
        The id of the last metric, or nothing if there are no more.
    """
    table = model.metrics
    some = select(table.c.id).where(table.c.archive_policy_name == policy, table.c.id > after)
    ids = list(connection.scalars(some.order_by(table.c.id).limit(METRICS_MAX)))
    for granularity_s, points in kept.items():
        is_old = and_(
            ROLLUPS.c.metric_id.in_(ids),
            ROLLUPS.c.granularity_s == granularity_s,
            ROLLUPS.c.begin_s < now_s - granularity_s * points,
        )
        connection.execute(delete(ROLLUPS).where(is_old))
    return ids[-1] if len(ids) == METRICS_MAX else ""


def _find(connection: Connection, places: Iterable[Place]) -> dict[Place, Rollup]:
    """Return those of some rollups that are there."""
    wanted = set(places)
    times = [place.begin_s for place in wanted]
    found = {}
    for ids in chunks(sorted({place.metric_id for place in wanted})):
        near = and_(ROLLUPS.c.metric_id.in_(ids), ROLLUPS.c.begin_s.between(min(times), max(times)))
        for row in connection.execute(select(ROLLUPS).where(near)):
            place = Place(row.metric_id, row.granularity_s, row.begin_s)
            if place in wanted:
                found[place] = _rollup(row)
    return found


def _rollup(row: object) -> Rollup:
    return Rollup(*(getattr(row, name) for name in _VALUES))


def _values(rollup: Rollup) -> dict[str, object]:
    return {name: getattr(rollup, name) for name in _VALUES}
