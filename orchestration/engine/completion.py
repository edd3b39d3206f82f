"""Records the end of a stack action: its outputs, or its failure and the start of a rollback."""

from __future__ import annotations

from typing import Any, NamedTuple

from orchestration.engine.planner import (
    UPDATES,
    VISITS,
    Action,
    CurrentResources,
    StackResource,
    StackSnapshot,
    Status,
)
from orchestration.errors import ExportInUse, StackValidationFailed
from orchestration.model import StackRow
from orchestration.service import exports, resources, stacks
from orchestration.service.transaction import Transaction
from orchestration.service.trusts import DelegatedAccess
from orchestration.template.design import EMPTY_STACK, StackDefinition
from orchestration.template.values import has_unknown


class Outputs(NamedTuple):
    """A stack's evaluated outputs.

    Attributes:
        values: output name → value.
        errors: output name → why it could not be evaluated.
        exported: export name → output name.
    """

    values: dict[str, Any]
    errors: dict[str, str]
    exported: dict[str, str]


def export_conflict(
    tx: Transaction, stack: StackRow, definition: StackDefinition, outputs: Outputs
) -> str:
    """Return why a creation or update may not publish these outputs; empty if it may.

    The preflight cannot foresee an export that follows an attribute of an updated resource.
    """
    if stack["action"] not in (Action.CREATE, *UPDATES) or definition.inputs.is_lenient:
        return ""
    desired = {name: outputs.values[output] for name, output in outputs.exported.items()}
    try:
        exports.check_update(tx, definition.identity.region, stack["project_id"], stack, desired)
    except (ExportInUse, StackValidationFailed) as failure:
        return str(failure)
    return ""


def complete(tx: Transaction, stack: StackRow, snapshot: StackSnapshot, outputs: Outputs) -> None:
    """End an action whose steps all succeeded. It still fails if it would change an export in use.

    That failure is not rolled back: the old resources are deleted, and would come back empty.
    """
    if reason := export_conflict(tx, stack, snapshot.definition, outputs):
        stacks.change(tx, stack["id"], {"status": Status.FAILED, "reason": reason})
    else:
        _succeed(tx, stack, snapshot, outputs)


def _succeed(tx: Transaction, stack: StackRow, snapshot: StackSnapshot, outputs: Outputs) -> None:
    action = stack["action"]
    for row in snapshot.rows:
        resources.update_silently(tx, row.id, {}, attributes=row.state.attributes)
    values, errors, exported = outputs
    columns: dict[str, Any] = {
        "status": Status.COMPLETE,
        "reason": f"Stack {action} completed successfully",
        "exports": exported,
        "sealed_outputs": tx.seal({"values": values, "errors": errors}, stack["id"]),
    }
    if not snapshot.is_deferred:
        columns["cleanup"] = ""
    if action == Action.DELETE:
        nothing = tx.seal(stacks.stored(EMPTY_STACK), stack["id"])
        columns |= {"deleted_at": tx.now(), "sealed_wanted": nothing, "sealed_settled": None}
        columns |= {"rights": {}, "former_rights": [*stack["former_rights"], stack["rights"]]}
    elif action == Action.ROLLBACK:
        columns["reason"] = f"Stack {stack['undone']} was undone: {stack['cause']}"
        if not stack["parent_id"] and (recreated := resources.created_by_action(tx, stack)):
            columns |= _after_recreation(recreated, stack["cause"])
    elif action not in VISITS and not snapshot.is_deferred:
        # A check does not apply a failed update's template; a deferred update may yet be undone.
        columns["sealed_settled"] = stack["sealed_wanted"]
    stacks.change(tx, stack["id"], columns)


def _after_recreation(recreated: dict[str, StackResource], cause: str) -> dict[str, str]:
    """Return the result of a rollback that found resources deleted. It fails if data was lost."""
    lost = [
        path for path, row in recreated.items() if row.resource_type.has_data(row.state.properties)
    ]
    paths = sorted(lost or recreated)
    names = ", ".join(paths[:10]) + (f" and {len(paths) - 10} more" if paths[10:] else "")
    return {
        "status": Status.FAILED if lost else Status.COMPLETE,
        "reason": f"The update had already deleted {names}, which the rollback created again"
        f"{' without the former data' if lost else ''}; the rollback was caused by: {cause}",
    }


def evaluate_outputs(snapshot: StackSnapshot) -> Outputs:
    """Evaluate the outputs of a stack whose resources are complete."""
    values: dict[str, Any] = {}
    errors: dict[str, str] = {}
    exported: dict[str, str] = {}
    present = CurrentResources(snapshot)
    for name in snapshot.definition.outputs():
        try:
            value = snapshot.definition.output(name, present)
            values[name] = None if has_unknown(value) else value
            if export := snapshot.definition.export(name):
                exported[export] = name
        except StackValidationFailed as failure:
            values[name], errors[name] = None, str(failure)
    return Outputs(values, errors, exported)


def reason_of(stack: StackRow, snapshot: StackSnapshot, stop: str) -> str:
    """Return a failed action's status reason; `stop` is why the engine stopped early."""
    if not snapshot.failures:
        for one in snapshot.nested.values():
            if one["status"] == Status.FAILED:
                return f"The cleanup of the nested stack {one['name']} failed: {one['reason']}"
        return stop or f"Stack {stack['action']} stopped before all resources were complete"
    first = min(snapshot.failures, key=lambda row: row.reason.startswith("Stopped"))
    return f"Resource {first.action} failed: {first.reason}"


def fail(tx: Transaction, stack: StackRow, reason: str, *, is_final: bool = False) -> None:
    """Record a failure. Roll back a creation or update, unless that is disabled or `is_final`."""
    action = stack["action"]
    is_undone = action in (Action.CREATE, Action.UPDATE) and not stack["keeps_failures"]
    is_healing = action == Action.UPDATE and stack["cause"]  # it has nothing else to return to
    if is_final or is_healing or not is_undone:
        failed = {"status": Status.FAILED, "reason": reason}
        if action == Action.ROLLBACK:
            failed["reason"] = f"{reason}; the rollback was caused by: {stack['cause']}"
        stacks.change(tx, stack["id"], failed)
        return
    stacks.change(tx, stack["id"], {"status": Status.FAILED, "reason": reason})
    inputs = stacks.inputs_of(tx, stack)
    if action == Action.CREATE and inputs and inputs.deletes_on_failure:
        stacks.remove(tx, stack, is_undoing=True)
    else:
        roll_back(tx, stack, reason)


def roll_back(
    tx: Transaction, stack: StackRow, cause: str, rights: DelegatedAccess | None = None
) -> StackRow:
    """Start a rollback to the last successful inputs, or to an empty stack if there are none."""
    former = stacks.inputs_of(tx, stack, "sealed_settled") or stacks.emptied(tx, stack)
    return stacks.start_action(
        tx, stack, Action.ROLLBACK, rights, former, undone=stack["action"], cause=cause
    )
