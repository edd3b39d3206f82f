"""Hosts as rows: whether they are up, what operators say of them, and their tombstones."""

from __future__ import annotations

from sqlalchemy import ColumnElement, select

from atoll.agent import liveness
from atoll.json_types import Json
from compute import model
from compute.errors import NotFoundError
from compute.service.transaction import Transaction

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


def is_up(tx: Transaction) -> ColumnElement[bool]:
    """Return the condition of hosts that were heard of lately, and not declared down."""
    return (HOSTS.c.heard_ms >= tx.now_ms - liveness.COMPUTE.down_ms) & ~HOSTS.c.is_forced_down


def list_hosts(tx: Transaction, *conditions: ColumnElement[bool]) -> list[Json]:
    """Return hosts, each with whether it is up."""
    found = select(HOSTS, is_up(tx).label("is_up")).where(*conditions)
    return tx.rows(found.order_by(HOSTS.c.number))


def get(tx: Transaction, name: str) -> Json:
    """Return a host.

    Raises:
        NotFoundError: there is none.
    """
    for found in list_hosts(tx, HOSTS.c.name == name):
        return found
    raise NotFoundError(f"Compute host {name} could not be found.")


def is_alive(tx: Transaction, name: str) -> bool:
    """Return whether there is a host of a name, and it is up."""
    return bool(tx.column(select(HOSTS.c.name).where(HOSTS.c.name == name, is_up(tx))))


def zones_of(rows: list[Json]) -> list[str]:
    """Return the availability zones of some hosts; there is always one."""
    return sorted({row["zone"] for row in rows} or {ZONE})


def address_of(host: Json) -> tuple[str, int]:
    """Return where the agent of a host takes migrations and consoles."""
    address, _, port = host["facts"].get("address", "").rpartition(":")
    return (address.strip("[]"), int(port)) if port.isdecimal() else ("127.0.0.1", 0)


def change(tx: Transaction, /, name: str, **values: object) -> Json:
    """Change a host, and return it; raises as `get` does."""
    tx.update(HOSTS, HOSTS.c.name == name, **values)
    return get(tx, name)


def add_tombstone(tx: Transaction, host: str, server_id: str) -> None:
    """Tell a host to end a guest for good. One that is down hears of it when it is back."""
    remove_tombstone(tx, host, server_id)
    tx.insert(TOMBSTONES, id=server_id, host=host, revision=tx.next_revision())
    tx.hosts.add(host)


def remove_tombstone(tx: Transaction, host: str, server_id: str) -> None:
    """Forget a tombstone."""
    tx.delete(TOMBSTONES, TOMBSTONES.c.id == server_id, TOMBSTONES.c.host == host)
    tx.changed.add(server_id)


def is_gone(tx: Transaction, server_id: str) -> bool:
    """Return whether every host that is up has ended a guest that it was to end."""
    waiting = tx.column(select(TOMBSTONES.c.host).where(TOMBSTONES.c.id == server_id))
    return not any(is_alive(tx, name) for name in waiting)
