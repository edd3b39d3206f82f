"""Routes for the resources of a stack, and for signals to them."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from sqlalchemy import select
from starlette.responses import Response

from atoll.failures import InvalidError
from atoll.json_input import parse_json
from atoll.json_types import Json
from atoll.web import Call, Listing, ResponseBody, Route
from atoll.web.app import read_body
from orchestration.api import views
from orchestration.api.bodies import Mark
from orchestration.api.calls import ONE, check_changeable, find_stack, stack_of, with_consoles
from orchestration.api.software import may_read_configs
from orchestration.engine.planner import Action, StackResource, Status
from orchestration.engine.resource_action import ResourceWorker
from orchestration.errors import NotFound, ResourceNotFound
from orchestration.facade import Orchestration
from orchestration.model import StackRow, StackSummaryRow
from orchestration.model import resources as table
from orchestration.resources.heat import WaitConditionHandle
from orchestration.resources.nested import MEMBER_FAILED, own_attributes
from orchestration.resources.restarter import UNHEALTHY
from orchestration.service import hooks, resources, software, stacks
from orchestration.service.transaction import Transaction
from orchestration.template.limits import check
from orchestration.template.secrecy import masked
from orchestration.template.values import as_text

_LISTING: Final = Listing(
    also=("nested_depth", "with_detail", "type", "name", "status", "action", "physical_resource_id")
)
_DEPTH_MAX: Final = 5


def _times(tx: Transaction, stack_id: str) -> dict[str, views.Timestamps]:
    """Return the timestamps of a stack's resources by row id."""
    columns = (table.c.id, table.c.created_at, table.c.updated_at)
    rows = tx.rows(select(*columns).where(table.c.stack_id == stack_id), views.Timestamps)
    return {row["id"]: row for row in rows}


def _current(tx: Transaction, stack: StackSummaryRow) -> list[StackResource]:
    """Return a stack's resources, including those that wait at a pre-create hook."""
    rows = [row for row in resources.of_stack(tx, stack["id"]) if not row.is_former]
    return rows + [
        StackResource(id="", name=name, type=type_, action=hooks.INIT, status=Status.COMPLETE)
        for name, type_ in hooks.paused_creations(stack).items()
    ]


def _views(
    tx: Transaction, call: Call[Any], stack: StackSummaryRow, rows: Sequence[StackResource]
) -> Callable[[StackResource], Json]:
    """Return a function that shows one of a stack's `rows`."""
    times = _times(tx, stack["id"]) | {"": views.Timestamps(id="", created_at="", updated_at="")}
    nested = {child["parent_resource_id"]: child for child in stacks.children(tx, stack["id"])}
    return lambda row: views.resource(call, stack, row, rows, times[row.id], nested.get(row.id))


def _details(row: StackResource) -> Json:
    return {"description": "", "attributes": masked(own_attributes(row.state.attributes))}


def _listed(tx: Transaction, call: Call[Any], stack: StackSummaryRow, depth: int) -> list[Json]:
    """Return the resources of a stack, including nested stacks down to `depth`."""
    rows = _current(tx, stack)
    view = _views(tx, call, stack, rows)
    has_details = call.query.flag("with_detail")
    entries = [
        {**view(row), "stack_name": stack["name"], **(_details(row) if has_details else {})}
        for row in rows
    ]
    for child in stacks.children(tx, stack["id"]) if depth > 0 else ():
        outer = next((row.name for row in rows if row.id == child["parent_resource_id"]), "")
        inner = _listed(tx, call, child, depth - 1)
        entries += [{"parent_resource": outer, **entry} for entry in inner]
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
        "action": "resource_status",
        "physical_resource_id": "physical_resource_id",
    }
    for name, member in members.items():
        if name in query:
            values = query.getlist(name)
            entries = [entry for entry in entries if _matches(entry, member, values)]
    return {"resources": entries}


