"""Compute hosts: their liveness, their service status and their tombstones."""

from __future__ import annotations

from collections.abc import Iterable

from sqlalchemy import ColumnElement, Connection, func, select, update

from atoll.agent import liveness
from atoll.features import Announcement
from atoll.json_types import Json
from compute import model
from compute.errors import NotFoundError
from compute.model.rows import HostRow
from compute.protocol.features import announcement_in
from compute.protocol.hardware import Capabilities
from compute.service.transaction import Transaction

HOSTS, TOMBSTONES = model.hosts, model.tombstones
ZONE = "nova"
LOST_MS = 0
"""The `heard_ms` of a host that has not reported since the cluster was recovered."""
_OUTAGE_MS = liveness.OUTAGE_S * 1000


class HostStatus(HostRow):
    """A host's row, and whether the host is up."""

    is_up: bool


class ReportMonitor:
    """Distinguishes a silent host from a control process that receives no reports at all."""

    def __init__(self, now_ms: int) -> None:
        """Start tracking reports at the given time."""
        self._since_ms = self._last_ms = now_ms

    def record(self, now_ms: int) -> None:
        """Record that a report arrived from any host, at any control process."""
        if now_ms - self._last_ms > _OUTAGE_MS:
            self._since_ms = now_ms
        self._last_ms = now_ms

    def is_steady(self, now_ms: int) -> bool:
        """Return whether reports have kept arriving for at least one host timeout."""
        is_current = now_ms - self._last_ms <= _OUTAGE_MS
        return is_current and now_ms - self._since_ms >= liveness.COMPUTE.down_ms


def is_up(tx: Transaction) -> ColumnElement[bool]:
    """Return the SQL condition for hosts that reported recently and are not forced down."""
    since_ms = tx.now_ms - tx.excused_ms - liveness.COMPUTE.down_ms
    return (HOSTS.c.heard_ms >= since_ms) & ~HOSTS.c.is_forced_down


def presume_lost(connection: Connection) -> None:
    """Mark all hosts as lost; the survivors' next reports undo that."""
    connection.execute(update(HOSTS).values(heard_ms=LOST_MS))


def last_report_ms(tx: Transaction) -> int:
    """Return when any control process last received a host's report."""
    return int(tx.connection.scalar(select(func.max(HOSTS.c.heard_ms))) or 0)


def list_hosts(tx: Transaction, *conditions: ColumnElement[bool]) -> list[HostStatus]:
    """Return the hosts that meet the conditions."""
    query = select(HOSTS, is_up(tx).label("is_up")).where(*conditions)
    return tx.rows(query.order_by(HOSTS.c.number), HostStatus)


def get(tx: Transaction, name: str) -> HostStatus:
    """Return a host by its name.

    Raises:
        NotFoundError: it does not exist.
    """
    for host in list_hosts(tx, HOSTS.c.name == name):
        return host
    raise NotFoundError(f"Compute host {name} could not be found.")


def is_alive(tx: Transaction, name: str) -> bool:
    """Return whether a host exists and is up."""
    return bool(tx.column(select(HOSTS.c.name).where(HOSTS.c.name == name, is_up(tx))))


def zones_of(rows: Iterable[HostRow]) -> list[str]:
    """Return the availability zones of the given hosts, or the default zone if there are none."""
    return sorted({row["zone"] for row in rows} or {ZONE})


def zone_names(tx: Transaction) -> list[str]:
    """Return the availability zones of all hosts, as `zones_of` does."""
    return sorted(tx.column(select(HOSTS.c.zone).distinct()) or (ZONE,))


def agent_of(host: HostRow) -> Announcement:
    """Return what a host's agent supports. Rows that earlier releases wrote do not say it."""
    stored = host["facts"].get("agent")
    return Announcement(*stored) if stored else announcement_in(host["facts"])


def address_of(host: HostRow) -> tuple[str, int]:
    """Return the address and port at which a host's agent accepts migrations and consoles."""
    address, _, port = host["facts"].get("address", "").rpartition(":")
    return (address.strip("[]"), int(port)) if port.isdecimal() else ("127.0.0.1", 0)


def capabilities_of(description: Json) -> Capabilities | None:
    """Return the capabilities in a host's column `facts`; None if its agent reports none."""
    stored = description.get("capabilities")
    return Capabilities(**stored) if stored else None


def change(tx: Transaction, /, name: str, **values: object) -> HostStatus:
    """Change a host, and return it; raises as `get` does."""
    tx.update(HOSTS, HOSTS.c.name == name, **values)
    return get(tx, name)


def add_tombstone(tx: Transaction, host: str, server_id: str) -> None:
    """Make a host destroy a guest. A host that is down does so when it returns."""
    remove_tombstone(tx, host, server_id)
    tx.insert(TOMBSTONES, id=server_id, host=host, revision=tx.next_revision())
    tx.hosts.add(host)


def remove_tombstone(tx: Transaction, host: str, server_id: str) -> None:
    """Delete the tombstone of a guest on a host."""
    tx.delete(TOMBSTONES, TOMBSTONES.c.id == server_id, TOMBSTONES.c.host == host)
    tx.changed.add(server_id)


def is_gone(tx: Transaction, server_id: str) -> bool:
    """Return whether all live hosts have confirmed their tombstones for a server."""
    return not unconfirmed(tx, server_id)


def unconfirmed(tx: Transaction, server_id: str) -> list[str]:
    """Return the live hosts that have not yet confirmed that they destroyed a server's guest."""
    names = tx.column(select(TOMBSTONES.c.host).where(TOMBSTONES.c.id == server_id))
    return [name for name in names if is_alive(tx, name)]
