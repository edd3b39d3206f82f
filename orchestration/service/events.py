"""What happened to stacks and their resources."""

from __future__ import annotations

from sqlalchemy import delete, insert, select

from atoll.json_types import Json
from atoll.sql import notify
from orchestration.model import events
from orchestration.service.transaction import Transaction

KEPT_MAX = 1000
"""Events of a stack that are kept when its next action begins."""
STACK_TYPE = "OS::Heat::Stack"


def note(tx: Transaction, stack_id: str, row: Json, reason: str) -> None:
    """Note that a resource is in another state."""
    names = ("name", "type", "thing_id", "action", "status")
    values = {name: row[name] for name in names}
    tx.connection.execute(
        insert(events).values(
            id=tx.new_id(), stack_id=stack_id, reason=reason, created_at=tx.now(), **values
        )
    )


def note_stack(tx: Transaction, stack: Json) -> None:
    """Note that a stack is in another state, and tell whoever listens."""
    row = {**stack, "type": STACK_TYPE, "thing_id": stack["id"]}
    note(tx, stack["id"], row, stack["reason"])
    told = {name: stack[name] for name in ("id", "name", "project_id", "action", "status")}
    notify(tx.connection, "orchestration.stack.changed", told)


def prune(tx: Transaction, stack_id: str) -> None:
    """Forget the oldest events of a stack."""
    mine = select(events.c.number).where(events.c.stack_id == stack_id)
    last = tx.row(mine.order_by(events.c.number.desc()).offset(KEPT_MAX).limit(1))
    if last is not None:
        old = (events.c.stack_id == stack_id) & (events.c.number <= last["number"])
        tx.connection.execute(delete(events).where(old))
