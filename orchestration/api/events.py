"""Events of stacks."""

from __future__ import annotations

from typing import Any, Final

from sqlalchemy import ColumnElement, or_, select

from atoll.json_types import Json
from atoll.sql.paging import narrowed
from atoll.web import Call, ResponseBody, Route
from orchestration.api import views
from orchestration.api.calls import ONE, find_stack
from orchestration.api.listing import HeatListing
from orchestration.errors import EntityNotFound
from orchestration.facade import Orchestration
from orchestration.model import EventRow, StackRow, StackSummaryRow
from orchestration.model import events as table
from orchestration.service import stacks
from orchestration.service.transaction import Transaction

_COLUMNS: Final = {
    "resource_name": "name",
    "resource_type": "type",
    "resource_status": "status",
    "resource_action": "action",
}
_LISTING: Final = HeatListing(
    filters=tuple(_COLUMNS),
    also=("nested_depth", "sort_keys"),
    sort=("event_time", *_COLUMNS),
    aliases={"type": "resource_type", "created_at": "event_time", "id": "event_time"},
    columns={**_COLUMNS, "event_time": "number"},  # several events happen within a second
    repeats_direction=True,
    then_by=("number",),
    default_direction="asc",  # unlike Heat's: released versions document this order
)
_DEPTH_MAX: Final = 5


async def list_events(state: Orchestration, call: Call[None]) -> ResponseBody:
    """List a stack's events, by default oldest first."""
    stack = await find_stack(state, call)
    return {"events": await state.read(_listed, call, stack, [])}


async def list_events_of_resource(state: Orchestration, call: Call[None]) -> ResponseBody:
    """List the events of a resource."""
    stack = await find_stack(state, call)
    conditions = [table.c.name == call.path["resource_name"]]
    return {"events": await state.read(_listed, call, stack, conditions)}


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
    marker = call.page.marker
    if marker and not tx.find(table, marker):
        raise EntityNotFound("Event", marker)
    rows = tx.rows(
        narrowed(tx.connection, query, table, call.page).limit(call.page.limit), EventRow
    )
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
