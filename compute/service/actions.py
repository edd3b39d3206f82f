"""The log of what was done to each server, by whom, and how it ended."""

from __future__ import annotations

from sqlalchemy import select

from compute import model
from compute.service.work import Ref, Work

ACTIONS, SAGAS = model.actions, model.sagas
KEPT_MAX = 1000
"""Of one server; older ones are forgotten."""


def note(work: Work, server: Ref, name: str, **values: object) -> int:
    """Note that an action begins; return its number."""
    if server["launched_at"]:
        _forget_oldest(work, server["id"])
    number = work.insert(
        ACTIONS,
        server_id=server["id"],
        request_id=work.caller.request_id or f"req-{work.new_id()}",
        name=name,
        user_id=work.caller.user_id,
        project_id=work.caller.project_id or server["project_id"],
        host=server["host"],
        began_ms=work.now_ms,
        **values,
    )
    return int(number)


def _forget_oldest(work: Work, server_id: str) -> None:
    is_over = (ACTIONS.c.server_id == server_id) & (ACTIONS.c.ended_ms > 0)
    newest = select(ACTIONS.c.number).where(is_over).order_by(ACTIONS.c.number.desc())
    for number in work.column(newest.offset(KEPT_MAX - 1).limit(1)):
        work.delete(ACTIONS, is_over, ACTIONS.c.number <= number)


def note_done(work: Work, server: Ref, name: str, reason: str = "") -> None:
    """Note what was done to a server at once, or why it failed at once."""
    note(work, server, name, ended_ms=work.now_ms, message=reason)


def get(work: Work, number: int) -> Ref:
    """Return an action."""
    (found,) = work.rows(select(ACTIONS).where(ACTIONS.c.number == number))
    return found


def add_event(work: Work, number: int, name: str, began_ms: int, reason: str) -> None:
    """Note a step of an action. Of one that is tried again, the last try stays."""
    others = [one for one in get(work, number)["events"] if one["name"] != name]
    event = {"name": name, "began_ms": began_ms, "ended_ms": work.now_ms, "message": reason}
    work.update(ACTIONS, ACTIONS.c.number == number, events=[*others, event])


def end(work: Work, number: int, reason: str = "") -> None:
    """Note that an action is over, and what went wrong, if anything."""
    work.update(ACTIONS, ACTIONS.c.number == number, ended_ms=work.now_ms, message=reason)


def end_power(work: Work, server_id: str, reason: str = "") -> None:
    """End what a server's host was to do: the open actions that no saga carries out."""
    is_open = (ACTIONS.c.server_id == server_id) & (ACTIONS.c.ended_ms == 0)
    is_plain = ACTIONS.c.number.not_in(select(SAGAS.c.action))
    work.update(ACTIONS, is_open, is_plain, ended_ms=work.now_ms, message=reason)


def has_saga(work: Work, server_id: str) -> bool:
    """Return whether an action of several steps is under way."""
    return bool(work.column(select(SAGAS.c.action).where(SAGAS.c.server_id == server_id)))


def of_server(work: Work, server_id: str) -> list[Ref]:
    """Return the actions of a server, newest first."""
    mine = select(ACTIONS).where(ACTIONS.c.server_id == server_id)
    return work.rows(mine.order_by(ACTIONS.c.number.desc()))
