"""Read-only actions on stacks, resources, events, templates and exports."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, Final

from sqlalchemy import select

from atoll.quotas import limit_of
from orchestration import model
from orchestration.cloudformation.capabilities import required_capabilities
from orchestration.cloudformation.context import Account, ActionResult, reads, stack_arn
from orchestration.cloudformation.errors import CloudFormationError
from orchestration.cloudformation.forms import (
    EstimateCost,
    ListStacks,
    Nothing,
    OfAnyStack,
    OfResource,
    OfStack,
    TemplateSummary,
)
from orchestration.engine.blueprint import definition_or_none
from orchestration.engine.planner import Action, StackResource
from orchestration.model import SUMMARY, EventRow, ResourceRow, StackRow, StackSummaryRow
from orchestration.model import events as event_table
from orchestration.model import stacks as table
from orchestration.service import resources, stacks
from orchestration.service.events import STACK_TYPE
from orchestration.service.transaction import Transaction
from orchestration.template.parameters import Parameter
from orchestration.template.secrecy import masked
from orchestration.template.template import parse
from orchestration.template.values import as_text

EVENTS_MAX: Final = 1000
_AWS_STATUS: Final[Mapping[tuple[str, str], str]] = {
    (Action.CHECK, ""): "UPDATE",
    (Action.ADOPT, ""): "IMPORT",
    (Action.ROLLBACK, Action.UPDATE): "UPDATE_ROLLBACK",
}


def status_of(stack: StackSummaryRow) -> str:
    """Return a stack's status under CloudFormation's name."""
    action = _AWS_STATUS.get((stack["action"], stack["undone"]), stack["action"])
    return f"{action}_{stack['status']}"


def _summary(stack: StackSummaryRow) -> dict[str, Any]:
    view = {
        "StackId": stack_arn(stack),
        "StackName": stack["name"],
        "StackStatus": status_of(stack),
        "StackStatusReason": stack["reason"],
        "CreationTime": stack["created_at"],
        "LastUpdatedTime": stack["updated_at"] or None,
        "DeletionTime": stack["deleted_at"] or None,
    }
    return {name: value for name, value in view.items() if value is not None}


async def _details(account: Account, stack: StackRow) -> dict[str, Any]:
    parameters = []
    outputs: dict[str, tuple[str, str]] = {}
    definition = await definition_or_none(account.state, stack)
    if definition is not None:
        declared = definition.template.parameters
        for name, value in definition.values.items():
            text = as_text(declared[name].shown(value))
            parameters.append({"ParameterKey": name, "ParameterValue": text})
        outputs = {
            name: (entry.about, definition.export(name))
            for name, entry in definition.outputs().items()
        }
    entries = []
    values, _ = await account.state.read(stacks.output_views, stack)
    for name, value in values.items():
        about, export = outputs.get(name, ("", ""))
        entry = {"OutputKey": name, "OutputValue": as_text(value)}
        entry |= {"Description": masked(about)} if about else {}
        entries.append(entry | ({"ExportName": export} if export else {}))
    return {
        **_summary(stack),
        "Description": stack["about"],
        "Parameters": parameters,
        "Outputs": entries,
        "DisableRollback": bool(stack["keeps_failures"]),
        "TimeoutInMinutes": stack["timeout_min"],
        "Capabilities": [],
        "NotificationARNs": [],
        "Tags": _tags(stack),
        "EnableTerminationProtection": False,
        "DriftInformation": {"StackDriftStatus": "NOT_CHECKED"},
    }


def _tags(stack: StackRow) -> list[dict[str, str]]:
    """Return a stack's tags as pairs; Heat stores each as the string `key=value`."""
    pairs = (one.partition("=") for one in stack["tags"])
    return [{"Key": key, "Value": value} for key, _, value in pairs]


async def describe_stacks(account: Account, params: OfAnyStack) -> ActionResult:
    """Show one stack, or all stacks of the project."""
    if params.stack_name:
        return {"Stacks": [await _details(account, await account.find(params.stack_name))]}
    mine = (table.c.project_id == account.project_id) & (table.c.deleted_at == "")
    entries = []
    for row in await account.state.read(Transaction.rows, select(table.c.id).where(mine)):
        stack = await account.state.read(stacks.get, row["id"])  # one template at a time
        if stack is not None:
            entries.append(await _details(account, stack))
    return {"Stacks": entries}


