"""Translates a request to create or update a stack into one for Heat's API, and sends it."""

from __future__ import annotations

from functools import partial
from typing import Any

from atoll.json_types import Json
from orchestration.cloudformation.context import Account, values
from orchestration.cloudformation.errors import CloudFormationError
from orchestration.cloudformation.forms import StackRequest
from orchestration.cloudformation.stack_policy import DELETE, MODIFY, REPLACE, StackPolicy, matches
from orchestration.cloudformation.states import status_of
from orchestration.model import AwsSettings, StackRow
from orchestration.resources.aws.parameters import with_lookups
from orchestration.service import aws_options, resources
from orchestration.service.aws_options import AwsOptions
from orchestration.template.design import AwsInputs, StackIdentity, StackInputs
from orchestration.template.template import parse

OPTIONS = "options"
"""The key of a request's `AwsOptions`, until `send` encrypts them."""


async def heat_request(
    account: Account, params: StackRequest, stack: StackRow | None = None, new_id: str = ""
) -> Json:
    """Return the body of a request that updates a stack, or creates one with `new_id`."""
    former = await account.inputs(stack) if stack else None
    if former is None and params.use_previous_template:
        raise CloudFormationError("ValidationError", "There is no previous template.")
    if params.use_previous_template and (params.template_body or params.template_url):
        raise CloudFormationError(
            "ValidationError", "Give either a template or UsePreviousTemplate."
        )
    compute = partial(account.state.compute, account.project_id)
    identity = StackIdentity(
        name=stack["name"] if stack else params.stack_name,
        id=stack["id"] if stack else new_id,
        project_id=account.project_id,
        region=account.region,
    )
    settings = await account.role_settings(params.role_arn, identity.aws_arn)
    inputs = StackInputs(
        template=await account.template(params, former),
        parameters=await compute(values, params.parameters, former),
        defaults=former.defaults if former else {},
        aws=_aws_inputs(account, params, stack, former),
    )
    if params.resource_types is not None:
        await compute(_check_types, inputs, params.resource_types)
    client = account.acting_for(stack, settings).client
    aws = await with_lookups(inputs, identity, client.aws, compute)
    options: AwsOptions = {"inputs": aws, "settings": settings}
    options["tags"] = [f"{key}={value}" for key, value in aws["tags"].items()]
    body: Json = {"template": inputs.template, "parameters": inputs.parameters, OPTIONS: options}
    body["disable_rollback"] = params.disable_rollback
    if former is None:
        settings["has_aws_ids"], options["stack_id"] = True, new_id
        return body | {"stack_name": params.stack_name}
    # A stack that was created through Heat keeps its environment.
    environment = {"parameter_defaults": former.defaults, "resource_registry": former.registry}
    return body | {"files": dict(former.files), "environment": environment}


def new_inputs(account: Account) -> AwsInputs:
    """Return the inputs that select the types and pseudo parameters of a new stack."""
    return {
        "has_aws_ids": True,
        "uses_ec2": "ec2" in account.state.clients.operations,
        "checks_users": True,
        "region": "" if account.client.region == account.region else account.client.region,
    }


async def validate(account: Account, template: Any) -> None:
    """Validate a template as for a new stack, without parameter values or lookups."""
    options: AwsOptions = {"inputs": new_inputs(account)}
    sealed = await account.state.read(aws_options.seal, account.project_id, options)
    await account.heat("POST", "validate", {"template": template, "cloudformation": sealed})


def _aws_inputs(
    account: Account, params: StackRequest, stack: StackRow | None, former: StackInputs | None
) -> AwsInputs:
    old = new_inputs(account)
    tags = {tag.key: tag.value for tag in params.tags}
    if stack and former:
        old = former.aws or {}
        tags = tags if "tags" in params.model_fields_set else tags_of(stack, former)
    return {
        "has_aws_ids": old.get("has_aws_ids", False),
        "uses_ec2": old.get("uses_ec2", False),
        "checks_users": old.get("checks_users", False),
        "region": old.get("region", ""),
        "tags": tags,
        "capabilities": list(params.capabilities),
        "deletes_new": params.retain_except_on_create,
    }


