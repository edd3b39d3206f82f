"""Change sets: updates that are planned first, and executed only if the plan still holds."""

from __future__ import annotations

from functools import partial
from typing import Any, Final

from sqlalchemy import delete, insert, select, update

from orchestration.cloudformation.actions import (
    NO_UPDATES,
    change_of,
    heat_request,
    is_unchanged,
    path_of,
    planned_changes,
)
from orchestration.cloudformation.context import (
    Account,
    ActionResult,
    changes,
    reads,
    stack_arn,
)
from orchestration.cloudformation.errors import CloudFormationError
from orchestration.cloudformation.forms import (
    CreateChangeSet,
    ExecuteChangeSet,
    OfChangeSet,
    OfStack,
)
from orchestration.cloudformation.request_tokens import once
from orchestration.model import ChangeSetRow, StackRow
from orchestration.model import change_sets as table
from orchestration.service import stacks
from orchestration.service.transaction import Transaction

_NESTED: Final = "AWS::CloudFormation::Stack"
CHANGE_SETS_MAX: Final = 100
"""Maximum number of change sets in a project; the oldest are deleted first."""


async def create_change_set(account: Account, params: CreateChangeSet) -> ActionResult:
    """Preview the creation or update of a stack, and store it for later execution."""
    if params.change_set_type == "CREATE":
        stack, path = None, "stacks"
        body = await heat_request(account, params) | {"stack_name": params.stack_name}
        preview = await account.heat("POST", "stacks/preview", body)
        planned = [change_of("Add", one) for one in preview["stack"]["resources"]]
        is_empty = False
    else:
        stack = await account.find(params.stack_name)
        path = path_of(stack)
        former = await account.inputs(stack)
        body = await heat_request(account, params, former)
        planned = await planned_changes(account, stack, body)
        is_empty = not planned and is_unchanged(body, stack, former)
    status = {"status": "CREATE_COMPLETE", "execution": "AVAILABLE", "reason": ""}
    nested = (one["ResourceChange"]["ResourceType"] == _NESTED for one in planned)
    if params.include_nested_stacks and any(nested):
        raise CloudFormationError(
            "ValidationError", "Change sets of nested stacks are not supported."
        )
    request = {"path": path, "body": body, "revision": stack["revision"] if stack else None}
    if is_empty:
        status = {"status": "FAILED", "execution": "UNAVAILABLE", "reason": NO_UPDATES}

    def run(transaction: Transaction) -> str:
        id_ = transaction.new_id()
        row = {
            "id": id_,
            "name": params.change_set_name,
            "project_id": account.project_id,
            "stack_name": stack["name"] if stack else params.stack_name,
            "stack_id": stack["id"] if stack else "",
            "about": params.description,
            "changes": planned,
            "created_at": transaction.now(),
            "sealed_asked": transaction.seal(request, id_),
            **status,
        }
        same = (table.c.name == row["name"]) & (table.c.stack_name == row["stack_name"])
        mine = table.c.project_id == account.project_id
        if transaction.row(select(table.c.id).where(mine, same)):
            message = f"ChangeSet {params.change_set_name} already exists"
            raise CloudFormationError("AlreadyExistsException", message)
        transaction.connection.execute(insert(table).values(row))
        old = select(table.c.id).where(mine).order_by(table.c.created_at.desc(), table.c.id)
        expired = [one["id"] for one in transaction.rows(old.offset(CHANGE_SETS_MAX))]
        transaction.connection.execute(delete(table).where(table.c.id.in_(expired)))
        return id_

    id_ = await account.state.write(run)
    return {
        "Id": _arn(account, params.change_set_name, id_),
        "StackId": _stack_id(account, stack, params.stack_name),
    }


def _arn(account: Account, name: str, id_: str) -> str:
    return f"arn:openstack:heat::{account.project_id}:changeSet/{name}/{id_}"


def _stack_id(account: Account, stack: StackRow | None, name: str) -> str:
    """Return a stack's ARN, without the id part if the stack does not exist yet."""
    return stack_arn(stack) if stack else f"arn:openstack:heat::{account.project_id}:stacks/{name}"


async def _find(account: Account, params: OfChangeSet) -> ChangeSetRow:
    """Return a change set by its ARN, or by its name and its stack's name."""
    named = params.change_set_name
    is_it = table.c.id == named.rpartition("/")[2]
    if not named.startswith("arn:"):
        stack = params.stack_name
        if stack.startswith("arn:"):
            stack = stack.partition("stacks/")[2].partition("/")[0]
        is_it = (table.c.name == named) & (table.c.stack_name == stack)
    mine = table.c.project_id == account.project_id
    row = await account.state.read(lambda tx: next(iter(tx.where(table, mine, is_it)), None))
    if row is None:
        raise CloudFormationError("ChangeSetNotFound", f"ChangeSet [{named}] does not exist")
    return await account.state.read(_with_execution, row)


