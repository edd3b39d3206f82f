"""Series of several metrics, brought to the same times, and what is made of them."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from atoll.failures import InvalidError
from atoll.json_types import Json
from atoll.listing import Page
from metering.measures.budget import Budget
from metering.measures.expressions import Grid, Reference, evaluate
from metering.measures.times import show_time
from metering.service import metrics, policies, resources, search, series
from metering.service.series import Period
from metering.service.transaction import Transaction

SERIES_MAX: Final = 5000
QUERY_STEPS: Final = 500
"""What reading one granularity of one group costs, however few points it has."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Named:
    """A series that an expression names.

    Attributes:
        metric: of which it is.
        asked: metric and aggregation method, as the expression names them.
        reference: what the series is called in the answer.
    """

    metric: Json
    asked: tuple[str, str]
    reference: Reference


@dataclass(frozen=True, slots=True, kw_only=True)
class Filling:
    """What becomes of times that only some of the series have.

    Attributes:
        fill: the value of the others; NaN for none, and None to go by the overlap.
        needed_overlap: percentage of the times that all series must have.
    """

    fill: float | None = None
    needed_overlap: float = 100.0


def compute(
    tx: Transaction,
    tree: Any,
    named: Sequence[Named],
    period: Period,
    filling: Filling,
    budget: Budget,
) -> list[Grid]:
    """Return what an expression yields, for each granularity that all of its metrics have.

    Raises:
        InvalidError: they have none in common, overlap too little, or exceed the budget.
        MissingError: a metric does not keep what is asked for.
    """
    _check_count(len(named))
    by_name = {policy["name"]: policy for policy in policies.list_all(tx)}
    for one in named:
        policy = by_name[one.metric["archive_policy_name"]]
        series.check_method(one.metric, policy, one.asked[1], period.granularity_s)
    kept = [
        set(policies.granularities(by_name[one.metric["archive_policy_name"]])) for one in named
    ]
    lengths = set.intersection(*kept) if kept else set()
    if period.granularity_s is not None:
        lengths &= {int(period.granularity_s)}
    if named and not lengths:
        raise InvalidError("Metrics can't be aggregated: No granularity match")
    columns: dict[tuple[str, str], list[int]] = {}
    for index, one in enumerate(named):
        columns.setdefault(one.asked, []).append(index)
    found = []
    for length_s in sorted(lengths, reverse=True):
        budget.compute(QUERY_STEPS)
        values = _read(tx, named, length_s, period, budget)
        grid = _align(values, named, length_s, period, filling, budget)
        result = evaluate(tree, grid, columns, budget)
        if not isinstance(result, Grid):
            raise InvalidError("Invalid operations: they name no metric.")
        budget.produce(result.size)
        found.append(result)
    return found


def by_id(tx: Transaction, asked: Sequence[tuple[str, str]]) -> list[Named]:
    """Return series that are named by the ids of their metrics.

    Raises:
        MissingError: the caller does not see one.
    """
    unique = list(dict.fromkeys(asked))
    found = metrics.get_many(tx, [name for name, _ in unique])
    return [
        Named(metric=metric, asked=one, reference=one)
        for metric, one in zip(found, unique, strict=True)
    ]


def by_search(
    tx: Transaction, type_: str, expression: object, asked: Sequence[tuple[str, str]]
) -> list[tuple[Json, Named]]:
    """Return the series of all resources that match an expression, each with its resource.

    Args:
        tx: the transaction.
        expression: see `metering.service.search`.
        asked: names of metrics, with aggregation methods.
    """
    wanted = search.condition(tx, expression)
    page = Page(sort=(("id", False),), limit=SERIES_MAX + 1)
    rows = [dict(row) for row in resources.find(tx, type_, page, wanted).entries]
    ids = metrics.names_of(tx, [row["id"] for row in rows])
    by_name: dict[str, list[tuple[str, str]]] = {}
    for one in dict.fromkeys(asked):
        by_name.setdefault(one[0], []).append(one)
    pairs: list[tuple[Json, tuple[str, str]]] = []
    for row in rows:
        own = ids[row["id"]]
        pairs += [(row, one) for name, some in by_name.items() if name in own for one in some]
        _check_count(len(pairs))
    found = metrics.get_many(tx, [ids[row["id"]][name] for row, (name, _) in pairs])
    return [
        (row, Named(metric=metric, asked=one, reference=(row["id"], *one)))
        for metric, (row, one) in zip(found, pairs, strict=True)
    ]


def tree_of(grids: Sequence[Grid]) -> Json:
    """Return grids as Gnocchi shows them: by reference, each value with time and granularity."""
    found: Json = {}
    for grid in grids:
        for index, reference in enumerate(grid.references):
            place = found
            for name in reference[:-1]:
                place = place.setdefault(name, {})
            points = place.setdefault(reference[-1], [])
            points += [
                (show_time(at_s), float(grid.length_s), row[index])
                for at_s, row in zip(grid.times_s, grid.rows, strict=True)
                if math.isfinite(row[index])
            ]
    return found


def _check_count(count: int) -> None:
    if count > SERIES_MAX:
        raise InvalidError(f"The query names more than {SERIES_MAX} series.")


def _read(
    tx: Transaction, named: Sequence[Named], length_s: int, period: Period, budget: Budget
) -> list[Mapping[int, float]]:
    metrics = {one.metric["id"]: one.metric for one in named}
    kept = series.read_rollups(tx, list(metrics.values()), length_s, period, budget)
    if period.resample_s:
        kept = {id_: series.resample(one, period.resample_s) for id_, one in kept.items()}
    budget.compute(sum(len(kept[one.metric["id"]]) for one in named))
    return [dict(series.values(kept[one.metric["id"]], one.asked[1])) for one in named]


def _align(
    found: Sequence[Mapping[int, float]],
    named: Sequence[Named],
    length_s: int,
    period: Period,
    filling: Filling,
    budget: Budget,
) -> Grid:
    """Return series over the same times."""
    times_s = sorted({at_s for one in found for at_s in one})
    budget.compute(len(times_s) * len(found))  # sparse series grow to this size when filled
    if filling.fill is None and times_s and len(found) > 1:
        common = [at_s for at_s in times_s if all(at_s in one for one in found)]
        if common:
            first_s = common[0] if period.start_s is None else times_s[0]
            last_s = common[-1] if period.stop_s is None else times_s[-1]
            times_s = [at_s for at_s in times_s if first_s <= at_s <= last_s]
        share = 100.0 * len(common) / len(times_s)
        if share < filling.needed_overlap:
            raise InvalidError(
                f"Metrics can't be aggregated: Less than {filling.needed_overlap:g}% of "
                f"datapoints overlap in this timespan ({share:.2f}%)"
            )
    absent = math.nan if filling.fill is None else filling.fill
    rows = [[one.get(at_s, absent) for one in found] for at_s in times_s]
    references = [one.reference for one in named]
    return Grid(references, times_s, rows, period.resample_s or length_s)
