"""Read-only actions on stacks, resources, events, templates and exports."""

from __future__ import annotations

import json
from typing import Any, Final

from sqlalchemy import select

from atoll.quotas import limit_of
from atoll.times import parse_time
from orchestration import model
from orchestration.cloudformation import reviews
from orchestration.cloudformation.context import Account, ActionResult, reads
from orchestration.cloudformation.errors import CloudFormationError
from orchestration.cloudformation.forms import (
    EstimateCost,
    ListImports,
    ListStacks,
    Nothing,
    OfAnyStack,
    OfResource,
    OfStack,
    TemplateSummary,
)
from orchestration.cloudformation.requests import tags_of, validate
from orchestration.cloudformation.states import (
    REVIEW,
    reason_of,
    resource_status,
    status_of,
    translate,
)
from orchestration.engine.blueprint import definition_or_none
from orchestration.engine.planner import StackResource
from orchestration.model import (
    SUMMARY,
    ChangeSetRow,
    EventRow,
    ResourceRow,
    StackRow,
    StackSummaryRow,
)
from orchestration.model import events as event_table
from orchestration.model import stacks as table
from orchestration.resources.aws.ec2 import Ec2Type
from orchestration.service import exports, resources, stacks
from orchestration.service.events import STACK_TYPE
from orchestration.service.transaction import Transaction
from orchestration.template.capabilities import required_capabilities
from orchestration.template.parameters import Parameter
from orchestration.template.secrecy import masked
from orchestration.template.template import parse
from orchestration.template.values import as_text

EVENTS_MAX: Final = 1000


def _summary(account: Account, stack: StackSummaryRow) -> dict[str, Any]:
    view = {
        "StackId": account.arn(stack),
        "StackName": stack["name"],
        "StackStatus": status_of(stack),
        "StackStatusReason": reason_of(stack["reason"]),
        "CreationTime": stack["created_at"],
        "LastUpdatedTime": stack["updated_at"] or None,
        "DeletionTime": stack["deleted_at"] or None,
    }
    return {name: value for name, value in view.items() if value is not None}


def _in_review(account: Account, row: ChangeSetRow) -> dict[str, Any]:
    return {
        "StackId": account.review_arn(row),
        "StackName": row["stack_name"],
        "StackStatus": REVIEW,
        "CreationTime": row["created_at"],
    }


async def _all_in_review(account: Account) -> list[dict[str, Any]]:
    rows = await account.state.read(reviews.in_review, account.project_id)
    return [_in_review(account, row) for row in rows]


async def _details(account: Account, stack: StackRow) -> dict[str, Any]:
    parameters = []
    outputs: dict[str, tuple[str, str]] = {}
    definition = await definition_or_none(account.state, stack)
    inputs, settings = definition.inputs if definition else None, stack["aws"] or {}
    aws = (inputs and inputs.aws) or {}
    if definition is not None:
        declared = definition.template.parameters
        for name, value in definition.values.items():
            text = as_text(declared[name].shown(value))
            resolved = aws.get("resolved", {}).get(text) if declared[name].is_from_ssm else None
            parameters.append(
                {"ParameterKey": name, "ParameterValue": text, "ResolvedValue": resolved}
            )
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
    parent = (
        await account.state.read(stacks.get, stack["parent_id"]) if stack["parent_id"] else None
    )
    return {
        **_summary(account, stack),
        "Description": stack["about"],
        "Parameters": parameters,
        "Outputs": entries,
        "DisableRollback": bool(stack["keeps_failures"]),
        "TimeoutInMinutes": stack["timeout_min"],
        "Capabilities": aws.get("capabilities", []),
        "RoleARN": settings.get("role_arn"),
        "ParentId": parent and account.arn(parent),
        "NotificationARNs": [],
        "Tags": [{"Key": key, "Value": value} for key, value in tags_of(stack, inputs).items()],
        "EnableTerminationProtection": settings.get("is_protected", False),
        "DriftInformation": {"StackDriftStatus": "NOT_CHECKED"},
    }


async def describe_stacks(account: Account, params: OfAnyStack) -> ActionResult:
    """Show one stack, or all stacks of the project."""
    if review := await account.review(params.stack_name):
        return {"Stacks": [_in_review(account, review)]}
    if params.stack_name:
        return {"Stacks": [await _details(account, await account.find(params.stack_name))]}
    mine = (table.c.project_id == account.project_id) & (table.c.deleted_at == "")
    entries = []
    for row in await account.state.read(Transaction.rows, select(table.c.id).where(mine)):
        stack = await account.state.read(stacks.get, row["id"])  # one template at a time
        if stack is not None:
            entries.append(await _details(account, stack))
    return {"Stacks": entries + await _all_in_review(account)}


