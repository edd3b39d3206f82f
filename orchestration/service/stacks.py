"""Stacks in the tables: finding them, and beginning and ending what is done to them."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import asdict, replace
from typing import Any, Final, Literal, TypeAlias

from sqlalchemy import ColumnElement, delete, insert, select, update

from orchestration import model
from orchestration.engine.planner import Action, Status
from orchestration.errors import ActionInProgress, EntityNotFound, StackExists
from orchestration.model import SUMMARY, StackRow, StackSummaryRow, change_sets, stacks
from orchestration.service import events, tree
from orchestration.service.transaction import Transaction
from orchestration.service.trusts import Rights, read_rights
from orchestration.template.design import NOTHING, Given
from orchestration.template.secrecy import masked

TIMEOUT_MIN: Final = 60
"""How long an action may take, unless the user says else."""
REVISION_HEADER: Final = "x-atoll-stack-revision"
"""With this header, an update is refused unless the stack still has that revision."""

InputsColumn: TypeAlias = Literal["sealed_wanted", "sealed_settled"]


def given_of(
    tx: Transaction, stack: StackRow, column: InputsColumn = "sealed_wanted"
) -> Given | None:
    """Return what was given for a stack: what it is to be, or (`sealed_settled`) last was."""
    stored = tx.open(stack[column], stack["id"])
    return None if stored is None else Given(**{"is_lenient": True} | stored)


def stored(given: Given) -> dict[str, Any]:
    """Return what was given for a stack, as it is kept."""
    return asdict(given)


def rights_of(stack: StackRow) -> Rights:
    """Return the rights with which a stack is worked on."""
    return read_rights(stack["rights"])


def find(tx: Transaction, project_id: str, identity: str) -> StackRow:
    """Return a project's stack by its id, or by its name unless it is deleted.

    Raises:
        EntityNotFound: there is none.
    """
    mine = stacks.c.project_id == project_id
    found = tx.row(select(stacks).where(mine, stacks.c.id == identity), StackRow)
    if found is None:
        named = (stacks.c.name == identity) & (stacks.c.deleted_at == "")
        found = tx.row(select(stacks).where(mine, named), StackRow)
    if found is None:
        raise EntityNotFound("Stack", identity)
    return found


def get(tx: Transaction, stack_id: str) -> StackRow | None:
    """Return a stack by its id; None if there is none."""
    return tx.find(stacks, stack_id)


def create(
    tx: Transaction,
    given: Given,
    rights: Rights,
    *,
    stack_id: str,
    name: str,
    about: str = "",
    **facts: Any,
) -> StackRow:
    """Note a new stack, which is then made.

    Args:
        tx: the transaction.
        given: what it is to be.
        rights: with which it is made.
        stack_id: its new id.
        name: its name.
        about: what it is for.
        facts: further columns.

    Raises:
        StackExists: another stack of the project has the name.
    """
    mine = (stacks.c.project_id == rights.project_id) & (stacks.c.deleted_at == "")
    if tx.row(select(stacks.c.id).where(mine, stacks.c.name == name)):
        raise StackExists(name)
    row = {
        "id": stack_id,
        "name": name,
        "about": about,
        "project_id": rights.project_id,
        "created_at": tx.now(),
        "sealed_wanted": tx.seal(stored(given), stack_id),
        "timeout_min": TIMEOUT_MIN,
        **facts,
    }
    tx.connection.execute(insert(stacks).values(row))
    action = Action.ADOPT if given.things else Action.CREATE
    return begin(tx, _found(tx, stack_id), action, rights)


def begin(
    tx: Transaction,
    stack: StackRow,
    action: Action,
    rights: Rights | None = None,
    given: Given | None = None,
    **facts: Any,
) -> StackRow:
    """Begin an action on a stack; what was done to it before ends.

    Args:
        tx: the transaction.
        stack: its row.
        action: what is to be done.
        rights: with which; by default those that it has.
        given: what it is to be; by default what it was to be.
        facts: further columns.
    """
    minutes = int(facts.get("timeout_min", stack["timeout_min"]))
    changes = {
        "action": action,
        "status": Status.IN_PROGRESS,
        "reason": f"Stack {action.value} started",
        "undone": "",
        "cause": "",
        "revision": stack["revision"] + 1,
        "deadline_ms": tx.now_ms + minutes * 60_000,
        **facts,
    }
    if action not in (Action.CREATE, Action.ADOPT):
        changes["updated_at"] = tx.now()
    if rights is not None:
        changes["rights"] = rights.stored()
        if stack["rights"].get("is_own"):
            changes["former_rights"] = [*stack["former_rights"], stack["rights"]]
    if given is not None:
        changes["sealed_wanted"] = tx.seal(stored(given), stack["id"])
    events.prune(tx, stack["id"])
    return change(tx, stack["id"], changes)


def change(tx: Transaction, stack_id: str, changes: Mapping[str, Any]) -> StackRow:
    """Change a stack, and note its new state."""
    tx.connection.execute(update(stacks).where(stacks.c.id == stack_id).values(changes))
    stack = _found(tx, stack_id)
    events.record_stack(tx, stack)
    tx.stale.add(stack_id)
    if stack["parent_id"]:
        tx.stale.add(stack["parent_id"])
    return stack


def update_silently(tx: Transaction, stack_id: str, changes: Mapping[str, Any]) -> None:
    """Change what is nobody's business."""
    tx.connection.execute(update(stacks).where(stacks.c.id == stack_id).values(changes))


