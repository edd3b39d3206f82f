"""Aggregates over several metrics: `/v1/aggregates`, and the legacy `/v1/aggregation`."""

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
from metering.model import ResourceRow
from metering.service import aggregates, metrics
from metering.service.aggregates import FillPolicy, Operand
from metering.service.transaction import Transaction

GROUPED: Final = ("id", "type", "project_id", "user_id", "original_resource_id")
"""The generic attributes that `groupby` accepts, besides those of the resource type."""


class Aggregates(BaseModel):
    """An expression and, if it refers to metrics by name, the search for their resources."""

    model_config = ConfigDict(extra="forbid")
    operations: str | list[Any]
    search: str | dict[str, Any] | None = None
    resource_type: str = "generic"


async def compute_aggregates(metering: Metering, call: Call[Aggregates]) -> Response:
    """Compute an expression over metrics."""
    tree = parse(call.body.operations)
    selectors = references_of(tree)
    if not selectors:
        raise InvalidError("Invalid operations: they name no metric.")
    is_detailed = call.query.flag("details")
    budget = Budget()

    def result_of(tx: Transaction, operands: Sequence[Operand]) -> Json:
        grids = aggregates.compute(tx, tree, operands, period_of(tx, call), _filling(call), budget)
        result: Json = {"measures": aggregates.tree_of(grids)}
        if is_detailed:
            result["references"] = metrics.show(tx, [one.metric for one in operands])
        return result

    def run(transaction: Transaction) -> object:
        search = call.body.search
        if search is None:
            return result_of(transaction, aggregates.by_id(transaction, selectors))
        groups = _groups(transaction, call, call.body.resource_type, search, selectors)
        if not _group_names(call):
            return result_of(transaction, [one for _, operands in groups for one in operands])
        return [
            {"group": group, "measures": result_of(transaction, operands)}
            for group, operands in groups
        ]

    return json(await metering.query(caller_of(call), run))


async def aggregate_metrics(metering: Metering, call: Call[None]) -> Response:
    """Aggregate metrics that are given by id (legacy API)."""
    ids = call.query.getlist("metric")
    if not ids:
        raise InvalidError("At least one metric must be given.")
    method, tree = _legacy(call, ids)

    def run(tx: Transaction) -> list[Any]:
        operands = aggregates.by_id(tx, [(id_, method) for id_ in ids])
        return _points(tx, call, tree, operands, Budget())

    return json(await metering.query(caller_of(call), run))


async def aggregate_resources(metering: Metering, call: Call[None]) -> Response:
    """Aggregate one named metric over the resources that match a search (legacy API)."""
    name, type_ = call.path["name"], call.path["resource_type"]
    method, tree = _legacy(call, [name])
    expression, budget = await expression_of(call), Budget()

    def run(tx: Transaction) -> list[Any]:
        groups = _groups(tx, call, type_, expression, [(name, method)])
        if not _group_names(call):
            ungrouped = [one for _, operands in groups for one in operands]
            return _points(tx, call, tree, ungrouped, budget)
        return [
            {"group": group, "measures": _points(tx, call, tree, operands, budget)}
            for group, operands in groups
        ]

    return json(await metering.query(caller_of(call), run))


def _legacy(call: Call[None], names: Sequence[str]) -> tuple[str, Any]:
    """Translate a legacy query to an aggregation method and an expression."""
    query = call.query
    method = query.get("aggregation") or "mean"
    pairs = [[name, method] for name in names]
    return method, ["aggregate", query.get("reaggregation") or method, ["metric", *pairs]]


def _points(
    tx: Transaction, call: Call[None], tree: Any, operands: Sequence[Operand], budget: Budget
) -> list[Any]:
    period, filling = period_of(tx, call), _filling(call)
    grids: list[Grid] = aggregates.compute(tx, tree, operands, period, filling, budget)
    points: list[Any] = aggregates.tree_of(grids).get(AGGREGATED[0], [])
    return points


def _groups(
    tx: Transaction,
    call: Call[Any],
    type_: str,
    expression: object,
    selectors: Sequence[tuple[str, str]],
) -> list[tuple[Mapping[str, Any], list[Operand]]]:
    """Return the series of the resources that match a search, grouped as `groupby` requests."""
    names = _group_names(call)
    groups: dict[tuple[Any, ...], list[Operand]] = {}
    for row, operand in aggregates.by_search(tx, type_, expression, selectors):
        groups.setdefault(tuple(_attribute(row, key) for key in names), []).append(operand)
    return [(dict(zip(names, key, strict=True)), operands) for key, operands in groups.items()]


def _group_names(call: Call[Any]) -> list[str]:
    return list(dict.fromkeys(call.query.getlist("groupby")))


def _attribute(row: ResourceRow, name: str) -> Any:
    if name in GROUPED:
        return dict(row)[name]
    if name not in row["attributes"]:
        raise InvalidError(f"Invalid groupby attribute: {name[:64]!r}")
    return row["attributes"][name]


def _filling(call: Call[Any]) -> FillPolicy:
    """Parse the query parameters `fill` and `needed_overlap`, or raise `InvalidError`."""
    query = call.query
    fill, overlap = query.get("fill"), query.get("needed_overlap")
    try:
        value = None if not fill else math.nan if fill == "null" else float(fill)
        needed = float(overlap) if overlap else 100.0
    except ValueError as error:
        raise InvalidError("fill must be a number or null, and needed_overlap a number.") from error
    if not 0 <= needed <= 100:
        raise InvalidError("needed_overlap must be a percentage, from 0 to 100.")
    return FillPolicy(fill=value, needed_overlap=needed)


_READ = "metering:aggregate_measures"
ROUTES = (
    Route("POST", "/v1/aggregates", compute_aggregates, _READ, body=Aggregates, is_change=False),
    Route("GET", "/v1/aggregation/metric", aggregate_metrics, _READ),
    Route(
        "POST",
        "/v1/aggregation/resource/{resource_type}/metric/{name}",
        aggregate_resources,
        _READ,
        is_change=False,
    ),
)
