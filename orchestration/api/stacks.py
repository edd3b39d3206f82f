"""Routes for stacks and their outputs."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Any, Final

from pydantic_core import to_json
from sqlalchemy import select
from starlette.responses import RedirectResponse, Response

from atoll.failures import ConflictError
from atoll.json_types import Json
from atoll.quotas import limit_of, remaining
from atoll.web import Call, ResponseBody, Route
from orchestration.api import abandon, previews, stack_list, views
from orchestration.api.bodies import NewStack, StackBody, StackChanges
from orchestration.api.calls import (
    LARGE,
    ONE,
    STACKS,
    check_changeable,
    check_unprotected,
    compute,
    find_stack,
    inputs_from,
    stack_of,
    with_consoles,
    with_rights,
)
from orchestration.api.validation import validate_stack
from orchestration.engine.blueprint import definition_or_none
from orchestration.engine.planner import Action
from orchestration.errors import (
    NotFound,
    StackExists,
    StackValidationFailed,
)
from orchestration.facade import Orchestration
from orchestration.model import StackRow
from orchestration.model import stacks as table
from orchestration.service import aws_options, exports, stacks
from orchestration.service.aws_options import AwsOptions
from orchestration.service.stacks import ON_FAILURE_HEADER, REVISION_HEADER
from orchestration.service.transaction import Transaction
from orchestration.service.trusts import DelegatedAccess, read_rights
from orchestration.template.design import StackDefinition, StackInputs

STACKS_QUOTA: Final = "stacks"


async def _aws_options(state: Orchestration, call: Call[Any]) -> AwsOptions:
    return await state.read(aws_options.unseal, call.path["project_id"], call.body.cloudformation)


def _columns(body: StackBody, aws: AwsOptions, stack: StackRow | None = None) -> Json:
    """Return the stack's columns for the options that a request sets."""
    settings = {**((stack and stack["aws"]) or {}), **aws.get("settings", {})}
    columns = {
        "timeout_min": body.timeout_mins,
        "keeps_failures": body.disable_rollback,
        "tags": aws.get("tags", body.tags),
        "aws": settings or None,
    }
    return {name: value for name, value in columns.items() if value is not None}


async def create_stack(state: Orchestration, call: Call[NewStack]) -> Response:
    """Create a stack."""
    project_id, identity = call.project_in_path(), state.clients.identity
    body, things = await state.read(abandon.adopted, project_id, call.body)
    aws = await state.read(aws_options.unseal, project_id, body.cloudformation)
    inputs = replace(
        await compute(state, call, inputs_from, body),
        aws=aws.get("inputs"),
        things=things,
        deletes_on_failure=call.request.headers.get(ON_FAILURE_HEADER) == "DELETE",
    )
    limit = limit_of(await identity.quotas("orchestration", project_id), STACKS_QUOTA)
    await state.read(_check_new, project_id, body.stack_name, limit)
    stack_id = aws.get("stack_id", "") or str(await state.read(Transaction.new_id))
    root, _ = await validate_stack(state, call, inputs, body.stack_name, stack_id)

    def run(transaction: Transaction, rights: DelegatedAccess) -> StackRow:
        _check_new(transaction, project_id, body.stack_name, limit)
        options = {"keeps_failures": True, **_columns(body, aws)}
        return stacks.create(
            transaction,
            inputs,
            rights,
            stack_id=stack_id,
            name=body.stack_name,
            about=root.definition.template.about,
            user_name=call.caller.user_name,
            **options,
        )

    stack = await with_rights(state, call.caller, run)
    view = {"stack": {"id": stack["id"], "links": views.links(call, stack)}}
    headers = {"location": call.url(views.path_of(stack))}
    return Response(to_json(view), 201, headers, "application/json")


def _check_new(tx: Transaction, project_id: str, name: str, limit: int) -> None:
    """Check that a new stack's name is free and that the project's quota allows it.

    Raises:
        ConflictError: the name is taken, or the quota is exceeded.
    """
    mine = (table.c.project_id == project_id) & (table.c.deleted_at == "")
    if tx.row(select(table.c.id).where(mine, table.c.name == name)):
        raise StackExists(name)
    if remaining(limit, tx.count(select(table.c.id).where(mine, table.c.parent_id == ""))) < 1:
        raise ConflictError(f"You have reached the maximum stacks per project, {limit}.")