def tags_of(stack: StackRow, inputs: StackInputs | None) -> dict[str, str]:
    """Return a stack's tags. Heat's API stores each as the string `key=value`."""
    if inputs and inputs.aws and inputs.aws.get("has_aws_ids") and "tags" in inputs.aws:
        return dict(inputs.aws["tags"])
    return {key: value for key, _, value in (tag.partition("=") for tag in stack["tags"])}


def _check_types(inputs: StackInputs, allowed: list[str]) -> None:
    for resource in parse(inputs.template).resources.values():
        if not matches(allowed, resource.type):
            message = f"Resource type {resource.type} is not allowed by parameter ResourceTypes."
            raise CloudFormationError("ValidationError", message)


def with_inputs(body: Json, changes: AwsInputs) -> Json:
    """Return a request with some of its `AwsInputs` changed."""
    if OPTIONS not in body:  # the change set of an earlier release
        return body
    return body | {OPTIONS: {**body[OPTIONS], "inputs": {**body[OPTIONS]["inputs"], **changes}}}


async def send(
    account: Account,
    method: str,
    stack: StackRow | None,
    body: Json,
    suffix: str = "",
    headers: dict[str, str] | None = None,
) -> Any:
    """Send a request for a stack, or for a new one, with the rights of its role if it has one."""
    body = dict(body)
    options: AwsOptions = body.pop(OPTIONS, {})
    body["cloudformation"] = await account.state.read(aws_options.seal, account.project_id, options)
    settings: AwsSettings = options.get("settings", {})
    path = path_of(stack) if stack else "stacks"
    return await account.acting_for(stack, settings).heat(method, path + suffix, body, headers)


def path_of(stack: StackRow) -> str:
    """Return a stack's path in Heat's API."""
    return f"stacks/{stack['name']}/{stack['id']}"


def check_updatable(account: Account, stack: StackRow) -> None:
    """Refuse to update a stack that is busy or deleted, or whose creation was rolled back."""
    status = status_of(stack)
    is_failed = status.startswith(("ROLLBACK", "DELETE"))
    # Earlier releases updated their stacks in these states too.
    if "IN_PROGRESS" in status or (is_failed and (stack["aws"] or {}).get("has_aws_ids")):
        message = f"Stack:{account.arn(stack)} is in {status} state and can not be updated."
        raise CloudFormationError("ValidationError", message)


def is_unchanged(body: Json, stack: StackRow, former: StackInputs) -> bool:
    """Return whether a request has the stack's template, parameters, tags and values from SSM."""
    aws, resolved = body[OPTIONS]["inputs"], (former.aws or {}).get("resolved", {})
    desired = body["template"], body["parameters"], aws["tags"], aws["resolved"]
    return desired == (former.template, former.parameters, tags_of(stack, former), resolved)


async def under_policy(account: Account, stack: StackRow, body: Json, text: str = "") -> Json:
    """Return a request in which the engine enforces a stack policy; by default the stack's own.

    Raises:
        CloudFormationError: the update would delete a protected resource.
    """
    if not (text := text or (stack["aws"] or {}).get("policy", "")):
        return body
    policy = StackPolicy.parse(text)
    preview = await send(account, "PUT", stack, body, "/preview")
    for entry in preview["resource_changes"]["deleted"]:
        if not policy.allows(DELETE, name := entry["resource_name"], entry["resource_type"]):
            message = f"Action denied by stack policy: {DELETE} of LogicalResourceId/{name}."
            raise CloudFormationError("ValidationError", message)
    rows = await account.state.read(resources.of_stack, stack["id"])

    def denied() -> dict[str, list[str]]:
        words = {"update": MODIFY, "replace": REPLACE}
        return {
            row.name: [word for word in words if not policy.allows(words[word], row.name, row.type)]
            for row in rows
        }

    return with_inputs(body, {"denied": await account.state.compute(account.project_id, denied)})
