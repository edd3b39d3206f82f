"""Actions that create, update and delete stacks."""

from __future__ import annotations

from functools import partial
from typing import Any, Final

from atoll.json_types import Json
from orchestration.cloudformation.capabilities import check_capabilities
from orchestration.cloudformation.context import (
    Account,
    Answer,
    changes,
    stack_arn,
    values,
)
from orchestration.cloudformation.errors import CloudFormationError
from orchestration.cloudformation.forms import (
    CreateStack,
    DeleteStack,
    OfStack,
    Signal,
    UpdateStack,
    Wanted,
)
from orchestration.cloudformation.request_tokens import once
from orchestration.model import StackRow
from orchestration.template.design import Given
from orchestration.template.template import parse

NOTHING_TO_DO: Final = "No updates are to be performed."


async def heat_request(account: Account, asked: Wanted, former: Given | None = None) -> Json:
    """Translate a CloudFormation request into the body of a request to Heat's API."""
    if former is None and asked.use_previous_template:
        raise CloudFormationError("ValidationError", "There is no previous template.")
    if asked.use_previous_template and (asked.template_body or asked.template_url):
        raise CloudFormationError(
            "ValidationError", "Give either a template or UsePreviousTemplate."
        )
    body = {
        "template": await account.template(asked, former),
        "parameters": await account.state.compute(
            account.project_id, values, asked.parameters, former
        ),
        "disable_rollback": asked.disable_rollback,
    }
    if asked.capabilities:  # unlike AWS, earlier releases let callers omit them
        template = await account.state.compute(account.project_id, parse, body["template"])
        check_capabilities(template, asked.capabilities)
    if former:  # a stack that was created through Heat keeps its environment
        environment = {"parameter_defaults": former.defaults, "resource_registry": former.types}
        body |= {"files": dict(former.files), "environment": environment}
    if "tags" in asked.model_fields_set:  # otherwise they stay
        body["tags"] = [f"{one.key}={one.value}" for one in asked.tags]
    return body


async def create_stack(account: Account, asked: CreateStack) -> Answer:
    """Create a stack."""
    await once(account, asked.stack_name, asked, partial(_create, account, asked))
    return {"StackId": stack_arn(await account.find(asked.stack_name))}


async def _create(account: Account, asked: CreateStack) -> None:
    body = await heat_request(account, asked) | {"stack_name": asked.stack_name}
    if asked.timeout_in_minutes:
        body["timeout_mins"] = asked.timeout_in_minutes
    if asked.on_failure:
        body["disable_rollback"] = asked.on_failure == "DO_NOTHING"
    await account.heat("POST", "stacks", body)


def path_of(stack: StackRow) -> str:
    """Return a stack's path in Heat's API."""
    return f"stacks/{stack['name']}/{stack['id']}"


async def planned_changes(account: Account, stack: StackRow, body: Json) -> list[dict[str, Any]]:
    """Preview an update, and return its changes as entries of a change set."""
    told = await account.heat("PUT", f"{path_of(stack)}/preview", body)
    found = []
    for name, action, replaces in (
        ("added", "Add", None),
        ("updated", "Modify", "False"),
        ("replaced", "Modify", "True"),
        ("deleted", "Remove", None),
    ):
        found += [change_of(action, one, replaces) for one in told["resource_changes"][name]]
    return found


def change_of(action: str, one: Json, replaces: str | None = None) -> dict[str, Any]:
    """Return an entry of Heat's preview as an entry of a change set."""
    change = {
        "Action": action,
        "LogicalResourceId": one["resource_name"],
        "PhysicalResourceId": one["physical_resource_id"],
        "ResourceType": one["resource_type"],
    }
    replaces = "Conditional" if one.get("may_be_replaced") else replaces
    return {
        "Type": "Resource",
        "ResourceChange": change if replaces is None else {**change, "Replacement": replaces},
    }


def is_unchanged(body: Json, stack: StackRow, former: Given) -> bool:
    """Return whether a request has the stack's current template, parameters and tags."""
    asked = body["template"], body["parameters"], body.get("tags", stack["tags"])
    return asked == (former.template, former.parameters, stack["tags"])


async def update_stack(account: Account, asked: UpdateStack) -> Answer:
    """Update a stack."""
    stack = await account.find(asked.stack_name)
    await once(account, stack["id"], asked, partial(_update, account, stack, asked))
    return {"StackId": stack_arn(stack)}


async def _update(account: Account, stack: StackRow, asked: UpdateStack) -> None:
    former = await account.given(stack)
    body = await heat_request(account, asked, former)
    if is_unchanged(body, stack, former) and not await planned_changes(account, stack, body):
        raise CloudFormationError("ValidationError", NOTHING_TO_DO)
    await account.heat("PUT", path_of(stack), body)


async def delete_stack(account: Account, asked: DeleteStack) -> Answer:
    """Delete a stack; succeeds if it does not exist."""
    try:
        stack = await account.find(asked.stack_name)
    except CloudFormationError:
        return {}
    await once(account, stack["id"], asked, partial(account.heat, "DELETE", path_of(stack)))
    return {}


async def cancel_update_stack(account: Account, asked: OfStack) -> Answer:
    """Cancel the update in progress, and roll the stack back."""
    stack = await account.find(asked.stack_name)
    cancel = partial(account.heat, "POST", f"{path_of(stack)}/actions", {"cancel_update": None})
    await once(account, stack["id"], asked, cancel)
    return {}


async def signal_resource(account: Account, asked: Signal) -> Answer:
    """Signal a resource."""
    stack = await account.find(asked.stack_name)
    path = f"{path_of(stack)}/resources/{asked.logical_resource_id}/signal"
    await account.heat("POST", path, {"id": asked.unique_id, "status": asked.status})
    return {}


ROUTES: Final = (
    changes("CreateStack", create_stack, CreateStack),
    changes("UpdateStack", update_stack, UpdateStack),
    changes("DeleteStack", delete_stack, DeleteStack),
    changes("CancelUpdateStack", cancel_update_stack, OfStack),
    changes("SignalResource", signal_resource, Signal),
)
