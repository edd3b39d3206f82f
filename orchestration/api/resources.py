"""Routes for the resources of a stack, and for signals to them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from sqlalchemy import select

from atoll.failures import InvalidError
from atoll.json_input import parse_json
from atoll.json_types import Json
from atoll.web import Call, Listing, ResponseBody, Route
from atoll.web.app import read_body
from orchestration.api import views
from orchestration.api.bodies import Mark
from orchestration.api.calls import ONE, find_stack
from orchestration.engine.planner import Action, StackResource, Status
from orchestration.engine.resource_action import ResourceWorker
from orchestration.errors import NotFound, ResourceNotFound
from orchestration.facade import Orchestration
from orchestration.model import StackRow, StackSummaryRow
from orchestration.model import resources as table
from orchestration.resources.nested import MEMBER_FAILED, own_attributes
from orchestration.service import resources, stacks
from orchestration.service.transaction import Transaction
from orchestration.template.limits import check
from orchestration.template.secrecy import masked

SIGNAL_SIZE_BYTES_MAX: Final = 64 * 1024
_LISTING: Final = Listing(
    also=("nested_depth", "with_detail", "type", "name", "status", "physical_resource_id")
)
_DEPTH_MAX: Final = 5


def _times(tx: Transaction, stack_id: str) -> dict[str, views.Timestamps]:
    """Return the timestamps of a stack's resources by row id."""
    columns = (table.c.id, table.c.created_at, table.c.updated_at)
    rows = tx.rows(select(*columns).where(table.c.stack_id == stack_id), views.Timestamps)
    return {row["id"]: row for row in rows}


def _listed(tx: Transaction, call: Call[Any], stack: StackSummaryRow, depth: int) -> list[Json]:
    """Return the resources of a stack, including nested stacks down to `depth`."""
    rows, times = resources.of_stack(tx, stack["id"]), _times(tx, stack["id"])
    entries = [
        {**views.resource(call, stack, row, rows, times[row.id]), "stack_name": stack["name"]}
        for row in rows
        if not row.is_former
    ]
    if depth > 0:
        for child in stacks.children(tx, stack["id"]):
            outer = next((row.name for row in rows if row.id == child["parent_resource_id"]), "")
            inner = _listed(tx, call, child, depth - 1)
            entries += [{"parent_resource": outer, **one} for one in inner]
    return entries


async def list_resources(state: Orchestration, call: Call[None]) -> ResponseBody:
    """List the resources of a stack."""
    stack, query = await find_stack(state, call), call.query
    depth = min(query.number("nested_depth"), _DEPTH_MAX)
    entries = await state.read(_listed, call, stack, depth)
    members = {
        "type": "resource_type",
        "name": "resource_name",
        "status": "resource_status",
        "physical_resource_id": "physical_resource_id",
    }
    for name, member in members.items():
        if name in query:
            values = query.getlist(name)
            entries = [one for one in entries if one[member] in values]
    return {"resources": entries}


def _find_resource(
    tx: Transaction, stack: StackRow, name: str
) -> tuple[StackResource, list[StackResource]]:
    rows = [row for row in resources.of_stack(tx, stack["id"]) if not row.is_former]
    for row in rows:
        if name in (row.name, row.thing_id):
            return row, rows
    raise ResourceNotFound(name, stack["name"])


async def get_resource(state: Orchestration, call: Call[None]) -> ResponseBody:
    """Show a resource."""
    stack, name = await find_stack(state, call), call.path["resource_name"]

    def run(transaction: Transaction) -> Json:
        row, rows = _find_resource(transaction, stack, name)
        view = views.resource(call, stack, row, rows, _times(transaction, stack["id"])[row.id])
        attributes = masked(own_attributes(row.state.attributes))
        return {**view, "description": "", "attributes": attributes}

    return {"resource": await state.read(run)}


async def get_metadata(state: Orchestration, call: Call[None]) -> ResponseBody:
    """Show the metadata of a resource."""
    stack, name = await find_stack(state, call), call.path["resource_name"]

    def run(transaction: Transaction) -> Mapping[str, Any]:
        row = resources.find(transaction, _find_resource(transaction, stack, name)[0].id)
        return row["extra_metadata"] if row else {}

    return {"metadata": await state.read(run)}


async def mark_resource(state: Orchestration, call: Call[Mark]) -> None:
    """Mark a resource unhealthy, so that the next update replaces it, or healthy again."""
    stack, name = await find_stack(state, call), call.path["resource_name"]

    def run(transaction: Transaction) -> None:
        stacks.check_idle(stack)
        row, _ = _find_resource(transaction, stack, name)
        status = Status.FAILED if call.body.mark_unhealthy else Status.COMPLETE
        reason = call.body.resource_status_reason
        columns = {"action": Action.CHECK, "status": status, "reason": reason}
        memory = {key: value for key, value in row.state.memory.items() if key != MEMBER_FAILED}
        resources.change(transaction, row.id, columns, memory=memory)

    await state.write(run)


async def signal_resource(state: Orchestration, call: Call[None]) -> None:
    """Signal a resource."""
    stack, name = await find_stack(state, call), call.path["resource_name"]
    row, _ = await state.read(_find_resource, stack, name)
    await _signal(state, call, stack, row)


async def take_signal(state: Orchestration, call: Call[None]) -> None:
    """Signal a resource through its signed URL, without a token."""
    resource_id = call.path["resource_id"]
    missing = NotFound("No resource has this signal URL.")
    if not state.is_signal_code(resource_id, call.path["code"]):
        raise missing

    def run(transaction: Transaction) -> tuple[StackRow, StackResource] | None:
        kept = resources.find(transaction, resource_id)
        stack = stacks.get(transaction, kept["stack_id"]) if kept else None
        return (stack, resources.read(transaction, kept)) if kept and stack else None

    target = await state.read(run)
    if target is None:
        raise missing
    await _signal(state, call, *target)


async def _signal(
    state: Orchestration, call: Call[None], stack: StackRow, row: StackResource
) -> None:
    data = await read_body(call.request, SIGNAL_SIZE_BYTES_MAX)
    body = check(parse_json(data, "The signal")) if data.strip() else {}
    if not isinstance(body, dict):
        raise InvalidError('A signal is a JSON object, such as {"status": "SUCCESS"}.')
    inputs = await state.read(stacks.inputs_of, stack)
    if inputs is None:
        raise ResourceNotFound(row.name, stack["name"])
    job = ResourceWorker(state, stack["holder"], stack, inputs).job(row)
    await row.resource_type.signal(job, body)
    state.wake(stack["id"])


_RESOURCES: Final = f"{ONE}/resources"
_RESOURCE: Final = f"{_RESOURCES}/{{resource_name}}"
_GET, _CHANGE = "orchestration:get_stack", "orchestration:update_stack"
ROUTES: Final = (
    Route("GET", _RESOURCES, list_resources, _GET, listing=_LISTING),
    Route("GET", _RESOURCE, get_resource, _GET),
    Route("PATCH", _RESOURCE, mark_resource, _CHANGE, body=Mark),
    Route("GET", f"{_RESOURCE}/metadata", get_metadata, _GET),
    Route("POST", f"{_RESOURCE}/signal", signal_resource, "orchestration:signal_resource"),
    Route("POST", "/v1/signals/{resource_id}/{code}", take_signal, "orchestration:take_signal"),
    Route("PUT", "/v1/signals/{resource_id}/{code}", take_signal, "orchestration:take_signal"),
)