async def preview_stack(state: Orchestration, call: Call[NewStack]) -> ResponseBody:
    """Preview the creation of a stack."""
    call.project_in_path()
    inputs = await compute(state, call, inputs_from, call.body)
    inputs = replace(inputs, aws=(await _aws_options(state, call)).get("inputs"))
    root, _ = await validate_stack(state, call, inputs, call.body.stack_name, "None")
    definition = root.definition
    return {
        "stack": {
            "id": "None",
            "parent": None,
            "template_description": definition.template.about or "No description",
            "stack_name": call.body.stack_name,
            "description": definition.template.about,
            "parameters": views.parameters_of(definition),
            "resources": await compute(state, call, previews.planned, root, call.body.stack_name),
            "timeout_mins": call.body.timeout_mins,
            "disable_rollback": call.body.disable_rollback is not False,
            "links": [],
        }
    }


async def lead_to_stack(state: Orchestration, call: Call[None]) -> RedirectResponse:
    """Redirect a stack's name or id to its canonical URL."""
    project_id = call.project_in_path()
    stack = await state.read(stacks.find, project_id, call.path["stack_identity"])
    below = call.request.scope["path"].rstrip("/").rpartition("/")[2]
    rest = f"/{below}" if below in _PARTS else ""
    query = call.request.url.query
    url = call.url(f"{views.path_of(stack)}{rest}{query and f'?{query}'}")
    return RedirectResponse(url, 302)


_PARTS: Final = {
    **dict.fromkeys(("resources", "events", "template", "environment", "files"), "GET"),
    "outputs": "GET",
    "export": "GET",
    "snapshots": "GET",
    "actions": "POST",
    "abandon": "DELETE",
}
"""Subresources that are also redirected from the stack's name → their HTTP method."""


async def get_stack(state: Orchestration, call: Call[None]) -> ResponseBody:
    """Show a stack."""
    stack = await find_stack(state, call)
    definition = await definition_or_none(state, stack)
    outputs = views.outputs_of(definition, *await state.read(stacks.output_views, stack))
    outputs = await with_consoles(state, call, stack, outputs)
    return {"stack": views.details(call, stack, definition, outputs)}


async def replace_stack(state: Orchestration, call: Call[StackChanges]) -> None:
    """Update a stack, replacing its template and parameters."""
    await _update(state, call, keeps_former=False)


async def change_stack(state: Orchestration, call: Call[StackChanges]) -> None:
    """Update a stack, keeping the template and parameters that the request omits."""
    await _update(state, call, keeps_former=True)


async def _new_inputs(
    state: Orchestration, call: Call[StackChanges], stack: StackRow, *, keeps_former: bool
) -> StackInputs:
    """Return the stack's inputs after the update."""
    former = await state.read(stacks.inputs_of, stack)
    aws = (await _aws_options(state, call)).get("inputs", former.lasting_aws if former else None)
    if not keeps_former:
        return replace(await compute(state, call, inputs_from, call.body), aws=aws)
    cleared = set(call.body.clear_parameters)
    if former is not None:
        kept = {name: one for name, one in former.parameters.items() if name not in cleared}
        former = replace(former, parameters=kept)
    return replace(await compute(state, call, inputs_from, call.body, former), aws=aws)


def _check_fixed(former: StackDefinition | None, definition: StackDefinition) -> None:
    """Check that no immutable parameter changes.

    Raises:
        StackValidationFailed: an immutable parameter would change.
    """
    for name, parameter in definition.template.parameters.items():
        before = former.values if former else {}
        if parameter.is_fixed and name in before and before[name] != definition.values[name]:
            raise StackValidationFailed(
                f"The following parameters are immutable and may not be updated: {name}"
            )


async def _update(state: Orchestration, call: Call[StackChanges], *, keeps_former: bool) -> None:
    stack = await find_stack(state, call)
    check_changeable(stack)
    inputs = await _new_inputs(state, call, stack, keeps_former=keeps_former)
    root, _ = await validate_stack(state, call, inputs, stack["name"], stack["id"])
    definition = root.definition
    aws = await _aws_options(state, call)
    _check_fixed(await definition_or_none(state, stack), definition)

    def run(transaction: Transaction, rights: DelegatedAccess) -> StackRow:
        fresh = stack_of(transaction, call)
        check_changeable(fresh)
        # The validation above, or a change set's, is valid only for that revision.
        expected = call.request.headers.get(REVISION_HEADER, str(stack["revision"]))
        if expected != str(fresh["revision"]):
            raise ConflictError(f"Stack {stack['name']} has changed since this update was planned.")
        options = {**_columns(call.body, aws, fresh), "about": definition.template.about}
        if not keeps_former and REVISION_HEADER not in call.request.headers:
            options.setdefault("tags", [])  # as in Heat; a change set keeps them
        return stacks.start_action(transaction, fresh, Action.UPDATE, rights, inputs, **options)

    current = read_rights(stack["rights"]) if inputs.aws else None
    await with_rights(state, call.caller, run, current)


