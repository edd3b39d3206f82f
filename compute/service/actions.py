"""Each server's action log: what was requested, by whom, and with what result."""

from __future__ import annotations

from sqlalchemy import select

from compute import model
from compute.model.rows import ActionEvent, ActionRow, ServerRow
from compute.service.transaction import Transaction

ACTIONS, SAGAS = model.actions, model.sagas
KEPT_MAX = 1000
"""The number of finished actions that are kept per server."""


def start(tx: Transaction, server: ServerRow, name: str, **values: object) -> int:
    """Record the start of an action, and return its number."""
    if server["launched_at"]:
        _forget_oldest(tx, server["id"])
    number = tx.insert(
        ACTIONS,
        server_id=server["id"],
        request_id=tx.caller.request_id or f"req-{tx.new_id()}",
        name=name,
        user_id=tx.caller.user_id,
        project_id=tx.caller.project_id or server["project_id"],
        host=server["host"],
        began_ms=tx.now_ms,
        **values,
    )
    return int(number)


def _forget_oldest(tx: Transaction, server_id: str) -> None:
    is_over = (ACTIONS.c.server_id == server_id) & (ACTIONS.c.ended_ms > 0)
    newest = select(ACTIONS.c.number).where(is_over).order_by(ACTIONS.c.number.desc())
    for number in tx.column(newest.offset(KEPT_MAX - 1).limit(1)):
        tx.delete(ACTIONS, is_over, ACTIONS.c.number <= number)


def record(tx: Transaction, server: ServerRow, name: str, reason: str = "") -> None:
    """Record an action that finished immediately. A `reason` marks it as failed."""
    start(tx, server, name, ended_ms=tx.now_ms, message=reason)


def get(tx: Transaction, number: int) -> ActionRow:
    """Return the action with a number."""
    (action,) = tx.where(ACTIONS, number=number)
    return action


def add_event(tx: Transaction, number: int, name: str, began_ms: int, reason: str) -> None:
    """Record a step of an action. A retry replaces the step's earlier event."""
    others = [one for one in get(tx, number)["events"] if one["name"] != name]
    event: ActionEvent = {
        "name": name,
        "began_ms": began_ms,
        "ended_ms": tx.now_ms,
        "message": reason,
    }
    tx.update_by(ACTIONS, "number", number, events=[*others, event])


def end(tx: Transaction, number: int, reason: str = "") -> None:
    """Mark an action as finished. A `reason` marks it as failed."""
    tx.update_by(ACTIONS, "number", number, ended_ms=tx.now_ms, message=reason)


def end_power(tx: Transaction, server_id: str, reason: str = "") -> None:
    """Finish a server's pending power actions: the open actions that belong to no saga."""
    is_open = (ACTIONS.c.server_id == server_id) & (ACTIONS.c.ended_ms == 0)
    is_plain = ACTIONS.c.number.not_in(select(SAGAS.c.action))
    tx.update(ACTIONS, is_open, is_plain, ended_ms=tx.now_ms, message=reason)


def has_saga(tx: Transaction, server_id: str) -> bool:
    """Return whether a server has an unfinished saga."""
    return bool(tx.column(select(SAGAS.c.action).where(SAGAS.c.server_id == server_id)))


def latest(tx: Transaction, server_id: str) -> ActionRow | None:
    """Return a server's most recent action."""
    query = select(ACTIONS).where(ACTIONS.c.server_id == server_id)
    return tx.row(query.order_by(ACTIONS.c.number.desc()).limit(1), ActionRow)


def of_server(tx: Transaction, server_id: str) -> list[ActionRow]:
    """Return the actions of a server, newest first."""
    query = select(ACTIONS).where(ACTIONS.c.server_id == server_id)
    return tx.rows(query.order_by(ACTIONS.c.number.desc()), ActionRow)
