"""Reads and writes the resources of stacks."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from sqlalchemy import delete, select, update

from orchestration import model
from orchestration.engine.planner import (
    Action,
    ResourceState,
    StackResource,
    Status,
    Step,
    StepType,
)
from orchestration.engine.policies import SNAPSHOT
from orchestration.model import ResourceRow, StackRow, resources
from orchestration.resources.registry import resolve, type_of
from orchestration.resources.restarter import UNHEALTHY
from orchestration.service import events, hooks, stacks, tree
from orchestration.service.transaction import Transaction
from orchestration.template.design import StackDefinition
from orchestration.template.secrecy import mark_echoes, masked, redact
from orchestration.template.values import has_secret


def of_stack(tx: Transaction, stack_id: str) -> list[StackResource]:
    """Return a stack's resources, oldest first."""
    mine = select(resources).where(resources.c.stack_id == stack_id)
    rows = tx.rows(mine.order_by(resources.c.created_at, resources.c.id), ResourceRow)
    return [read(tx, row) for row in rows]


def created_by_action(tx: Transaction, stack: StackRow) -> dict[str, StackResource]:
    """Return what a stack's current action has created, also in nested stacks, by path."""
    is_recent = resources.c.begun_ms >= stack["deadline_ms"] - stack["timeout_min"] * 60_000
    in_tree = resources.c.stack_id.in_(tx.column(tree.ids(stack["id"])))
    created = {
        "/".join((*tree.path(tx, row["stack_id"])[1], row["name"])): read(tx, row)
        for row in tx.where(resources, is_recent, in_tree, action=Action.CREATE)
    }
    return {path: row for path, row in created.items() if not row.state.is_external}


def siblings_of(tx: Transaction, resource_id: str) -> list[StackResource]:
    """Return the other physical resources of the same name and type, which replacements leave."""
    row = find(tx, resource_id)
    if row is None:
        return []
    is_other = (resources.c.id != resource_id) & (resources.c.thing_id != "")
    same = {"stack_id": row["stack_id"], "name": row["name"], "type": row["type"]}
    return [read(tx, other) for other in tx.where(resources, is_other, **same)]


def owner_of(tx: Transaction, project_id: str, type_: str, physical_id: str) -> str:
    """Return the name of the project's stack that has a physical resource; empty if none has."""
    table = model.stacks
    joined = select(table.c.name).join(resources, resources.c.stack_id == table.c.id)
    is_it = (resources.c.type == type_) & (resources.c.thing_id == physical_id)
    return next(iter(tx.column(joined.where(is_it, table.c.project_id == project_id))), "")


def find(tx: Transaction, resource_id: str) -> ResourceRow | None:
    """Return a resource's row, or None."""
    return tx.find(resources, resource_id)


def read(tx: Transaction, row: ResourceRow) -> StackResource:
    """Decrypt a resource's row."""
    state = ResourceState(**tx.open(row["sealed_state"], row["id"]))
    return StackResource(
        id=row["id"],
        name=row["name"],
        type=row["type"],
        thing_id=row["thing_id"],
        action=row["action"],
        status=row["status"],
        reason=row["reason"],
        revision=row["revision"],
        begun_ms=row["begun_ms"],
        is_former=row["is_former"],
        is_kept=row["is_kept"],
        keeps_snapshot=row["keeps_snapshot"],
        needs=frozenset(row["needs"]),
        state=state,
    )


def apply(tx: Transaction, stack: StackRow, definition: StackDefinition, step: Step) -> None:
    """Record a planned step: start the resource's action, or complete it if it needs no request."""
    begun: dict[str, Any] = {"revision": stack["revision"], "begun_ms": tx.now_ms, "reason": ""}
    desired: dict[str, Any] = {
        "needs": sorted(step.needs),
        "extra_metadata": _masked(step.metadata),
    }
    desired["is_kept"] = step.policies.retains
    desired["keeps_snapshot"] = step.policies.deletion == SNAPSHOT
    if declared := definition.resources.get(step.name):
        desired["is_watcher"] = type_of(declared.type, definition.inputs).is_watcher
    match step:
        case Step(type=StepType.CREATE):
            _create(tx, stack, definition, step, {**begun, **desired})
        case Step(type=StepType.REFUSE, row=None):
            failed = {**begun, "status": Status.FAILED, "reason": step.reason}
            _create(tx, stack, definition, step, {**failed, "needs": sorted(step.needs)})
        case Step(type=StepType.UPDATE, row=StackResource() as row):
            type_ = definition.resources[step.name].type  # a nested template may have another name
            change(
                tx,
                row.id,
                _in_progress(Action.UPDATE) | begun | desired | {"type": type_},
                kind=resolve(type_, definition.inputs),
                properties=step.properties,
                update_policy=step.policies.update,
            )
        case Step(type=StepType.KEEP, row=StackResource() as row):
            kept = {**desired, "revision": stack["revision"]}
            update_silently(tx, row.id, kept, **_remarked(row, step))
        case Step(type=StepType.RETIRE, row=StackResource()):
            _retire(tx, stack, step)
        case Step(type=StepType.RESTORE, row=StackResource() as row):
            _retire(tx, stack, step)
            change(tx, row.id, _in_progress(Action.CHECK) | begun | desired | {"is_former": False})
        case Step(type=StepType.DELETE, row=StackResource() as row):
            change(tx, row.id, _in_progress(Action.DELETE) | begun)
        case Step(type=StepType.FORGET, row=StackResource() as row):
            if definition.aws.get("has_aws_ids"):  # Heat has no such status
                change(tx, row.id, {"action": Action.DELETE, "status": "SKIPPED", "reason": ""})
            forget(tx, row.id)
        case Step(type=StepType.CLEAN_NESTED, row=StackResource() as row):
            stacks.start_cleanup(tx, stack, row.thing_id)
        case Step(type=StepType.VISIT, row=StackResource() as row) if row.is_unfinished:
            # A visit would hide that it does not match the template, and the next update keep it.
            reason = row.reason or f"Its {row.action} was stopped."
            change(tx, row.id, begun | {"status": Status.FAILED, "reason": reason})
        case Step(type=StepType.VISIT, row=StackResource() as row):
            # It may have been repaired since; a later replacement must not delete it first.
            memory = {**row.state.memory, UNHEALTHY: False}
            change(tx, row.id, _in_progress(Action(stack["action"])) | begun, memory=memory)
        case Step(type=StepType.PAUSE):
            type_ = definition.resources[step.name].type
            hooks.pause(tx, stack["id"], step.name, type_, step.reason)
        case Step(type=StepType.REFUSE, row=StackResource() as row):
            failed = {**begun, "status": Status.FAILED, "reason": step.reason}
            change(tx, row.id, {"action": Action.UPDATE, **failed})


