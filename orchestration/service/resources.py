"""Reads and writes the resources of stacks."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import asdict
from typing import Any

from sqlalchemy import delete, select, update

from orchestration.engine.planner import Action, Do, Row, State, Status, Step
from orchestration.model import ResourceRow, StackRow, resources
from orchestration.resources.registry import resolve
from orchestration.service import events
from orchestration.service.transaction import Transaction
from orchestration.template.design import Design
from orchestration.template.secrecy import mark_echoes, masked, redact
from orchestration.template.values import has_secret


def of_stack(tx: Transaction, stack_id: str) -> list[Row]:
    """Return a stack's resources, oldest first."""
    mine = select(resources).where(resources.c.stack_id == stack_id)
    found = tx.rows(mine.order_by(resources.c.created_at, resources.c.id), ResourceRow)
    return [read(tx, row) for row in found]


def find(tx: Transaction, resource_id: str) -> ResourceRow | None:
    """Return a resource's row, or None."""
    return tx.find(resources, resource_id)


def read(tx: Transaction, row: ResourceRow) -> Row:
    """Decrypt a resource's row."""
    state = State(**tx.open(row["sealed_state"], row["id"]))
    return Row(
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
        needs=frozenset(row["needs"]),
        state=state,
    )


def apply(tx: Transaction, stack: StackRow, design: Design, step: Step) -> None:
    """Record a planned step: start the resource's action, or complete it if it needs no request."""
    begun: dict[str, Any] = {"revision": stack["revision"], "begun_ms": tx.now_ms, "reason": ""}
    wanted: dict[str, Any] = {"needs": sorted(step.needs), "extra_metadata": _shown(step.metadata)}
    wanted["is_kept"] = step.policies.retains
    match step:
        case Step(do=Do.CREATE):
            _create(tx, stack, design, step, {**begun, **wanted})
        case Step(do=Do.REFUSE, row=None):
            failed = {**begun, "status": Status.FAILED, "reason": step.reason}
            _create(tx, stack, design, step, {**failed, "needs": sorted(step.needs)})
        case Step(do=Do.UPDATE, row=Row() as row):
            type_ = design.resources[step.name].type  # a nested template may have another name
            change(
                tx,
                row.id,
                _begun(Action.UPDATE) | begun | wanted | {"type": type_},
                kind=resolve(type_, design.given),
                properties=step.properties,
                update_policy=step.policies.update,
            )
        case Step(do=Do.KEEP, row=Row() as row):
            kept = {**wanted, "revision": stack["revision"]}
            update_silently(tx, row.id, kept, **_remarked(row, step))
        case Step(do=Do.RETIRE, row=Row()):
            _retire(tx, stack, step)
        case Step(do=Do.RESTORE, row=Row() as row):
            _retire(tx, stack, step)
            change(tx, row.id, _begun(Action.CHECK) | begun | wanted | {"is_former": False})
        case Step(do=Do.DELETE, row=Row() as row):
            change(tx, row.id, _begun(Action.DELETE) | begun)
        case Step(do=Do.FORGET, row=Row() as row):
            forget(tx, row.id)
        case Step(do=Do.CHECK, row=Row() as row):
            change(tx, row.id, _begun(Action.CHECK) | begun)
        case Step(do=Do.REFUSE, row=Row() as row):
            failed = {**begun, "status": Status.FAILED, "reason": step.reason}
            change(tx, row.id, {"action": Action.UPDATE, **failed})


def _shown(metadata: Mapping[str, Any]) -> dict[str, Any]:
    """Return metadata for its column, which is not encrypted."""
    return {masked(name): masked(value) for name, value in metadata.items()}


def _retire(tx: Transaction, stack: StackRow, step: Step) -> None:
    """Mark the step's current resource, if it has one, as replaced."""
    named = (resources.c.stack_id == stack["id"]) & (resources.c.name == step.name)
    for row in tx.where(resources, named, ~resources.c.is_former):
        is_kept = step.policies.retains_replaced(was_retained=row["is_kept"])
        update_silently(tx, row["id"], {"is_former": True, "is_kept": is_kept})


def _remarked(row: Row, step: Step) -> dict[str, Any]:
    """Return the state that hides the values of an unchanged resource which have become secret."""
    if step.properties != row.state.properties or not has_secret(step.properties):
        return {}
    return {"properties": step.properties, "attributes": row.state.attributes}


def _begun(action: Action) -> dict[str, Any]:
    return {"action": action, "status": Status.IN_PROGRESS}


def _create(
    tx: Transaction, stack: StackRow, design: Design, step: Step, facts: Mapping[str, Any]
) -> None:
    left = design.given.things.get(step.name, {})
    row = {
        "id": tx.new_id(),
        "stack_id": stack["id"],
        "name": step.name,
        "type": design.resources[step.name].type,
        "thing_id": left.get("id", ""),
        "created_at": tx.now(),
        "updated_at": tx.now(),
        **_begun(Action.CREATE),
        **facts,
    }
    state = State(
        kind=resolve(row["type"], design.given),
        properties=step.properties,
        memory=left.get("memory", {}),
        update_policy=step.policies.update,
        deletion_policy=step.policies.deletion,
    )
    sealed = tx.seal(asdict(state), row["id"])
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
            values["reason"] = redact(values["reason"], new["properties"], new["former"])
        if "attributes" in state:
            new["attributes"] = mark_echoes(dict(new["attributes"]), new["properties"])
        values["sealed_state"] = tx.seal(new, resource_id)
    if values:
        is_it = resources.c.id == resource_id
        tx.connection.execute(update(resources).where(is_it).values(values))


def remember(tx: Transaction, resource_id: str, facts: Mapping[str, Any]) -> dict[str, Any]:
    """Merge values into a resource's memory, and return the whole memory."""
    row = find(tx, resource_id)
    if row is None:
        return dict(facts)
    memory = {**tx.open(row["sealed_state"], resource_id)["memory"], **facts}
    update_silently(tx, resource_id, {}, memory=memory)
    return memory


def forget(tx: Transaction, resource_id: str) -> None:
    """Delete a resource's row, after the physical resource was deleted or retained."""
    tx.connection.execute(delete(resources).where(resources.c.id == resource_id))
