"""Metrics, alone or by name in a resource."""

from __future__ import annotations

from typing import Any

from pydantic import BaseModel, ConfigDict, Field, RootModel
from starlette.responses import Response

from atoll.failures import InvalidError
from atoll.json_types import Json
from atoll.listing import Listing
from atoll.web import Call, ResponseBody, Route
from metering.api.calls import caller_of, json, maker_of, page_of, paged
from metering.api.resources import ONE as RESOURCE
from metering.facade import Metering
from metering.service import metrics, resources
from metering.service.transaction import Transaction

PATH = "/v1/metric"
ONE = f"{PATH}/{{metric_id}}"
OF_RESOURCE = f"{RESOURCE}/metric"
NAMED = f"{OF_RESOURCE}/{{name}}"
_COLUMNS = ("id", "name", "unit", "resource_id", "archive_policy_name")
LISTING = Listing(filters=(*_COLUMNS, "created_by_user_id", "created_by_project_id"), sort=_COLUMNS)


class MetricBody(BaseModel):
    """A metric that is to be."""

    model_config = ConfigDict(extra="forbid")
    name: str | None = Field(default=None, min_length=1, max_length=255)
    unit: str | None = Field(default=None, max_length=31)
    archive_policy_name: str | None = None


class NewMetric(MetricBody):
    """A metric that stands alone, or belongs to a resource."""

    resource_id: str | None = None


class NamedMetrics(RootModel[dict[str, MetricBody]]):
    """New metrics of a resource, by name."""


async def list_metrics(metering: Metering, call: Call[None]) -> Response:
    """List metrics."""
    page = page_of(call, LISTING)

    def run(transaction: Transaction) -> tuple[list[Json], str]:
        rows = metrics.find(transaction, page)
        return metrics.show(transaction, map(dict, rows.entries)), rows.next_marker

    return paged(call, *await metering.read(caller_of(call), run))


async def create_metric(metering: Metering, call: Call[NewMetric]) -> ResponseBody:
    """Create a metric."""
    told = call.body.model_dump()

    def run(transaction: Transaction) -> Json:
        owner = told.pop("resource_id")
        if owner is None:
            return metrics.create(transaction, told)
        if told["name"] is None:
            raise InvalidError("Invalid input: a metric of a resource needs a name.")
        return _create(transaction, resources.get(transaction, "generic", owner), told)

    made = await metering.write(await maker_of(metering, call), run)
    own = ("id", "name", "unit", "resource_id", "archive_policy_name")
    return {name: made[name] for name in own} | metrics.creator(made)


async def get_metric(metering: Metering, call: Call[None]) -> ResponseBody:
    """Show a metric, with its resource."""

    def run(transaction: Transaction) -> Json:
        return _show(transaction, metrics.get(transaction, call.path["metric_id"]))

    return await metering.read(caller_of(call), run)


async def delete_metric(metering: Metering, call: Call[None]) -> ResponseBody:
    """Delete a metric with its measures."""

    def run(transaction: Transaction) -> None:
        metrics.remove(transaction, metrics.get(transaction, call.path["metric_id"]))

    await metering.write(caller_of(call), run)
    return None


async def list_metrics_of_resource(metering: Metering, call: Call[None]) -> Response:
    """List the metrics of a resource."""

    def run(transaction: Transaction) -> list[Json]:
        owner = find_resource(transaction, call)
        named = metrics.names_of(transaction, [owner["id"]])[owner["id"]]
        return metrics.show(transaction, metrics.get_many(transaction, sorted(named.values())))

    return json(await metering.read(caller_of(call), run))


async def add_metrics_to_resource(metering: Metering, call: Call[NamedMetrics]) -> Response:
    """Create metrics in a resource."""

    def run(transaction: Transaction) -> list[Json]:
        owner = find_resource(transaction, call)
        wanted = call.body.root.items()
        made = [
            _create(transaction, owner, {**one.model_dump(), "name": name}) for name, one in wanted
        ]
        return metrics.show(transaction, made)

    return json(await metering.write(await maker_of(metering, call), run))


async def get_metric_of_resource(metering: Metering, call: Call[None]) -> ResponseBody:
    """Show a metric of a resource."""

    def run(transaction: Transaction) -> Json:
        return _show(transaction, find_named(transaction, call))

    return await metering.read(caller_of(call), run)


async def delete_metric_of_resource(metering: Metering, call: Call[None]) -> ResponseBody:
    """Delete a metric of a resource."""

    def run(transaction: Transaction) -> None:
        metrics.remove(transaction, find_named(transaction, call))

    await metering.write(caller_of(call), run)
    return None


def find_resource(transaction: Transaction, call: Call[Any]) -> Json:
    """Return the resource that a path names."""
    path = call.path
    return resources.get(transaction, path["resource_type"], path["resource_id"])


def find_named(transaction: Transaction, call: Call[Any]) -> Json:
    """Return the metric of a resource that a path names."""
    return metrics.get_named(transaction, find_resource(transaction, call), call.path["name"])


def _create(transaction: Transaction, owner: Json, told: Json) -> Json:
    resources.check_change(transaction, owner)
    return metrics.create(transaction, told, owner["id"])


def _show(transaction: Transaction, metric: Json) -> Json:
    """Return a metric with its resource in place of that one's id."""
    (shown,) = metrics.show(transaction, [metric])
    owner_id = shown.pop("resource_id")
    owner = None
    if owner_id is not None:
        (owner,) = resources.show(transaction, [resources.get(transaction, "generic", owner_id)])
        del owner["metrics"]
    return {**shown, "resource": owner}


_LOOK, _CHANGE = "metering:list_metrics", "metering:change_metrics"
ROUTES = (
    Route("GET", PATH, list_metrics, _LOOK),
    Route("POST", PATH, create_metric, _CHANGE, body=NewMetric, status=201),
    Route("GET", ONE, get_metric, _LOOK),
    Route("DELETE", ONE, delete_metric, _CHANGE, status=204),
    Route("GET", OF_RESOURCE, list_metrics_of_resource, _LOOK),
    Route("POST", OF_RESOURCE, add_metrics_to_resource, _CHANGE, body=NamedMetrics),
    Route("GET", NAMED, get_metric_of_resource, _LOOK),
    Route("DELETE", NAMED, delete_metric_of_resource, _CHANGE, status=204),
)
