"""Stacks in the tables: finding them, and beginning and ending what is done to them."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import asdict, replace
from typing import Any, Final

from sqlalchemy import ColumnElement, delete, insert, select, update

from orchestration.engine.planning import Action, Status
from orchestration.errors import ActionInProgress, EntityNotFound, StackExists
from orchestration.model import SUMMARY, change_sets, events, resources, stacks
from orchestration.service import events as happened
from orchestration.service import tree
from orchestration.service.rights import Rights, read_rights
from orchestration.service.work import Ref, Work
from orchestration.template.design import NOTHING, Given
from orchestration.template.secrecy import masked

TIMEOUT_MIN: Final = 60
"""How long an action may take, unless the user says else."""
REVISION_HEADER: Final = "x-atoll-stack-revision"
"""With this header, an update is refused unless the stack still has that revision."""


def given_of(work: Work, stack: Ref, column: str = "sealed_wanted") -> Given | None:
    """Return what was given for a stack: what it is to be, or (`sealed_settled`) last was."""
    stored = work.open(stack[column], stack["id"])
    return None if stored is None else Given(**{"is_lenient": True} | stored)


def stored(given: Given) -> dict[str, Any]:
    """Return what was given for a stack, as it is kept."""
    return asdict(given)


def rights_of(stack: Ref) -> Rights:
    """Return the rights with which a stack is worked on."""
    return read_rights(stack["rights"])


def find(work: Work, project_id: str, identity: str) -> Ref:
    """Return a project's stack by its id, or by its name unless it is deleted.

    Raises:
        EntityNotFound: there is none.
    """
    mine = stacks.c.project_id == project_id
    found = work.row(select(stacks).where(mine, stacks.c.id == identity))
    if found is None:
        named = (stacks.c.name == identity) & (stacks.c.deleted_at == "")
        found = work.row(select(stacks).where(mine, named))
    if found is None:
        raise EntityNotFound("Stack", identity)
    return found


def get(work: Work, stack_id: str) -> Ref | None:
    """Return a stack by its id; None if there is none."""
    return work.row(select(stacks).where(stacks.c.id == stack_id))


def create(
    work: Work,
    given: Given,
    rights: Rights,
    *,
    stack_id: str,
    name: str,
    about: str = "",
    **facts: Any,
) -> Ref:
    """Note a new stack, which is then made.

    Args:
        work: the transaction.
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
    if work.row(select(stacks.c.id).where(mine, stacks.c.name == name)):
        raise StackExists(name)
    row = {
        "id": stack_id,
        "name": name,
        "about": about,
        "project_id": rights.project_id,
        "created_at": work.now(),
        "sealed_wanted": work.seal(stored(given), stack_id),
        "timeout_min": TIMEOUT_MIN,
        **facts,
    }
    work.connection.execute(insert(stacks).values(row))
    action = Action.ADOPT if given.things else Action.CREATE
    return begin(work, _found(work, stack_id), action, rights)


def begin(
    work: Work,
    stack: Ref,
    action: Action,
    rights: Rights | None = None,
    given: Given | None = None,
    **facts: Any,
) -> Ref:
    """Begin an action on a stack; what was done to it before ends.

    Args:
        work: the transaction.
        stack: its row.
        action: what is to be done.
        rights: with which; by default those that it has.
        given: what it is to be; by default what it was to be.
        facts: further columns.
    """
    minutes = int({**stack, **facts}["timeout_min"])
    changes = {
        "action": action,
        "status": Status.IN_PROGRESS,
        "reason": f"Stack {action.value} started",
        "undone": "",
        "cause": "",
        "revision": stack["revision"] + 1,
        "deadline_ms": work.now_ms + minutes * 60_000,
        **facts,
    }
    if action not in (Action.CREATE, Action.ADOPT):
        changes["updated_at"] = work.now()
    if rights is not None:
        changes["rights"] = rights.stored()
        if stack["rights"].get("is_own"):
            changes["former_rights"] = [*stack["former_rights"], stack["rights"]]
    if given is not None:
        changes["sealed_wanted"] = work.seal(stored(given), stack["id"])
    happened.prune(work, stack["id"])
    return change(work, stack["id"], changes)


def change(work: Work, stack_id: str, changes: Mapping[str, Any]) -> Ref:
    """Change a stack, and note its new state."""
    work.connection.execute(update(stacks).where(stacks.c.id == stack_id).values(changes))
    stack = _found(work, stack_id)
    happened.note_stack(work, stack)
    work.stale.add(stack_id)
    if stack["parent_id"]:
        work.stale.add(stack["parent_id"])
    return stack


