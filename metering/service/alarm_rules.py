"""When an alarm goes off: its rule, and what follows from values; no I/O.

A rule compares the latest values of a series with a threshold. A composite one joins such rules by
"and" and "or".
"""

from __future__ import annotations

import operator
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Final, Literal

from pydantic import BaseModel, ConfigDict, Field, ValidationError

from atoll.failures import InvalidError
from atoll.web.errors import explain

OK: Final = "ok"
ALARM: Final = "alarm"
UNKNOWN: Final = "insufficient data"
STATES: Final = (OK, ALARM, UNKNOWN)
COMPOSITE: Final = "composite"
DEPTH_MAX: Final = 8
RULES_MAX: Final = 32
_COMPARISONS: Final[Mapping[str, Callable[[float, float], bool]]] = {
    name: getattr(operator, name) for name in ("lt", "le", "eq", "ne", "ge", "gt")
}


class Threshold(BaseModel):
    """What all rules have: what is compared, over how many periods of which length in seconds."""

    model_config = ConfigDict(extra="forbid", allow_inf_nan=False)
    threshold: float
    comparison_operator: Literal["lt", "le", "eq", "ne", "ge", "gt"] = "eq"
    aggregation_method: str = Field(max_length=32)
    granularity: int = Field(default=60, ge=1, lt=2**31)
    evaluation_periods: int = Field(default=1, ge=1, le=100)


class OfResource(Threshold):
    """The metric of one resource."""

    metric: str = Field(max_length=255)
    resource_id: str = Field(max_length=255)
    resource_type: str = Field(max_length=255)


class OfMetrics(Threshold):
    """Several metrics by id, aggregated."""

    metrics: list[str] = Field(min_length=1, max_length=100)


class OfResources(Threshold):
    """The metrics of one name of all resources that match a search, aggregated."""

    metric: str = Field(max_length=255)
    query: str = Field(max_length=4096)
    resource_type: str = Field(default="generic", max_length=255)


RULES: Final[Mapping[str, type[Threshold]]] = {
    "gnocchi_resources_threshold": OfResource,
    "gnocchi_aggregation_by_metrics_threshold": OfMetrics,
    "gnocchi_aggregation_by_resources_threshold": OfResources,
}


def check_rule(type_: str, told: object) -> Any:
    """Return the rule of an alarm with all of its options.

    Raises:
        InvalidError: it is none, or of a type that is not there.
    """
    if type_ == COMPOSITE:
        checked = _check_composite(told, 0)
        if sum(1 for _ in leaves(checked)) > RULES_MAX:
            raise InvalidError(f"A composite rule has at most {RULES_MAX} rules.")
        return checked
    if type_ not in RULES:
        there_are = ", ".join((*RULES, COMPOSITE))
        raise InvalidError(f"Alarms of type {type_[:64]!r} are not there; there are {there_are}.")
    try:
        return RULES[type_].model_validate(told).model_dump()
    except ValidationError as error:
        raise InvalidError(f"{type_}_rule: {explain(error)}") from error


def leaves(rule: Any) -> Iterator[Mapping[str, Any]]:
    """Yield the simple rules of a composite one."""
    for joined in ("and", "or"):
        if joined in rule:
            for one in rule[joined]:
                yield from leaves(one)
            return
    yield rule


def judge(rule: Threshold, values: Sequence[float], state: str) -> str:
    """Return the state that follows from the values of a rule's periods, oldest first.

    If only some of them are beyond the threshold, the state stays as it was.
    """
    latest = values[-rule.evaluation_periods :]
    if len(latest) < rule.evaluation_periods:
        return UNKNOWN
    compare = _COMPARISONS[rule.comparison_operator]
    beyond = [compare(value, rule.threshold) for value in latest]
    if all(beyond) or not any(beyond) or state == UNKNOWN:
        return ALARM if beyond[-1] else OK
    return state


def join(rule: Any, states: Iterator[str]) -> str:
    """Return the state of a composite rule.

    Args:
        states: of its simple rules, in the order of `leaves`.
    """
    for joined, decisive in (("and", OK), ("or", ALARM)):
        if joined in rule:
            found = [join(one, states) for one in rule[joined]]
            if decisive in found:
                return decisive
            return UNKNOWN if UNKNOWN in found else found[0]
    return next(states)


def _check_composite(told: object, depth: int) -> Any:
    if depth > DEPTH_MAX:
        raise InvalidError(f"composite_rule: it is nested more than {DEPTH_MAX} levels deep.")
    if not isinstance(told, Mapping):
        raise InvalidError("composite_rule: it takes rules, joined by 'and' and 'or'.")
    for joined in ("and", "or"):
        if joined in told:
            parts = told[joined]
            if len(told) != 1 or not isinstance(parts, list) or not parts:
                raise InvalidError(f"composite_rule: {joined!r} takes a list of rules.")
            return {joined: [_check_composite(one, depth + 1) for one in parts]}
    fields = dict(told)
    type_ = str(fields.pop("type", ""))
    if type_ == COMPOSITE:
        raise InvalidError("composite_rule: join rules by 'and' and 'or'.")
    return {"type": type_, **check_rule(type_, fields)}
