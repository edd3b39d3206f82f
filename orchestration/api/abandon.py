"""Export, abandon and adopt: one stack releases its physical resources to another."""

from __future__ import annotations

from base64 import b64decode, b64encode
from collections.abc import Mapping
from typing import Any, Final

import trio
from pydantic import ValidationError

from atoll.crypto.sealer import UnsealError
from atoll.json_types import Json
from atoll.web import Call, ResponseBody, Route
from orchestration.api.bodies import NewStack
from orchestration.api.calls import ONE, check_unprotected, concealed, find_stack, stack_of
from orchestration.engine.planner import StackResource
from orchestration.errors import EntityNotFound, StackValidationFailed
from orchestration.facade import Orchestration
from orchestration.model import StackRow
from orchestration.model import stacks as table
from orchestration.service import aws_options, exports, resources, stacks
from orchestration.service.aws_options import AwsOptions
from orchestration.service.transaction import Transaction
from orchestration.service.trusts import release
from orchestration.template.evaluator import pick
from orchestration.template.reader import read
from orchestration.template.secrecy import HIDDEN, masked, secrets_in

_SEALED: Final = "hidden_values"
"""The key of exported data that holds its masked values, encrypted for the project."""


def _export(tx: Transaction, stack: StackRow) -> Json:
    """Return the data that another stack needs to adopt this stack's resources."""
    inputs = stacks.inputs_of(tx, stack)
    if inputs is None:
        raise EntityNotFound("Stack", stack["name"])
    rows = [row for row in resources.of_stack(tx, stack["id"]) if not row.is_former]
    inputs = concealed(inputs)
    data = {
        "name": stack["name"],
        "id": stack["id"],
        "action": stack["action"],
        "status": stack["status"],
        "project_id": stack["project_id"],
        "stack_user_project_id": stack["project_id"],
        "tags": stack["tags"],
        "template": inputs.template,
        "files": inputs.files,
        "environment": {
            "parameters": inputs.parameters,
            "parameter_defaults": inputs.defaults,
            "resource_registry": inputs.registry,
        },
        "resources": {row.name: _resource_data(row) for row in rows},
    }
    if (aws := inputs.lasting_aws) and aws.get("has_aws_ids"):
        # Without these, the adopting stack would have OpenStack's ids and types.
        options: AwsOptions = {"inputs": aws, "settings": {"has_aws_ids": True}}
        data["cloudformation"] = aws_options.seal(tx, stack["project_id"], options)
    if not (secrets := list(secrets_in(data))):
        return data
    sealed = tx.seal(secrets, f"{_SEALED} {stack['project_id']}")
    return {**masked(data), _SEALED: b64encode(sealed).decode()}


def _unmask(tx: Transaction, project_id: str, data: Json) -> None:
    """Restore the hidden values in exported data, wherever they are still masked.

    Raises:
        StackValidationFailed: the data was not exported from this project.
    """
    try:
        secrets = tx.open(b64decode(data[_SEALED]), f"{_SEALED} {project_id}")
    except (ValueError, TypeError, UnsealError) as error:
        reason = "they are not from this project; remove them and give the hidden parameters again"
        raise StackValidationFailed(reason, "adopt_stack_data", _SEALED) from error
    for (*above, key), value in secrets:
        parent = pick(data, above)
        if pick(parent, [key]) == HIDDEN:
            parent[int(key) if isinstance(parent, list) else str(key)] = value


def _resource_data(row: StackResource) -> Json:
    return {
        "name": row.name,
        "type": row.type,
        "resource_id": row.thing_id,
        "resource_data": dict(row.state.memory),
        "action": row.action,
        "status": row.status,
        "metadata": {},
    }


async def export_stack(state: Orchestration, call: Call[None]) -> ResponseBody:
    """Export a stack's data."""
    return await state.read(_export, await find_stack(state, call))


async def abandon_stack(state: Orchestration, call: Call[None]) -> ResponseBody:
    """Abandon a stack: delete it, but keep its physical resources."""
    stack = await find_stack(state, call)

    def run(transaction: Transaction) -> Json:
        fresh = stack_of(transaction, call)
        stacks.check_idle(fresh)
        check_unprotected(fresh)
        exports.check_delete(transaction, state.clients.region, fresh["project_id"], fresh["id"])
        data = _export(transaction, fresh)
        stacks.forget(transaction, table.c.id == fresh["id"])
        return data

    data = await state.write(run)
    with trio.CancelScope(shield=True, deadline=trio.current_time() + 5):
        await release(state.clients.identity, stacks.rights_of(stack))
    return data


def _check_unmasked(data: Json, parameters: Mapping[str, Any]) -> None:
    """Reject adoption data in which a hidden parameter is still masked."""
    for section in ("parameters", "parameter_defaults"):
        values = pick(data, ["environment", section])
        for name, value in values.items() if isinstance(values, dict) else ():
            if value == HIDDEN and name not in parameters:
                reason = f"the hidden parameter {name} is masked; give its value again"
                raise StackValidationFailed(reason, "adopt_stack_data")


def adopted(
    tx: Transaction, project_id: str, body: NewStack
) -> tuple[NewStack, dict[str, Mapping[str, Any]]]:
    """Return the request completed from its `adopt_stack_data`, and the resources to adopt by name.

    Raises:
        StackValidationFailed: `adopt_stack_data` is malformed.
    """
    written = body.adopt_stack_data
    if not written:
        return body, {}
    data = read(written, {}) if isinstance(written, str) else written
    if not isinstance(data, dict) or not isinstance(data.get("resources"), dict):
        raise StackValidationFailed(
            "it must be the output of a stack export or abandon", "adopt_stack_data"
        )
    if _SEALED in data:
        _unmask(tx, project_id, data)
    things: dict[str, Mapping[str, Any]] = {}
    for name, entry in data["resources"].items():
        if not isinstance(entry, dict):
            raise StackValidationFailed("it must be a mapping", "adopt_stack_data", name)
        if entry.get("resource_id"):
            memory = entry.get("resource_data") or {}
            if not isinstance(memory, dict):
                raise StackValidationFailed(
                    "resource_data must be a mapping", "adopt_stack_data", name
                )
            things[name] = {"id": str(entry["resource_id"]), "memory": memory}
    if not body.environment:
        _check_unmasked(data, body.parameters or {})
    changes = {
        "template": body.template or data.get("template"),
        "files": body.files or data.get("files"),
        "environment": body.environment or data.get("environment"),
        "cloudformation": data.get("cloudformation", ""),
        "disable_rollback": True,  # a rollback would delete the adopted resources
    }
    try:
        return NewStack.model_validate({**body.model_dump(), **changes}), things
    except ValidationError as error:
        member = error.errors(include_input=False)[0]["loc"][0]
        raise StackValidationFailed("it has the wrong type", "adopt_stack_data", member) from error


_GET: Final = "orchestration:get_stack"
ROUTES: Final = (
    Route("GET", f"{ONE}/export", export_stack, _GET),
    Route("DELETE", f"{ONE}/abandon", abandon_stack, "orchestration:delete_stack"),
)
