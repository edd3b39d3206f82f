"""Port bindings: the active host, and during a migration a second, inactive one."""

from __future__ import annotations

from atoll.json_types import Json
from net.model.rows import PortRow
from net.service import ports
from net.service.transaction import Transaction


def add(tx: Transaction, port: PortRow, host: str) -> PortRow:
    """Bind a port to one more host. The first binding is the active one."""
    if host == port["host"]:
        return port
    return ports.change(tx, port, {"inactive_host" if port["host"] else "host": host})


def activate(tx: Transaction, port: PortRow, host: str) -> PortRow:
    """Activate a port's binding on a host; the previous binding becomes inactive."""
    if host == port["host"]:
        return port
    return ports.change(tx, port, {"host": host, "inactive_host": port["host"]})


def drop(tx: Transaction, port: PortRow, host: str) -> None:
    """Delete a port's binding on a host, if it has one."""
    for column in ("host", "inactive_host"):
        if port[column] == host:
            ports.change(tx, port, {column: ""})


def show(port: PortRow) -> dict[str, Json]:
    """Return the bindings of a port as Neutron shows them, by host."""
    common = {
        "vif_type": "tap",
        "vif_details": {"port_filter": True},
        "vnic_type": port["vnic_type"],
        "profile": port["profile"],
    }
    states = {port["host"]: "ACTIVE", port["inactive_host"]: "INACTIVE"}
    return {
        host: {"host": host, "status": status, **common} for host, status in states.items() if host
    }
