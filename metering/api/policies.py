"""Archive policies, and the rules that choose one for a new metric."""

from __future__ import annotations

from typing import Any

from pydantic import BaseModel, ConfigDict, Field
from starlette.responses import Response

from atoll.web import Call, ResponseBody, Route
from metering.api.calls import any_caller_of, caller_of, json
from metering.facade import Metering
from metering.model import RuleRow
from metering.service import policies

POLICIES = "/v1/archive_policy"
RULES = "/v1/archive_policy_rule"
_CLOSED = ConfigDict(extra="forbid")


class Definition(BaseModel):
    """One resolution of an archive policy. Two of the three fields are enough."""

    model_config = _CLOSED
    granularity: str | float | None = None
    points: int | None = None
    timespan: str | float | None = None


class NewPolicy(BaseModel):
    """A new archive policy."""

    model_config = _CLOSED
    name: str = Field(min_length=1, max_length=255, pattern="^[^/]+$")
    back_window: int = Field(default=0, ge=0, lt=2**31)
    aggregation_methods: list[str] | None = None
    definition: list[Definition]


class PolicyChange(BaseModel):
    """The new definition of an archive policy."""

    model_config = _CLOSED
    definition: list[Definition]


class NewRule(BaseModel):
    """A new archive policy rule. Its pattern uses shell wildcards."""

    model_config = _CLOSED
    name: str = Field(min_length=1, max_length=255, pattern="^[^/]+$")
    metric_pattern: str = Field(min_length=1, max_length=255)
    archive_policy_name: str


class RuleChange(BaseModel):
    """A new name of a rule."""

    model_config = _CLOSED
    name: str = Field(min_length=1, max_length=255, pattern="^[^/]+$")


async def list_policies(metering: Metering, call: Call[None]) -> Response:
    """List archive policies."""
    rows = await metering.read(any_caller_of(call), policies.list_all)
    return json([policies.show(one) for one in rows])


async def get_policy(metering: Metering, call: Call[None]) -> ResponseBody:
    """Show an archive policy."""
    return policies.show(await metering.read(any_caller_of(call), policies.get, call.path["name"]))


async def create_policy(metering: Metering, call: Call[NewPolicy]) -> ResponseBody:
    """Create an archive policy."""
    body = call.body.model_dump()
    return policies.show(await metering.write(caller_of(call), policies.create, body))


async def update_policy(metering: Metering, call: Call[PolicyChange]) -> ResponseBody:
    """Change how long an archive policy keeps its rollups."""
    definition: list[dict[str, Any]] = call.body.model_dump()["definition"]
    caller, name = caller_of(call), call.path["name"]
    return policies.show(await metering.write(caller, policies.change, name, definition))


async def delete_policy(metering: Metering, call: Call[None]) -> ResponseBody:
    """Delete an archive policy that no metric or rule uses."""
    await metering.write(caller_of(call), policies.remove, call.path["name"])
    return None


async def list_rules(metering: Metering, call: Call[None]) -> Response:
    """List archive policy rules, in the order in which they are tried."""
    return json(await metering.read(any_caller_of(call), policies.list_rules))


async def get_rule(metering: Metering, call: Call[None]) -> ResponseBody:
    """Show an archive policy rule."""
    return dict(await metering.read(any_caller_of(call), policies.get_rule, call.path["name"]))


async def create_rule(metering: Metering, call: Call[NewRule]) -> ResponseBody:
    """Create an archive policy rule."""
    body = call.body
    rule = RuleRow(
        name=body.name,
        metric_pattern=body.metric_pattern,
        archive_policy_name=body.archive_policy_name,
    )
    return dict(await metering.write(caller_of(call), policies.create_rule, rule))


async def update_rule(metering: Metering, call: Call[RuleChange]) -> ResponseBody:
    """Rename an archive policy rule."""
    names = (call.path["name"], call.body.name)
    return dict(await metering.write(caller_of(call), policies.rename_rule, *names))


async def delete_rule(metering: Metering, call: Call[None]) -> ResponseBody:
    """Delete an archive policy rule."""
    await metering.write(caller_of(call), policies.remove_rule, call.path["name"])
    return None


_READ, _CHANGE = "metering:list_archive_policies", "metering:change_archive_policies"
ROUTES = (
    Route("GET", POLICIES, list_policies, _READ),
    Route("POST", POLICIES, create_policy, _CHANGE, body=NewPolicy, status=201),
    Route("GET", f"{POLICIES}/{{name}}", get_policy, _READ),
    Route("PATCH", f"{POLICIES}/{{name}}", update_policy, _CHANGE, body=PolicyChange),
    # gnocchiclient sends two slashes in its PATCH requests.
    Route("PATCH", f"{POLICIES}//{{name}}", update_policy, _CHANGE, body=PolicyChange),
    Route("DELETE", f"{POLICIES}/{{name}}", delete_policy, _CHANGE, status=204),
    Route("GET", RULES, list_rules, _READ),
    Route("POST", RULES, create_rule, _CHANGE, body=NewRule, status=201),
    Route("GET", f"{RULES}/{{name}}", get_rule, _READ),
    Route("PATCH", f"{RULES}/{{name}}", update_rule, _CHANGE, body=RuleChange),
    Route("PATCH", f"{RULES}//{{name}}", update_rule, _CHANGE, body=RuleChange),
    Route("DELETE", f"{RULES}/{{name}}", delete_rule, _CHANGE, status=204),
)
