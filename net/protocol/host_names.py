"""The names of a cloud's namespaces, interfaces, tables and folders on a host.

Each name contains the id of its owner. Two clouds may share a machine, and a cloud restored from a
backup may have forgotten what it created, so an agent decides by the name alone what it may touch.
"""

from __future__ import annotations

import hashlib
import re
from ipaddress import IPv6Address
from pathlib import Path

RUN = Path("/run/atoll")
HOST = ""
"""The host's own namespace, which has no name."""
LAN = "lan"
"""The bridge of a network, in the network's own namespace."""
UPLINK = "uplink"
"""A network's link to the host, in the network's namespace."""
SEGMENT = "segment"
"""A network's link to other hosts, in the network's namespace."""
SWITCH = "00000000-0000-0000-0000-000000000000"
"""A reserved id for the namespace and folder that a plug-in may use for itself."""

_NAMESPACE = re.compile(r"atoll-([0-9a-f]{12})-([0-9a-f-]{36})")
_DIGITS = 11  # from a port's id; interface names are limited to 15 bytes


def short(cloud: str) -> str:
    """Return the prefix of a cloud's id that is used in names."""
    return cloud[:12]


def run_folder(cloud: str) -> Path:
    """Return the folder for the agent's runtime files, which last until the machine reboots."""
    return RUN / short(cloud)


def unit_lock(cloud: str) -> Path:
    """Return the lock file of an agent that runs as a separate root service."""
    return run_folder(cloud) / "unit.lock"


def host_table(cloud: str) -> str:
    """Return the name of a cloud's table in the host's namespace."""
    return f"atoll_{short(cloud)}"


def host_stamps(cloud: str) -> str:
    """Return the name of the table that records which of a cloud's host rules are loaded."""
    return f"{host_table(cloud)}_stamp"


def namespace(cloud: str, id_: str) -> str:
    """Return the name of the namespace of a network or router."""
    return f"atoll-{short(cloud)}-{id_}"


def parse_namespace(cloud: str, name: str) -> str | None:
    """Return the network or router id in a namespace's name; None if it is not this cloud's."""
    match = _NAMESPACE.fullmatch(name)
    return match[2] if match and match[1] == short(cloud) else None


def tap(port_id: str) -> str:
    """Return the name of a guest's interface, in its network's namespace."""
    return of("tap", port_id)


def tagged(port_id: str) -> str:
    """Return the name of the interface on which a plug-in may receive a trunk's tagged frames."""
    return of("tag", port_id)


def of(purpose: str, id_: str) -> str:
    """Return an interface name made of a three-letter purpose and the start of an id."""
    return f"{purpose}{id_[:_DIGITS]}"


def router_port(port_id: str) -> str:
    """Return the name of a router's interface in the network's namespace."""
    return of("rtr", port_id)


def leg(port_id: str) -> str:
    """Return the name of a router's interface in the router's namespace."""
    return of("leg", port_id)


def uplink(cloud: str, network_id: str) -> str:
    """Return the name of the host's own interface in a network."""
    return f"atoll{cloud[:5]}{network_id[:5]}"


def own_mac(seed: str) -> str:
    """Return a stable MAC, derived from `seed`, for an interface that is not a Neutron port.

    A MAC chosen by the kernel would change with a bridge's ports, or be changed by udev.
    """
    return "02:" + hashlib.blake2b(seed.encode(), digest_size=5).digest().hex(":")


def link_local(mac: str) -> IPv6Address:
    """Return the link-local address derived from a MAC (RFC 4291, appendix A)."""
    first, *rest = bytes.fromhex(mac.replace(":", ""))
    identifier = bytes((first ^ 2, *rest[:2], 0xFF, 0xFE, *rest[2:]))
    return IPv6Address(b"\xfe\x80" + bytes(6) + identifier)