async def list_stacks(account: Account, params: ListStacks) -> ActionResult:
    """List stacks, including recently deleted ones."""
    mine = select(*SUMMARY).where(table.c.project_id == account.project_id)
    newest = mine.order_by(table.c.created_at.desc())
    rows = await account.state.read(lambda tx: tx.rows(newest, StackSummaryRow))
    statuses = params.stack_status_filter
    entries = [_summary(stack) for stack in rows if not statuses or status_of(stack) in statuses]
    return {"StackSummaries": entries}


async def describe_stack_events(account: Account, params: OfStack) -> ActionResult:
    """Show a stack's events, newest first."""
    stack = await account.find(params.stack_name)
    mine = select(event_table).where(event_table.c.stack_id == stack["id"])
    latest = mine.order_by(event_table.c.number.desc()).limit(EVENTS_MAX)
    entries = [
        {
            "StackId": stack_arn(stack),
            "EventId": row["id"],
            "StackName": stack["name"],
            "LogicalResourceId": row["name"],
            "PhysicalResourceId": stack_arn(stack)
            if row["type"] == STACK_TYPE
            else row["thing_id"],
            "ResourceType": _type(row["type"]),
            "Timestamp": row["created_at"],
            "ResourceStatus": f"{row['action']}_{row['status']}",
            "ResourceStatusReason": row["reason"],
        }
        for row in await account.state.read(lambda tx: tx.rows(latest, EventRow))
    ]
    return {"StackEvents": entries}


def _type(name: str) -> str:
    return "AWS::CloudFormation::Stack" if name == STACK_TYPE else name


async def _rows(
    account: Account, params: OfResource
) -> tuple[StackRow, list[StackResource], dict[str, ResourceRow]]:
    if params.physical_resource_id:
        raise CloudFormationError(
            "ValidationError", "PhysicalResourceId is not supported; give the StackName."
        )
    stack = await account.find(params.stack_name)

    def run(transaction: Transaction) -> tuple[list[StackResource], dict[str, ResourceRow]]:
        rows = [one for one in resources.of_stack(transaction, stack["id"]) if not one.is_former]
        kept = transaction.by_id(model.resources, (one.id for one in rows))
        return rows, kept

    rows, kept = await account.state.read(run)
    if params.logical_resource_id:
        rows = [row for row in rows if row.name == params.logical_resource_id]
        if not rows:
            name = params.logical_resource_id
            message = f"Resource {name} does not exist for stack {stack['name']}"
            raise CloudFormationError("ValidationError", message)
    return stack, rows, kept


def _resource(row: StackResource, kept: ResourceRow) -> dict[str, Any]:
    return {
        "LogicalResourceId": row.name,
        "PhysicalResourceId": row.thing_id,
        "ResourceType": row.type,
        "ResourceStatus": f"{row.action}_{row.status}",
        "ResourceStatusReason": row.reason,
        "DriftInformation": {"StackResourceDriftStatus": "NOT_CHECKED"},
        "LastUpdatedTimestamp": kept["updated_at"],
    }


async def describe_stack_resources(account: Account, params: OfResource) -> ActionResult:
    """Show the resources of a stack."""
    stack, rows, kept = await _rows(account, params)
    of = {"StackName": stack["name"], "StackId": stack_arn(stack)}
    entries = []
    for row in rows:
        entry = _resource(row, kept[row.id])
        entries.append({**of, **entry, "Timestamp": entry.pop("LastUpdatedTimestamp")})
    for entry in entries:
        entry.pop("LastUpdatedTimestamp", None)
    return {"StackResources": entries}


async def describe_stack_resource(account: Account, params: OfResource) -> ActionResult:
    """Show a resource of a stack."""
    stack, rows, kept = await _rows(account, params)
    if not params.logical_resource_id:
        raise CloudFormationError("ValidationError", "LogicalResourceId is missing.")
    (row,) = rows
    metadata = {"Metadata": json.dumps(kept[row.id]["extra_metadata"])}
    of = {"StackName": stack["name"], "StackId": stack_arn(stack)}
    return {"StackResourceDetail": {**of, **_resource(row, kept[row.id]), **metadata}}


