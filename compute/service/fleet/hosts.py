"""Hosts as rows: whether they are up, what operators say of them, and their tombstones."""

from __future__ import annotations

from sqlalchemy import ColumnElement, select

from atoll.agent import liveness
from compute import model
from compute.errors import MissingError
from compute.service.work import Ref, Work

HOSTS, TOMBSTONES = model.hosts, model.tombstones
ZONE = "nova"
_OUTAGE_MS = liveness.OUTAGE_S * 1000


class Contact:
    """Tells a host that is silent from a control process that could hear nobody."""

    def __init__(self, now_ms: int) -> None:
        """Begin to listen."""
        self._since_ms = self._last_ms = now_ms

    def note(self, now_ms: int) -> None:
        """Take in that some host was heard."""
        if now_ms - self._last_ms > _OUTAGE_MS:
            self._since_ms = now_ms
        self._last_ms = now_ms

    def is_steady(self, now_ms: int) -> bool:
        """Return whether hosts were heard all the time that it takes one to count as down."""
        is_current = now_ms - self._last_ms <= _OUTAGE_MS
        return is_current and now_ms - self._since_ms >= liveness.COMPUTE.down_ms


def is_up(work: Work) -> ColumnElement[bool]:
    """Return the condition of hosts that were heard of lately, and not declared down."""
    return (HOSTS.c.heard_ms >= work.now_ms - liveness.COMPUTE.down_ms) & ~HOSTS.c.is_forced_down


def list_hosts(work: Work, *conditions: ColumnElement[bool]) -> list[Ref]:
    """Return hosts, each with whether it is up."""
    found = select(HOSTS, is_up(work).label("is_up")).where(*conditions)
    return work.rows(found.order_by(HOSTS.c.number))


def get(work: Work, name: str) -> Ref:
    """Return a host.

    Raises:
        MissingError: there is none.
    """
    for found in list_hosts(work, HOSTS.c.name == name):
        return found
    raise MissingError(f"Compute host {name} could not be found.")


def is_heard(work: Work, name: str) -> bool:
    """Return whether there is a host of a name, and it is up."""
    return bool(work.column(select(HOSTS.c.name).where(HOSTS.c.name == name, is_up(work))))


def zones_of(rows: list[Ref]) -> list[str]:
    """Return the availability zones of some hosts; there is always one."""
    return sorted({row["zone"] for row in rows} or {ZONE})


def address_of(host: Ref) -> tuple[str, int]:
    """Return where the agent of a host takes migrations and consoles."""
    address, _, port = host["facts"].get("address", "").rpartition(":")
    return (address.strip("[]"), int(port)) if port.isdecimal() else ("127.0.0.1", 0)


def change(work: Work, /, name: str, **values: object) -> Ref:
    """Change a host, and return it; raises as `get` does."""
    work.update(HOSTS, HOSTS.c.name == name, **values)
    return get(work, name)


def bury(work: Work, host: str, server_id: str) -> None:
    """Tell a host to end a guest for good. One that is down hears of it when it is back."""
    unbury(work, host, server_id)
    work.insert(TOMBSTONES, id=server_id, host=host, revision=work.next_revision())
    work.hosts.add(host)


def unbury(work: Work, host: str, server_id: str) -> None:
    """Forget a tombstone."""
    work.delete(TOMBSTONES, TOMBSTONES.c.id == server_id, TOMBSTONES.c.host == host)
    work.changed.add(server_id)


def is_gone(work: Work, server_id: str) -> bool:
    """Return whether every host that is up has ended a guest that it was to end."""
    waiting = work.column(select(TOMBSTONES.c.host).where(TOMBSTONES.c.id == server_id))
    return not any(is_heard(work, name) for name in waiting)
