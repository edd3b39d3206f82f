"""Measures: posted to one metric or to many, and read back as rollups."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, NotRequired

from pydantic import (
    BaseModel,
    ConfigDict,
    Field,
    RootModel,
    SkipValidation,
    TypeAdapter,
    ValidationError,
    with_config,
)
from starlette.responses import Response
from typing_extensions import TypedDict

from atoll.failures import InvalidError
from atoll.json_types import Json
from atoll.web import Call, Limits, ResponseBody, Route
from atoll.web.errors import explain
from metering.api.calls import caller_of, json, maker_of
from metering.api.metrics import NAMED, ONE, find_named
from metering.facade import Metering
from metering.measures.times import read_duration_s, read_time_s, show_time
from metering.service import metrics, resources, series
from metering.service.rollups import Measure
from metering.service.series import Period
from metering.service.transaction import Transaction

MEASURES_MAX = 100_000
"""In one request."""
VALUE_MAX = 1e140
"""Of a measure's magnitude. Squares of such values can be summed without overflow."""
AHEAD_HOURS_MAX = 24
"""How far a measure may be in the future, where no archive policy makes it expire."""
LIMITS = Limits(body_size_bytes_max=8 * 2**20)


@with_config(ConfigDict(extra="forbid", allow_inf_nan=False))
class Posted(TypedDict):
    """A measure; without a time it was taken now."""

    timestamp: NotRequired[str | float]
    value: float


# Validating a whole body in one call would hold the GIL too long, so `_measure` does it one by one.
PostedList = list[SkipValidation[Posted]]
_POSTED = TypeAdapter(Posted)


class Measures(RootModel[PostedList]):
    """Measures of one metric."""


class MeasuresOfMetrics(RootModel[dict[str, PostedList]]):
    """Measures by the id of their metric."""


class WithPolicy(BaseModel):
    """Measures of a metric that may have to be made first."""

    model_config = ConfigDict(extra="forbid")
    measures: PostedList
    archive_policy_name: str | None = None
    unit: str | None = Field(default=None, max_length=31)


class MeasuresOfResources(RootModel[dict[str, dict[str, PostedList | WithPolicy]]]):
    """Measures by the id of their resource, and the name of their metric there."""


async def post_measures(metering: Metering, call: Call[Measures]) -> ResponseBody:
    """Post measures to a metric."""
    await _post(metering, call, lambda tx: metrics.get(tx, call.path["metric_id"]))
    return None


async def post_measures_of_resource(metering: Metering, call: Call[Measures]) -> ResponseBody:
    """Post measures to a metric of a resource."""
    await _post(metering, call, lambda tx: find_named(tx, call))
    return None


async def _post(
    metering: Metering, call: Call[Measures], find: Callable[[Transaction], Json]
) -> None:
    def run(transaction: Transaction) -> None:
        metric = find(transaction)
        _add(transaction, [(metric, call.body.root)])

    await metering.write(caller_of(call), run)


async def post_measures_of_metrics(
    metering: Metering, call: Call[MeasuresOfMetrics]
) -> ResponseBody:
    """Post measures to many metrics; either all are taken, or none."""

    def run(transaction: Transaction) -> None:
        found = metrics.get_many(transaction, list(call.body.root))
        _add(transaction, [(metric, call.body.root[metric["id"]]) for metric in found])

    await metering.write(caller_of(call), run)
    return None


async def post_measures_of_resources(
    metering: Metering, call: Call[MeasuresOfResources]
) -> ResponseBody:
    """Post measures to metrics of many resources, which can be made with it (`create_metrics`)."""
    is_creating = call.query.flag("create_metrics")

    def run(transaction: Transaction) -> None:
        added = []
        for resource_name, named in call.body.root.items():
            owner = resources.get(transaction, "generic", resource_name)
            there = metrics.names_of(transaction, [owner["id"]])[owner["id"]]
            for name, told in named.items():
                one = told if isinstance(told, WithPolicy) else WithPolicy(measures=told)
                if name not in there and is_creating:
                    resources.check_change(transaction, owner)
                    new = {"name": name, **one.model_dump(exclude={"measures"})}
                    metric = metrics.create(transaction, new, owner["id"])
                else:
                    metric = metrics.get_named(transaction, owner, name)
                added.append((metric, one.measures))
        _add(transaction, added)

    await metering.write(await maker_of(metering, call), run)
    return None