def _with_execution(tx: Transaction, row: ChangeSetRow) -> ChangeSetRow:
    """Return a change set, as OBSOLETE if its stack has had another action since."""
    if row["execution"] != "AVAILABLE" or not row["stack_id"]:
        return row
    stack = stacks.get(tx, row["stack_id"])
    revision = tx.open(row["sealed_asked"], row["id"]).get("revision")
    if stack is None:
        is_current = False
    elif revision is None:  # an earlier release created it
        is_current = stack["updated_at"] < row["created_at"]
    else:
        is_current = stack["revision"] == revision
    return row if is_current else {**row, "execution": "OBSOLETE"}


def _summary(account: Account, row: ChangeSetRow) -> dict[str, Any]:
    stack = f"arn:openstack:heat::{account.project_id}:stacks/{row['stack_name']}"
    view = {
        "ChangeSetName": row["name"],
        "ChangeSetId": _arn(account, row["name"], row["id"]),
        "StackId": f"{stack}/{row['stack_id']}" if row["stack_id"] else stack,
        "StackName": row["stack_name"],
        "Description": row["about"],
        "CreationTime": row["created_at"],
        "ExecutionStatus": row["execution"],
        "Status": row["status"],
    }
    return {**view, "StatusReason": row["reason"]} if row["reason"] else view


async def describe_change_set(account: Account, params: OfChangeSet) -> ActionResult:
    """Show a change set and its changes."""
    if params.include_property_values:
        raise CloudFormationError("ValidationError", "IncludePropertyValues is not supported.")
    row = await _find(account, params)
    return {**_summary(account, row), "Changes": row["changes"], "Capabilities": []}


async def list_change_sets(account: Account, params: OfStack) -> ActionResult:
    """List the change sets of a stack."""
    name = params.stack_name.partition("stacks/")[2].partition("/")[0] or params.stack_name
    mine = (table.c.project_id == account.project_id) & (table.c.stack_name == name)
    rows = await account.state.read(lambda tx: tx.where(table, mine))
    current = [await account.state.read(_with_execution, row) for row in rows]
    return {"Summaries": [_summary(account, row) for row in current]}


async def execute_change_set(account: Account, params: ExecuteChangeSet) -> ActionResult:
    """Execute a change set."""
    row = await _find(account, params)
    await once(account, row["stack_name"], params, partial(_execute, account, row, params))
    return {}


async def _execute(account: Account, row: ChangeSetRow, params: ExecuteChangeSet) -> None:
    if row["execution"] != "AVAILABLE":
        message = f"ChangeSet [{row['name']}] cannot be executed: it is {row['execution']}"
        raise CloudFormationError("InvalidChangeSetStatus", message)
    request = await account.state.read(Transaction.open, row["sealed_asked"], row["id"])
    body = request["body"] | ({"disable_rollback": True} if params.disable_rollback else {})
    if row["stack_id"]:
        stack = await account.find(row["stack_id"])
        # Without any update, a nested template or an import may have changed.
        if await planned_changes(account, stack, body) != row["changes"]:
            message = f"ChangeSet [{row['name']}] no longer describes what would happen"
            raise CloudFormationError("InvalidChangeSetStatus", message)
        revision = str(request.get("revision", stack["revision"]))
        await account.heat("PUT", request["path"], body, {stacks.REVISION_HEADER: revision})
    else:
        await account.heat("POST", request["path"], body)

    def run(transaction: Transaction) -> None:
        done = update(table).where(table.c.id == row["id"]).values(execution="EXECUTE_COMPLETE")
        transaction.connection.execute(done)

    await account.state.write(run)


async def delete_change_set(account: Account, params: OfChangeSet) -> ActionResult:
    """Delete a change set; succeeds if it does not exist."""
    try:
        row = await _find(account, params)
    except CloudFormationError:
        return {}

    def run(transaction: Transaction) -> None:
        transaction.connection.execute(delete(table).where(table.c.id == row["id"]))

    await account.state.write(run)
    return {}


ROUTES: Final = (
    changes("CreateChangeSet", create_change_set, CreateChangeSet),
    reads("DescribeChangeSet", describe_change_set, OfChangeSet),
    reads("ListChangeSets", list_change_sets, OfStack),
    changes("ExecuteChangeSet", execute_change_set, ExecuteChangeSet),
    changes("DeleteChangeSet", delete_change_set, OfChangeSet),
)