def check_idle(stack: StackRow) -> None:
    """See that nothing is being done to a stack.

    Raises:
        ActionInProgress: something is.
    """
    if stack["status"] == Status.IN_PROGRESS:
        raise ActionInProgress(stack["name"], stack["action"])


def remove(tx: Transaction, stack: StackRow, rights: Rights | None = None) -> StackRow:
    """Stop all work in a stack's tree and begin to delete the stack, unless that has begun."""
    if stack["deleted_at"]:
        return stack
    if stack["action"] == Action.DELETE and stack["status"] == Status.IN_PROGRESS:
        return stack
    below = stacks.c.id.in_(tree.ids(stack["id"])) & (stacks.c.id != stack["id"])
    unfinished = select(*SUMMARY).where(below, stacks.c.status != Status.COMPLETE)
    for one in tx.rows(unfinished, StackSummaryRow):
        if one["action"] != Action.DELETE and one["status"] == Status.IN_PROGRESS:
            stop(tx, one, f"Stack {one['action']} was stopped to delete the parent stack")
        elif one["action"] == Action.DELETE:  # an earlier attempt, whose rights end now
            lent = rights and replace(rights, is_own=False)
            begin(tx, _found(tx, one["id"]), Action.DELETE, lent)
    return begin(tx, stack, Action.DELETE, rights, NOTHING)


def stop(tx: Transaction, stack: StackSummaryRow, reason: str) -> None:
    """Fail the action that is in progress; with a new revision, whoever works on it gives up."""
    stopped = {"status": Status.FAILED, "reason": reason, "revision": stack["revision"] + 1}
    change(tx, stack["id"], stopped)


def children(tx: Transaction, stack_id: str) -> list[StackSummaryRow]:
    """Return the stacks within a stack."""
    mine = (stacks.c.parent_id == stack_id) & (stacks.c.deleted_at == "")
    return tx.rows(select(*SUMMARY).where(mine), StackSummaryRow)


def forget(tx: Transaction, condition: ColumnElement[bool]) -> int:
    """Forget stacks for good, with all that was noted about them; return how many."""
    ids = [row["id"] for row in tx.rows(select(stacks.c.id).where(condition))]
    for table in (model.events, model.request_tokens, model.resources):
        tx.connection.execute(delete(table).where(table.c.stack_id.in_(ids)))
    tx.connection.execute(delete(stacks).where(stacks.c.id.in_(ids)))
    return len(ids)


def purge(tx: Transaction, project_id: str) -> None:
    """Forget all that a project has here; other services delete the things themselves."""
    forget(tx, stacks.c.project_id == project_id)
    tx.connection.execute(delete(change_sets).where(change_sets.c.project_id == project_id))


def exports(tx: Transaction, project_id: str) -> dict[str, Any]:
    """Return what a project's stacks export: name → value."""
    mine = (stacks.c.project_id == project_id) & (stacks.c.deleted_at == "")
    found: dict[str, Any] = {}
    live = select(stacks.c.id, stacks.c.exports).where(mine, stacks.c.action != Action.DELETE)
    for stack in tx.rows(live):
        values = outputs_of(tx, _found(tx, stack["id"]))[0] if stack["exports"] else {}
        for name, output in stack["exports"].items():
            found[name] = values.get(output)
    return found


def shown_outputs_of(tx: Transaction, stack: StackRow) -> tuple[dict[str, Any], dict[str, str]]:
    """Return `outputs_of` for an answer.

    The outputs of a top-level stack are how its author publishes a value, even a hidden one. Those
    of a nested stack only hand values to the parent, and stay hidden.
    """
    values, errors = outputs_of(tx, stack)
    if stack["parent_id"]:
        values = {name: masked(value) for name, value in values.items()}
    return values, errors


def outputs_of(tx: Transaction, stack: StackRow) -> tuple[dict[str, Any], dict[str, str]]:
    """Return the values of a stack's outputs, and what is wrong with some of them."""
    found = tx.open(stack["sealed_outputs"], stack["id"])
    return (found["values"], found["errors"]) if found else ({}, {})


def _found(tx: Transaction, stack_id: str) -> StackRow:
    found = get(tx, stack_id)
    if found is None:
        raise EntityNotFound("Stack", stack_id)
    return found
