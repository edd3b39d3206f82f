"""Events of stacks."""

from __future__ import annotations

from typing import Any, Final

from sqlalchemy import ColumnElement, or_, select

from atoll.json_types import Json
from atoll.web import Call, Listing, ResponseBody, Route
from orchestration.api import views
from orchestration.api.calls import ONE, find_stack
from orchestration.errors import EntityNotFound
from orchestration.facade import Orchestration
from orchestration.model import EventRow, StackRow, StackSummaryRow
from orchestration.model import events as table
from orchestration.service import stacks
from orchestration.service.transaction import Transaction

_LISTING: Final = Listing(
    also=(
        "nested_depth",
        "sort_keys",
        "resource_name",
        "resource_type",
        "resource_status",
        "resource_action",
        "type",
    ),
    sort=("created_at", "event_time", "resource_status", "resource_name", "id"),
)
_DEPTH_MAX: Final = 5


async def list_events(state: Orchestration, call: Call[None]) -> ResponseBody:
    """List a stack's events, oldest first."""
    stack = await find_stack(state, call)
    return {"events": await state.read(_listed, call, stack, _conditions(call))}


async def list_events_of_resource(state: Orchestration, call: Call[None]) -> ResponseBody:
    """List the events of a resource."""
    stack = await find_stack(state, call)
    conditions = [*_conditions(call), table.c.name == call.path["resource_name"]]
    return {"events": await state.read(_listed, call, stack, conditions)}


def _conditions(call: Call[Any]) -> list[ColumnElement[bool]]:
    query = call.query
    columns = {
        "resource_name": table.c.name,
        "resource_type": table.c.type,
        "type": table.c.type,
        "resource_status": table.c.status,
        "resource_action": table.c.action,
    }
    return [one.in_(query.getlist(name)) for name, one in columns.items() if name in query]


def _listed(
    tx: Transaction, call: Call[Any], stack: StackRow, conditions: list[ColumnElement[bool]]
) -> list[Json]:
    """Return a page of a stack's events, including nested stacks down to `nested_depth`."""
    family: dict[str, StackSummaryRow] = {stack["id"]: stack}
    level = [stack["id"]]
    for _ in range(min(call.query.number("nested_depth"), _DEPTH_MAX)):
        nested = [child for id_ in level for child in stacks.children(tx, id_)]
        family |= {child["id"]: child for child in nested}
        level = [child["id"] for child in nested]
    query = select(table).where(table.c.stack_id.in_(list(family)), *conditions)
    descends = any(is_down for _, is_down in call.page.sort)
    if call.page.marker:
        last = tx.row(select(table.c.number).where(table.c.id == call.page.marker))
        if last is None:
            raise EntityNotFound("Event", call.page.marker)
        number = last["number"]
        query = query.where(table.c.number < number if descends else table.c.number > number)
    order = table.c.number.desc() if descends else table.c.number
    rows = tx.rows(query.order_by(order).limit(call.page.limit), EventRow)
    return [views.event(call, family[row["stack_id"]], row) for row in rows]


async def get_event(state: Orchestration, call: Call[None]) -> ResponseBody:
    """Show an event of a resource."""
    stack = await find_stack(state, call)

    def run(transaction: Transaction) -> Json:
        is_it = or_(table.c.id == call.path["event_id"])
        row = transaction.row(select(table).where(table.c.stack_id == stack["id"], is_it), EventRow)
        if row is None:
            raise EntityNotFound("Event", call.path["event_id"])
        return {**views.event(call, stack, row), "resource_properties": {}}

    return {"event": await state.read(run)}


_OF_RESOURCE: Final = f"{ONE}/resources/{{resource_name}}/events"
_GET: Final = "orchestration:get_stack"
ROUTES: Final = (
    Route("GET", f"{ONE}/events", list_events, _GET, listing=_LISTING),
    Route("GET", _OF_RESOURCE, list_events_of_resource, _GET, listing=_LISTING),
    Route("GET", f"{_OF_RESOURCE}/{{event_id}}", get_event, _GET),
)