def _add(transaction: Transaction, told: Sequence[tuple[Json, Sequence[Posted]]]) -> None:
    if sum(len(posted) for _, posted in told) > MEASURES_MAX:
        raise InvalidError(f"One request has at most {MEASURES_MAX} measures.")
    now_s = transaction.moment.wall_ms / 1000
    added = [
        (metric, [_measure(metric["id"], one, now_s) for one in posted]) for metric, posted in told
    ]
    metrics.add_measures(transaction, added)


def _measure(metric_id: str, posted: Posted, now_s: float) -> Measure:
    try:
        posted = _POSTED.validate_python(posted)
    except ValidationError as error:
        raise InvalidError(explain(error)) from error
    at_s = read_time_s(posted.get("timestamp", "now"), now_s)
    if not 0 <= at_s <= now_s + AHEAD_HOURS_MAX * 3600:
        raise InvalidError(
            f"The timestamp of a measure must be between 1970 and {AHEAD_HOURS_MAX} hours from now."
        )
    if abs(posted["value"]) > VALUE_MAX:
        raise InvalidError(f"The value of a measure must be between -{VALUE_MAX} and {VALUE_MAX}.")
    return Measure(metric_id, int(at_s * 1000), posted["value"])


async def get_measures(metering: Metering, call: Call[None]) -> Response:
    """Read the measures of a metric."""
    return await _get(metering, call, lambda tx: metrics.get(tx, call.path["metric_id"]))


async def get_measures_of_resource(metering: Metering, call: Call[None]) -> Response:
    """Read the measures of a metric of a resource."""
    return await _get(metering, call, lambda tx: find_named(tx, call))


async def _get(
    metering: Metering, call: Call[None], find: Callable[[Transaction], Json]
) -> Response:
    method = call.query.get("aggregation") or "mean"

    def run(transaction: Transaction) -> list[tuple[str, float, float]]:
        found = series.read(transaction, find(transaction), method, period_of(transaction, call))
        return [(show_time(at_s), float(length_s), value) for at_s, length_s, value in found]

    return json(await metering.read(caller_of(call), run))


def period_of(transaction: Transaction, call: Call[Any]) -> Period:
    """Return what of a series a query asks for.

    Raises:
        InvalidError: a time or duration cannot be.
    """
    query = call.query
    now_s = transaction.moment.wall_ms / 1000
    resample_s = read_duration_s(query["resample"]) if query.get("resample") else None
    if resample_s is not None and (resample_s < 1 or resample_s != int(resample_s)):
        raise InvalidError("Invalid resample: it is in whole seconds, from 1 on.")
    return Period(
        start_s=read_time_s(query["start"], now_s) if query.get("start") else None,
        stop_s=read_time_s(query["stop"], now_s) if query.get("stop") else None,
        granularity_s=read_duration_s(query["granularity"]) if query.get("granularity") else None,
        resample_s=None if resample_s is None else int(resample_s),
    )


_LOOK, _POST = "metering:get_measures", "metering:post_measures"
_BATCH = "/v1/batch"


def _intake(path: str, handler: Any, body: type[BaseModel]) -> Route[Metering, Any]:
    """Return an operation that takes measures: data, which would flood the audit log."""
    return Route(
        "POST", path, handler, _POST, body=body, status=202, limits=LIMITS, is_change=False
    )


ROUTES = (
    Route("GET", f"{ONE}/measures", get_measures, _LOOK),
    Route("GET", f"{NAMED}/measures", get_measures_of_resource, _LOOK),
    _intake(f"{ONE}/measures", post_measures, Measures),
    _intake(f"{NAMED}/measures", post_measures_of_resource, Measures),
    _intake(f"{_BATCH}/metrics/measures", post_measures_of_metrics, MeasuresOfMetrics),
    _intake(
        f"{_BATCH}/resources/metrics/measures", post_measures_of_resources, MeasuresOfResources
    ),
)