def _matches(entry: Json, member: str, values: Sequence[str]) -> bool:
    """Return whether a filter selects a resource; either half of its status counts, too."""
    halves = entry[member].split("_", 1) if member == "resource_status" else ()
    return any(value in values for value in (entry[member], *halves))


def _find_resource(
    tx: Transaction, stack: StackRow, name: str
) -> tuple[StackResource, list[StackResource]]:
    rows = _current(tx, stack)
    for row in rows:
        if name in (row.name, row.thing_id):
            return row, rows
    raise ResourceNotFound(name, stack["name"])


async def get_resource(state: Orchestration, call: Call[None]) -> ResponseBody:
    """Show a resource."""
    stack, name = await find_stack(state, call), call.path["resource_name"]

    def run(transaction: Transaction) -> Json:
        row, rows = _find_resource(transaction, stack, name)
        return {**_views(transaction, call, stack, rows)(row), **_details(row)}

    view = await state.read(run)
    return {"resource": await with_consoles(state, call, stack, view)}


async def get_metadata(state: Orchestration, call: Call[None]) -> ResponseBody:
    """Show the metadata of a resource."""
    stack, name = await find_stack(state, call), call.path["resource_name"]

    def run(transaction: Transaction) -> Mapping[str, Any]:
        resource = _find_resource(transaction, stack, name)[0]
        row = resources.find(transaction, resource.id)
        metadata = row["extra_metadata"] if row else {}
        if not may_read_configs(call):
            return metadata
        return metadata | software.server_metadata(transaction, stack["project_id"], resource)

    return {"metadata": await state.read(run)}


async def mark_resource(state: Orchestration, call: Call[Mark]) -> Response:
    """Mark a resource unhealthy, so that the next update replaces it, or healthy again."""
    stack, name = await find_stack(state, call), call.path["resource_name"]

    def run(transaction: Transaction) -> None:
        check_changeable(stack_of(transaction, call))
        row, _ = _find_resource(transaction, stack, name)
        if not call.body.mark_unhealthy and (row.action, row.status) != (
            Action.CHECK,
            Status.FAILED,
        ):
            return  # as in Heat, this does not undo a failed creation or update
        status = Status.FAILED if call.body.mark_unhealthy else Status.COMPLETE
        reason = call.body.resource_status_reason
        columns = {"action": Action.CHECK, "status": status, "reason": reason}
        memory = {**row.state.memory, MEMBER_FAILED: False, UNHEALTHY: False}
        resources.change(transaction, row.id, columns, memory=memory)

    await state.write(run)
    return Response(status_code=200)


async def signal_resource(state: Orchestration, call: Call[None]) -> None:
    """Signal a resource, or clear one of its hooks."""
    stack, name = await find_stack(state, call), call.path["resource_name"]
    row, _ = await state.read(_find_resource, stack, name)
    body = await _read_signal(call, row)
    if "unset_hook" in body:
        hook = as_text(body["unset_hook"])
        await state.write(lambda tx: hooks.clear(tx, stack_of(tx, call), row.name, hook))
    else:
        await _signal(state, body, stack, row)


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
    await _signal(state, await _read_signal(call, target[1]), *target)


async def _read_signal(call: Call[None], row: StackResource) -> Json:
    data = await read_body(call.request, row.resource_type.signal_size_bytes_max)
    body = check(parse_json(data, "The signal")) if data.strip() else {}
    if not isinstance(body, dict):
        raise InvalidError('A signal is a JSON object, such as {"status": "SUCCESS"}.')
    return body


async def _signal(state: Orchestration, body: Json, stack: StackRow, row: StackResource) -> None:
    if not row.id or row.state.is_external:
        raise InvalidError(f"The resource {row.name} is external, or does not exist yet.")
    inputs = await state.read(stacks.inputs_of, stack)
    if inputs is None:
        raise ResourceNotFound(row.name, stack["name"])
    job = ResourceWorker(state, stack["holder"], stack, inputs).job(row)
    receiver = WaitConditionHandle() if row.awaits_signals else row.resource_type
    await receiver.signal(job, body)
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