async def list_stack_resources(account: Account, params: OfStack) -> ActionResult:
    """List the resources of a stack."""
    _, rows, kept = await _rows(account, OfResource(stack_name=params.stack_name))
    return {"StackResourceSummaries": [_resource(row, kept[row.id]) for row in rows]}


async def get_template(account: Account, params: OfStack) -> ActionResult:
    """Show the template of a stack."""
    written = masked((await account.inputs(await account.find(params.stack_name))).template)
    text = written if isinstance(written, str) else json.dumps(written)
    return {"TemplateBody": text, "StagesAvailable": ["Original"]}


def _parameter(parameter: Parameter) -> dict[str, Any]:
    view: dict[str, Any] = {"ParameterKey": parameter.name, "NoEcho": parameter.is_hidden}
    if parameter.has_default and not parameter.is_hidden:
        view["DefaultValue"] = as_text(parameter.shown(parameter.default))
    return {**view, "Description": masked(parameter.about)}


async def validate_template(account: Account, params: TemplateSummary) -> ActionResult:
    """Validate a template, and show its parameters."""
    written = await account.template(params)
    await account.heat("POST", "validate", {"template": written})
    template = await account.state.compute(account.project_id, parse, written)
    parameters = [_parameter(one) for one in template.parameters.values()]
    return {
        "Parameters": parameters,
        "Description": template.about,
        "Capabilities": required_capabilities(template),
    }


async def get_template_summary(account: Account, params: TemplateSummary) -> ActionResult:
    """Show the parameters and resource types of a template, or of a stack's template."""
    former = None
    if params.stack_name:
        former = await account.inputs(await account.find(params.stack_name))
    template = await account.state.compute(
        account.project_id, parse, await account.template(params, former)
    )
    parameters = [
        {**_parameter(one), "ParameterType": one.type} for one in template.parameters.values()
    ]
    types = sorted({one.type for one in template.resources.values()})
    return {
        "Parameters": parameters,
        "Description": masked(template.about),
        "Capabilities": required_capabilities(template),
        "ResourceTypes": types,
        "Version": "2010-09-09",
    }


async def estimate_template_cost(account: Account, params: EstimateCost) -> ActionResult:
    """Parse a template and return this service's URL; costs are not estimated."""
    await account.state.compute(account.project_id, parse, await account.template(params))
    return {"Url": account.state.url}


async def list_exports(account: Account, _params: Nothing) -> ActionResult:
    """List the exports of the project's stacks."""
    mine = (table.c.project_id == account.project_id) & (table.c.deleted_at == "")

    def run(transaction: Transaction) -> list[dict[str, str]]:
        entries = []
        for stack in transaction.rows(select(*SUMMARY).where(mine), StackSummaryRow):
            if not stack["exports"]:
                continue
            values, _ = stacks.output_views(transaction, transaction.get(table, stack["id"]))
            for name, output in stack["exports"].items():
                value = as_text(values.get(output))
                entries.append({"ExportingStackId": stack_arn(stack), "Name": name, "Value": value})
        return entries

    return {"Exports": await account.state.read(run)}


async def describe_account_limits(account: Account, _params: OfAnyStack) -> ActionResult:
    """Show the project's stack quota."""
    identity = account.state.clients.identity
    limits = await identity.quotas("orchestration", account.project_id)
    return {"AccountLimits": [{"Name": "StackLimit", "Value": limit_of(limits, "stacks")}]}


ROUTES: Final = (
    reads("DescribeStacks", describe_stacks, OfAnyStack),
    reads("ListStacks", list_stacks, ListStacks),
    reads("DescribeStackEvents", describe_stack_events, OfStack),
    reads("DescribeStackResource", describe_stack_resource, OfResource),
    reads("DescribeStackResources", describe_stack_resources, OfResource),
    reads("ListStackResources", list_stack_resources, OfStack),
    reads("GetTemplate", get_template, OfStack),
    reads("ValidateTemplate", validate_template, TemplateSummary),
    reads("GetTemplateSummary", get_template_summary, TemplateSummary),
    reads("EstimateTemplateCost", estimate_template_cost, EstimateCost),
    reads("ListExports", list_exports, Nothing),
    reads("DescribeAccountLimits", describe_account_limits, OfAnyStack),
)
