"""Bindings of a port: the host where its guest runs, and one that it moves to or has just left."""

from __future__ import annotations

from net.service import ports
from net.service.work import Ref, Work


def add(work: Work, port: Ref, host: str) -> Ref:
    """Bind a port to one more host. The first binding is the active one."""
    if host == port["host"]:
        return port
    return ports.change(work, port, {"inactive_host" if port["host"] else "host": host})


def activate(work: Work, port: Ref, host: str) -> Ref:
    """Make a host the active one; the one before stays bound."""
    if host == port["host"]:
        return port
    return ports.change(work, port, {"host": host, "inactive_host": port["host"]})


def drop(work: Work, port: Ref, host: str) -> None:
    """End the binding to a host, if there is one."""
    for column in ("host", "inactive_host"):
        if port[column] == host:
            ports.change(work, port, {column: ""})


def show(port: Ref) -> dict[str, Ref]:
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
