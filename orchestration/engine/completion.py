"""How an action on a stack ends: well, with the outputs; or badly, with the reason."""

from __future__ import annotations

from typing import Any

from atoll.json_types import Json
from orchestration.engine.planner import Action, Board, Present, Status
from orchestration.errors import StackValidationFailed
from orchestration.service import resources, stacks
from orchestration.service.transaction import Transaction
from orchestration.template.design import NOTHING
from orchestration.template.values import has_unknown


def succeed(tx: Transaction, stack: Json, board: Board) -> None:
    """Note that a stack is as it is to be."""
    action = stack["action"]
    for row in board.rows:
        resources.update_silently(tx, row.id, {}, attributes=row.state.attributes)
    values, errors, exports = _outputs(board)
    told: dict[str, Any] = {
        "status": Status.COMPLETE,
        "reason": f"Stack {action} completed successfully",
        "exports": exports,
        "sealed_outputs": tx.seal({"values": values, "errors": errors}, stack["id"]),
    }
    if action == Action.DELETE:
        nothing = tx.seal(stacks.stored(NOTHING), stack["id"])
        told |= {"deleted_at": tx.now(), "sealed_wanted": nothing, "sealed_settled": None}
        told |= {"rights": {}, "former_rights": [*stack["former_rights"], stack["rights"]]}
    elif action == Action.ROLLBACK:
        told["reason"] = f"Stack {stack['undone']} was undone: {stack['cause']}"
    else:
        told["sealed_settled"] = stack["sealed_wanted"]
    stacks.change(tx, stack["id"], told)


def _outputs(board: Board) -> tuple[dict[str, Any], dict[str, str], dict[str, str]]:
    """Return the values of outputs, what is wrong with others, and the names of exported ones."""
    values: dict[str, Any] = {}
    errors: dict[str, str] = {}
    exports: dict[str, str] = {}
    present = Present(board)
    for name in board.design.outputs():
        try:
            value = board.design.output(name, present)
            values[name] = None if has_unknown(value) else value
            if exported := board.design.export(name):
                exports[exported] = name
        except StackValidationFailed as failure:
            values[name], errors[name] = None, str(failure)
    return values, errors, exports


def reason_of(stack: Json, board: Board, stop: str) -> str:
    """Return why an action failed; `stop` says why no more steps were taken, if anything does."""
    if not board.failures:
        return stop or f"Stack {stack['action']} stopped, with something left to do"
    first = min(board.failures, key=lambda row: row.reason.startswith("Stopped"))
    return f"Resource {first.action} failed: {first.reason}"


def fail(tx: Transaction, stack: Json, reason: str) -> None:
    """Note that an action failed, and undo it unless the user wants to look at what is there."""
    action = stack["action"]
    is_undone = action in (Action.CREATE, Action.UPDATE) and not stack["keeps_failures"]
    if not is_undone:
        failed = {"status": Status.FAILED, "reason": reason}
        if action == Action.ROLLBACK:
            failed["reason"] = f"{reason}; it was to undo: {stack['cause']}"
        stacks.change(tx, stack["id"], failed)
        return
    stacks.change(tx, stack["id"], {"status": Status.FAILED, "reason": reason})
    undo(tx, stack, reason)


def undo(tx: Transaction, stack: Json, cause: str) -> Json:
    """Begin to have a stack as it last was as a whole, or without anything if it never was."""
    former = stacks.given_of(tx, stack, "sealed_settled") or NOTHING
    facts = {"undone": stack["action"], "cause": cause}
    return stacks.begin(tx, stack, Action.ROLLBACK, given=former, **facts)