def _masked(metadata: Mapping[str, Any]) -> dict[str, Any]:
    """Return metadata with its secrets masked, because its column is not encrypted."""
    return {masked(name): masked(value) for name, value in metadata.items()}


def _retire(tx: Transaction, stack: StackRow, step: Step) -> None:
    """Mark the step's current resource, if it has one, as replaced."""
    named = (resources.c.stack_id == stack["id"]) & (resources.c.name == step.name)
    for row in tx.where(resources, named, ~resources.c.is_former):
        is_kept = step.policies.retains_replaced(was_retained=row["is_kept"])
        is_copied = step.policies.snapshots_replaced(was_snapshotted=row["keeps_snapshot"])
        if step.policies.external_id:  # its policies do not apply to a resource of the stack
            is_kept, is_copied = row["is_kept"], row["keeps_snapshot"]
        columns = {"is_former": True, "is_kept": is_kept, "keeps_snapshot": is_copied}
        update_silently(tx, row["id"], columns)


def _remarked(row: StackResource, step: Step) -> dict[str, Any]:
    """Return the state to store again for an unchanged resource, such as new secret marks."""
    if bool(step.policies.external_id) != row.state.is_external:
        return {"is_external": not row.state.is_external}
    if step.properties != row.state.properties or not has_secret(step.properties):
        return {}
    return {"properties": step.properties, "attributes": row.state.attributes}


def _in_progress(action: Action) -> dict[str, Any]:
    return {"action": action, "status": Status.IN_PROGRESS}


def _create(
    tx: Transaction,
    stack: StackRow,
    definition: StackDefinition,
    step: Step,
    values: Mapping[str, Any],
) -> None:
    left = definition.inputs.things.get(step.name, {})
    row = {
        "id": tx.bind_id(tx.new_id()),
        "stack_id": stack["id"],
        "name": step.name,
        "type": definition.resources[step.name].type,
        "thing_id": step.policies.external_id or left.get("id", ""),
        "created_at": tx.now(),
        "updated_at": tx.now(),
        **_in_progress(Action.CREATE),
        **values,
    }
    state = ResourceState(
        kind=resolve(row["type"], definition.inputs),
        properties=step.properties,
        memory=left.get("memory", {}),
        update_policy=step.policies.update,
        deletion_policy=step.policies.deletion,
        creation_policy=step.policies.creation,
        is_external=bool(step.policies.external_id),
        restored=definition.inputs.restored.get(step.name),
    )
    sealed = tx.seal(vars(state), row["id"])
    events.record_resource(tx, tx.create(resources, sealed_state=sealed, **row))


def change(tx: Transaction, resource_id: str, changes: Mapping[str, Any], /, **state: Any) -> None:
    """Update a resource's columns and its `ResourceState` fields, and record an event."""
    update_silently(tx, resource_id, {**changes, "updated_at": tx.now()}, **state)
    row = find(tx, resource_id)
    if row is not None:
        events.record_resource(tx, row)


def update_silently(
    tx: Transaction, resource_id: str, changes: Mapping[str, Any], /, **state: Any
) -> None:
    """Update a resource without recording an event. Secrets are redacted from the reason."""
    values = dict(changes)
    if state or values.get("reason"):
        row = find(tx, resource_id)
        if row is None:
            return
        old = tx.open(row["sealed_state"], resource_id)
        new = {**old, **state}
        if values.get("reason"):
            name_of_stack = select(model.stacks.c.name).filter_by(id=row["stack_id"])
            names = row["name"], *tx.column(name_of_stack)
            values["reason"] = redact(
                values["reason"], new["properties"], new["former"], names=names
            )
        if "attributes" in state:
            new["attributes"] = mark_echoes(dict(new["attributes"]), new["properties"])
        values["sealed_state"] = tx.seal(new, resource_id)
    if values:
        is_it = resources.c.id == resource_id
        tx.connection.execute(update(resources).where(is_it).values(values))


def memory_of(tx: Transaction, resource_id: str) -> Mapping[str, Any]:
    """Return a resource's memory; empty if the resource is gone."""
    row = find(tx, resource_id)
    return read(tx, row).state.memory if row else {}


def update_memory(tx: Transaction, resource_id: str, values: Mapping[str, Any]) -> dict[str, Any]:
    """Merge values into a resource's memory, and return the whole memory."""
    row = find(tx, resource_id)
    if row is None:
        return dict(values)
    memory = {**tx.open(row["sealed_state"], resource_id)["memory"], **values}
    update_silently(tx, resource_id, {}, memory=memory)
    return memory


def forget(tx: Transaction, resource_id: str) -> None:
    """Delete a resource's row, after the physical resource was deleted or retained."""
    tx.connection.execute(delete(resources).where(resources.c.id == resource_id))