async def preview_replacement(state: Orchestration, call: Call[StackChanges]) -> ResponseBody:
    """Preview an update that replaces the template and parameters."""
    return await _preview(state, call, keeps_former=False)


async def preview_change(state: Orchestration, call: Call[StackChanges]) -> ResponseBody:
    """Preview an update that keeps what the request omits."""
    return await _preview(state, call, keeps_former=True)


async def _preview(
    state: Orchestration, call: Call[StackChanges], *, keeps_former: bool
) -> ResponseBody:
    stack = await find_stack(state, call)
    inputs = await _new_inputs(state, call, stack, keeps_former=keeps_former)
    root, forecast = await validate_stack(state, call, inputs, stack["name"], stack["id"])
    return {"resource_changes": previews.changes(stack, root.definition, forecast)}


async def delete_stack(state: Orchestration, call: Call[None]) -> None:
    """Delete a stack and its resources."""
    await find_stack(state, call)

    def run(transaction: Transaction, rights: DelegatedAccess) -> StackRow:
        stack = stack_of(transaction, call)
        check_unprotected(stack)
        exports.check_delete(transaction, state.clients.region, stack["project_id"], stack["id"])
        return stacks.remove(transaction, stack, rights)

    await with_rights(state, call.caller, run)


async def get_outputs(state: Orchestration, call: Call[None]) -> ResponseBody:
    """List the outputs of a stack."""
    stack = await find_stack(state, call)
    values, errors = await state.read(stacks.output_views, stack)
    outputs = views.outputs_of(await definition_or_none(state, stack), values, errors)
    return {"outputs": [{k: v for k, v in one.items() if k != "output_value"} for one in outputs]}


async def get_output(state: Orchestration, call: Call[None]) -> ResponseBody:
    """Show an output of a stack."""
    stack, name = await find_stack(state, call), call.path["output_key"]
    values, errors = await state.read(stacks.output_views, stack)
    if name not in values:
        raise NotFound(f"Specified output key {name} not found.")
    (output,) = views.outputs_of(
        await definition_or_none(state, stack), {name: values[name]}, errors
    )
    return {"output": await with_consoles(state, call, stack, output)}


_GET, _CHANGE = "orchestration:get_stack", "orchestration:update_stack"
_IDENTITY: Final = f"{STACKS}/{{stack_identity}}"
ROUTES: Final[Sequence[Route[Orchestration, Any]]] = (
    *stack_list.ROUTES,
    Route(
        "POST",
        STACKS,
        create_stack,
        "orchestration:create_stack",
        body=NewStack,
        status=201,
        limits=LARGE,
    ),
    Route(
        "POST",
        f"{STACKS}/preview",
        preview_stack,
        "orchestration:preview_stack",
        is_change=False,
        body=NewStack,
        limits=LARGE,
    ),
    *(
        Route(method, _IDENTITY, lead_to_stack, _GET, is_change=False)
        for method in ("GET", "PUT", "PATCH", "DELETE")
    ),
    *(
        Route(method, f"{_IDENTITY}/{part}", lead_to_stack, _GET, is_change=False)
        for part, method in _PARTS.items()
    ),
    Route("GET", ONE, get_stack, _GET),
    Route("PUT", ONE, replace_stack, _CHANGE, body=StackChanges, status=202, limits=LARGE),
    Route("PATCH", ONE, change_stack, _CHANGE, body=StackChanges, status=202, limits=LARGE),
    Route("DELETE", ONE, delete_stack, "orchestration:delete_stack", status=204),
    Route(
        "PUT",
        f"{ONE}/preview",
        preview_replacement,
        "orchestration:preview_stack",
        is_change=False,
        body=StackChanges,
        limits=LARGE,
    ),
    Route(
        "PATCH",
        f"{ONE}/preview",
        preview_change,
        "orchestration:preview_stack",
        is_change=False,
        body=StackChanges,
        limits=LARGE,
    ),
    Route("GET", f"{ONE}/outputs", get_outputs, _GET),
    Route("GET", f"{ONE}/outputs/{{output_key}}", get_output, _GET),
)