async def list_stacks(account: Account, params: ListStacks) -> ActionResult:
    """List stacks, including recently deleted ones."""
    mine = select(*SUMMARY).where(table.c.project_id == account.project_id)
    newest = mine.order_by(table.c.created_at.desc())
    rows = await account.state.read(lambda tx: tx.rows(newest, StackSummaryRow))
    statuses = params.stack_status_filter
    entries = [
        _summary(account, stack) for stack in rows if not statuses or status_of(stack) in statuses
    ]
    if not statuses or REVIEW in statuses:
        entries = await _all_in_review(account) + entries
    return {"StackSummaries": entries}


async def describe_stack_events(account: Account, params: OfStack) -> ActionResult:
    """Show a stack's events, newest first."""
    if await account.review(params.stack_name):
        return {"StackEvents": []}
    stack = await account.find(params.stack_name)
    mine = select(event_table).where(event_table.c.stack_id == stack["id"])
    latest = mine.order_by(event_table.c.number.desc()).limit(EVENTS_MAX)
    rows = await account.state.read(lambda tx: tx.rows(latest, EventRow))
    entries = [
        {
            "StackId": account.arn(stack),
            "EventId": row["id"],
            "StackName": stack["name"],
            "LogicalResourceId": row["name"],
            "PhysicalResourceId": account.arn(stack)
            if row["thing_id"] == stack["id"]
            else row["thing_id"],
            "ResourceType": _type(row["type"]),
            "Timestamp": row["created_at"],
            "ResourceStatus": status,
            "ResourceStatusReason": reason_of(row["reason"]),
        }
        for status, row in translate(rows[::-1], stack["id"])
    ]
    return {"StackEvents": entries[::-1]}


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
    reference = row.resource_type.reference(row.thing_id, row.state.attributes)
    return {
        "LogicalResourceId": row.name,
        "PhysicalResourceId": (isinstance(row.resource_type, Ec2Type) and reference)
        or row.thing_id,
        "ResourceType": row.type,
        "ResourceStatus": resource_status(row.action, row.status),
        "ResourceStatusReason": reason_of(row.reason),
        "DriftInformation": {"StackResourceDriftStatus": "NOT_CHECKED"},
        "LastUpdatedTimestamp": kept["updated_at"],
    }


async def describe_stack_resources(account: Account, params: OfResource) -> ActionResult:
    """Show the resources of a stack."""
    stack, rows, kept = await _rows(account, params)
    of = {"StackName": stack["name"], "StackId": account.arn(stack)}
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
    of = {"StackName": stack["name"], "StackId": account.arn(stack)}
    view = {**of, **_resource(row, kept[row.id]), **metadata}
    if params.content_type:  # in JSON, a time is a number
        view["LastUpdatedTimestamp"] = parse_time(view["LastUpdatedTimestamp"])
    return {"StackResourceDetail": view}


async def list_stack_resources(account: Account, params: OfStack) -> ActionResult:
    """List the resources of a stack."""
    _, rows, kept = await _rows(account, OfResource(stack_name=params.stack_name))
    return {"StackResourceSummaries": [_resource(row, kept[row.id]) for row in rows]}


async def get_template(account: Account, params: OfStack) -> ActionResult:
    """Show the template of a stack."""
    if await account.review(params.stack_name):
        return {"TemplateBody": "", "StagesAvailable": []}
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
    await validate(account, written)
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
        {**_parameter(one), "ParameterType": one.aws_type or one.type}
        for one in template.parameters.values()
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
                entries.append(
                    {"ExportingStackId": account.arn(stack), "Name": name, "Value": value}
                )
        return entries

    return {"Exports": await account.state.read(run)}


async def list_imports(account: Account, params: ListImports) -> ActionResult:
    """List the stacks that import an export."""
    arguments = account.region, account.project_id, params.export_name
    if not (names := await account.state.read(exports.importers, *arguments)):
        message = f"Export '{params.export_name}' is not imported by any stack."
        raise CloudFormationError("ValidationError", message)
    return {"Imports": names}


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
    reads("ListImports", list_imports, ListImports),
    reads("DescribeAccountLimits", describe_account_limits, OfAnyStack),
)
