"""The log of what was done to each server, by whom, and how it ended."""

from __future__ import annotations

from sqlalchemy import select

from atoll.json_types import Json
from compute import model
from compute.service.transaction import Transaction

ACTIONS, SAGAS = model.actions, model.sagas
KEPT_MAX = 1000
"""Of one server; older ones are forgotten."""


def start(tx: Transaction, server: Json, name: str, **values: object) -> int:
    """Note that an action begins; return its number."""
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


def record(tx: Transaction, server: Json, name: str, reason: str = "") -> None:
    """Note what was done to a server at once, or why it failed at once."""
    start(tx, server, name, ended_ms=tx.now_ms, message=reason)


def get(tx: Transaction, number: int) -> Json:
    """Return an action."""
    (found,) = tx.rows(select(ACTIONS).where(ACTIONS.c.number == number))
    return found


def add_event(tx: Transaction, number: int, name: str, began_ms: int, reason: str) -> None:
    """Note a step of an action. Of one that is tried again, the last try stays."""
    others = [one for one in get(tx, number)["events"] if one["name"] != name]
    event = {"name": name, "began_ms": began_ms, "ended_ms": tx.now_ms, "message": reason}
    tx.update(ACTIONS, ACTIONS.c.number == number, events=[*others, event])


def end(tx: Transaction, number: int, reason: str = "") -> None:
    """Note that an action is over, and what went wrong, if anything."""
    tx.update(ACTIONS, ACTIONS.c.number == number, ended_ms=tx.now_ms, message=reason)


def end_power(tx: Transaction, server_id: str, reason: str = "") -> None:
    """End what a server's host was to do: the open actions that no saga carries out."""
    is_open = (ACTIONS.c.server_id == server_id) & (ACTIONS.c.ended_ms == 0)
    is_plain = ACTIONS.c.number.not_in(select(SAGAS.c.action))
    tx.update(ACTIONS, is_open, is_plain, ended_ms=tx.now_ms, message=reason)


def has_saga(tx: Transaction, server_id: str) -> bool:
    """Return whether an action of several steps is under way."""
    return bool(tx.column(select(SAGAS.c.action).where(SAGAS.c.server_id == server_id)))


def of_server(tx: Transaction, server_id: str) -> list[Json]:
    """Return the actions of a server, newest first."""
    mine = select(ACTIONS).where(ACTIONS.c.server_id == server_id)
    return tx.rows(mine.order_by(ACTIONS.c.number.desc()))