def update_silently(work: Work, stack_id: str, changes: Mapping[str, Any]) -> None:
    """Change what is nobody's business."""
    work.connection.execute(update(stacks).where(stacks.c.id == stack_id).values(changes))


def check_idle(stack: Ref) -> None:
    """See that nothing is being done to a stack.

    Raises:
        ActionInProgress: something is.
    """
    if stack["status"] == Status.IN_PROGRESS:
        raise ActionInProgress(stack["name"], stack["action"])


def remove(work: Work, stack: Ref, rights: Rights | None = None) -> Ref:
    """Stop all work in a stack's tree and begin to delete the stack, unless that has begun."""
    if stack["deleted_at"]:
        return stack
    if stack["action"] == Action.DELETE and stack["status"] == Status.IN_PROGRESS:
        return stack
    columns = select(stacks.c.id, stacks.c.action, stacks.c.status, stacks.c.revision)
    below = stacks.c.id.in_(tree.ids(stack["id"])) & (stacks.c.id != stack["id"])
    for one in work.rows(columns.where(below, stacks.c.status != Status.COMPLETE)):
        if one["action"] != Action.DELETE and one["status"] == Status.IN_PROGRESS:
            stop(work, one, f"Stack {one['action']} was stopped to delete the parent stack")
        elif one["action"] == Action.DELETE:  # an earlier attempt, whose rights end now
            lent = rights and replace(rights, is_own=False)
            begin(work, _found(work, one["id"]), Action.DELETE, lent)
    return begin(work, stack, Action.DELETE, rights, NOTHING)


def stop(work: Work, stack: Ref, reason: str) -> None:
    """Fail the action that is in progress; with a new revision, whoever works on it gives up."""
    stopped = {"status": Status.FAILED, "reason": reason, "revision": stack["revision"] + 1}
    change(work, stack["id"], stopped)


def children(work: Work, stack_id: str) -> list[Ref]:
    """Return the stacks within a stack."""
    mine = (stacks.c.parent_id == stack_id) & (stacks.c.deleted_at == "")
    return work.rows(select(*SUMMARY).where(mine))


def forget(work: Work, condition: ColumnElement[bool]) -> int:
    """Forget stacks for good, with all that was noted about them; return how many."""
    ids = [row["id"] for row in work.rows(select(stacks.c.id).where(condition))]
    for table in (events, resources):
        work.connection.execute(delete(table).where(table.c.stack_id.in_(ids)))
    work.connection.execute(delete(stacks).where(stacks.c.id.in_(ids)))
    return len(ids)


def purge(work: Work, project_id: str) -> None:
    """Forget all that a project has here; other services delete the things themselves."""
    forget(work, stacks.c.project_id == project_id)
    work.connection.execute(delete(change_sets).where(change_sets.c.project_id == project_id))


def exports(work: Work, project_id: str) -> dict[str, Any]:
    """Return what a project's stacks export: name → value."""
    mine = (stacks.c.project_id == project_id) & (stacks.c.deleted_at == "")
    found: dict[str, Any] = {}
    live = select(stacks.c.id, stacks.c.exports).where(mine, stacks.c.action != Action.DELETE)
    for stack in work.rows(live):
        values = outputs_of(work, _found(work, stack["id"]))[0] if stack["exports"] else {}
        for name, output in stack["exports"].items():
            found[name] = values.get(output)
    return found


def shown_outputs_of(work: Work, stack: Ref) -> tuple[dict[str, Any], dict[str, str]]:
    """Return `outputs_of` for an answer.

    The outputs of a top-level stack are how its author publishes a value, even a hidden one. Those
    of a nested stack only hand values to the parent, and stay hidden.
    """
    values, errors = outputs_of(work, stack)
    if stack["parent_id"]:
        values = {name: masked(value) for name, value in values.items()}
    return values, errors


def outputs_of(work: Work, stack: Ref) -> tuple[dict[str, Any], dict[str, str]]:
    """Return the values of a stack's outputs, and what is wrong with some of them."""
    found = work.open(stack["sealed_outputs"], stack["id"])
    return (found["values"], found["errors"]) if found else ({}, {})


def _found(work: Work, stack_id: str) -> Ref:
    found = get(work, stack_id)
    if found is None:
        raise EntityNotFound("Stack", stack_id)
    return found
