"""Aggregates over several metrics: by an expression, and in the two older forms."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from typing import Any, Final

from pydantic import BaseModel, ConfigDict
from starlette.responses import Response

from atoll.failures import InvalidError
from atoll.json_types import Json
from atoll.web import Call, Route
from metering.api.calls import caller_of, json
from metering.api.measures import period_of
from metering.api.resources import expression_of
from metering.facade import Metering
from metering.measures.budget import Budget
from metering.measures.expressions import AGGREGATED, Grid, parse, references_of
from metering.service import aggregates, metrics
from metering.service.aggregates import Filling, Named
from metering.service.transaction import Transaction

GROUPED: Final = ("id", "type", "project_id", "user_id", "original_resource_id")
"""What any resource can be grouped by, besides the attributes of its type."""


class Aggregates(BaseModel):
    """An expression, and the resources whose metrics it names by name."""

    model_config = ConfigDict(extra="forbid")
    operations: str | list[Any]
    search: str | dict[str, Any] | None = None
    resource_type: str = "generic"


async def compute_aggregates(metering: Metering, call: Call[Aggregates]) -> Response:
    """Compute an expression over metrics."""
    tree = parse(call.body.operations)
    asked = references_of(tree)
    if not asked:
        raise InvalidError("Invalid operations: they name no metric.")
    is_detailed = call.query.flag("details")
    budget = Budget()

    def told(tx: Transaction, named: Sequence[Named]) -> Json:
        grids = aggregates.compute(tx, tree, named, period_of(tx, call), _filling(call), budget)
        found: Json = {"measures": aggregates.tree_of(grids)}
        if is_detailed:
            found["references"] = metrics.show(tx, [one.metric for one in named])
        return found

    def run(transaction: Transaction) -> object:
        search = call.body.search
        if search is None:
            return told(transaction, aggregates.by_id(transaction, asked))
        groups = _groups(transaction, call, call.body.resource_type, search, asked)
        if not _group_names(call):
            return told(transaction, [one for _, named in groups for one in named])
        return [{"group": group, "measures": told(transaction, named)} for group, named in groups]

    return json(await metering.read(caller_of(call), run))


async def aggregate_metrics(metering: Metering, call: Call[None]) -> Response:
    """Aggregate metrics that are named by id (older form)."""
    ids = call.query.getlist("metric")
    if not ids:
        raise InvalidError("At least one metric must be given.")
    method, tree = _older(call, ids)

    def run(transaction: Transaction) -> list[Any]:
        named = aggregates.by_id(transaction, [(id_, method) for id_ in ids])
        return _points(transaction, call, tree, named, Budget())

    return json(await metering.read(caller_of(call), run))


async def aggregate_resources(metering: Metering, call: Call[None]) -> Response:
    """Aggregate the metrics of one name, of the resources that match an expression (older form)."""
    name, type_ = call.path["name"], call.path["resource_type"]
    method, tree = _older(call, [name])
    expression, budget = await expression_of(call), Budget()

    def run(transaction: Transaction) -> list[Any]:
        groups = _groups(transaction, call, type_, expression, [(name, method)])
        if not _group_names(call):
            found = [one for _, named in groups for one in named]
            return _points(transaction, call, tree, found, budget)
        return [
            {"group": group, "measures": _points(transaction, call, tree, named, budget)}
            for group, named in groups
        ]

    return json(await metering.read(caller_of(call), run))


def _older(call: Call[None], names: Sequence[str]) -> tuple[str, Any]:
    """Return the aggregation method that a query asks for, and the expression that it means."""
    query = call.query
    method = query.get("aggregation") or "mean"
    pairs = [[name, method] for name in names]
    return method, ["aggregate", query.get("reaggregation") or method, ["metric", *pairs]]


def _points(
    transaction: Transaction, call: Call[None], tree: Any, named: Sequence[Named], budget: Budget
) -> list[Any]:
    period, filling = period_of(transaction, call), _filling(call)
    grids: list[Grid] = aggregates.compute(transaction, tree, named, period, filling, budget)
    found: list[Any] = aggregates.tree_of(grids).get(AGGREGATED[0], [])
    return found


def _groups(
    transaction: Transaction,
    call: Call[Any],
    type_: str,
    expression: object,
    asked: Sequence[tuple[str, str]],
) -> list[tuple[Mapping[str, Any], list[Named]]]:
    """Return the series of resources that match an expression, in the groups that are asked for."""
    names = _group_names(call)
    groups: dict[tuple[Any, ...], list[Named]] = {}
    for row, one in aggregates.by_search(transaction, type_, expression, asked):
        groups.setdefault(tuple(_attribute(row, key) for key in names), []).append(one)
    return [(dict(zip(names, key, strict=True)), named) for key, named in groups.items()]


def _group_names(call: Call[Any]) -> list[str]:
    return list(dict.fromkeys(call.query.getlist("groupby")))


def _attribute(row: Json, name: str) -> Any:
    if name in GROUPED:
        return row[name]
    if name not in row["attributes"]:
        raise InvalidError(f"Invalid groupby attribute: {name[:64]!r}")
    return row["attributes"][name]


def _filling(call: Call[Any]) -> Filling:
    """Return what becomes of times that only some series have.

    Raises:
        InvalidError: the query says something else than numbers, or null.
    """
    query = call.query
    fill, overlap = query.get("fill"), query.get("needed_overlap")
    try:
        value = None if not fill else math.nan if fill == "null" else float(fill)
        needed = float(overlap) if overlap else 100.0
    except ValueError as error:
        raise InvalidError("fill and needed_overlap must be numbers, or fill null.") from error
    if not 0 <= needed <= 100:
        raise InvalidError("needed_overlap must be a percentage, from 0 to 100.")
    return Filling(fill=value, needed_overlap=needed)


_LOOK = "metering:aggregate_measures"
ROUTES = (
    Route("POST", "/v1/aggregates", compute_aggregates, _LOOK, body=Aggregates, is_change=False),
    Route("GET", "/v1/aggregation/metric", aggregate_metrics, _LOOK),
    Route(
        "POST",
        "/v1/aggregation/resource/{resource_type}/metric/{name}",
        aggregate_resources,
        _LOOK,
        is_change=False,
    ),
)
