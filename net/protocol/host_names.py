"""What things are called on a host: by their ids, so that whatever lies there tells whose it is.

Two clouds may share a machine, and a cloud may have forgotten what it made before it was restored
from a copy: an agent knows by the name alone what it may touch.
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
"""In the place of an id: the namespace and the folder that a plug-in may have for itself."""

_NAMESPACE = re.compile(r"atoll-([0-9a-f]{12})-([0-9a-f-]{36})")
_DIGITS = 11  # of a port's id; the kernel takes names of 15 bytes


def short(cloud: str) -> str:
    """Return the part of a cloud's id that names carry."""
    return cloud[:12]


def run_folder(cloud: str) -> Path:
    """Return where a cloud's root agent keeps what lives as long as the machine runs."""
    return RUN / short(cloud)


def unit_lock(cloud: str) -> Path:
    """Return the lock of an agent that root runs apart from the cloud's other processes."""
    return run_folder(cloud) / "unit.lock"


def host_table(cloud: str) -> str:
    """Return the name of a cloud's table in the host's namespace."""
    return f"atoll_{short(cloud)}"


def host_stamps(cloud: str) -> str:
    """Return the name of the table that tells which of its rules are loaded."""
    return f"{host_table(cloud)}_stamp"


def namespace(cloud: str, id_: str) -> str:
    """Return the name of the namespace of a network or router."""
    return f"atoll-{short(cloud)}-{id_}"


def parse_namespace(cloud: str, name: str) -> str | None:
    """Return the id of the network or router that a namespace is for, if it is the cloud's."""
    match = _NAMESPACE.fullmatch(name)
    return match[2] if match and match[1] == short(cloud) else None


def tap(port_id: str) -> str:
    """Return the name of a guest's interface, in its network's namespace."""
    return of("tap", port_id)


def tagged(port_id: str) -> str:
    """Return the name of the interface by which a plug-in may take a trunk's tagged frames."""
    return of("tag", port_id)


def of(purpose: str, id_: str) -> str:
    """Return the name of an interface, given three letters for its purpose."""
    return f"{purpose}{id_[:_DIGITS]}"


def router_port(port_id: str) -> str:
    """Return the name of a router's interface as its network has it."""
    return of("rtr", port_id)


def leg(port_id: str) -> str:
    """Return the name of a router's interface as the router has it."""
    return of("leg", port_id)


def uplink(cloud: str, network_id: str) -> str:
    """Return the name of the host's own interface in a network."""
    return f"atoll{cloud[:5]}{network_id[:5]}"


def own_mac(seed: str) -> str:
    """Return a MAC for an interface that is no port; the same each time.

    One that the kernel chose would change with the ports of a bridge, or be changed by udev.
    """
    return "02:" + hashlib.blake2b(seed.encode(), digest_size=5).digest().hex(":")


def link_local(mac: str) -> IPv6Address:
    """Return the link-local address that follows from a MAC (RFC 4291, appendix A)."""
    first, *rest = bytes.fromhex(mac.replace(":", ""))
    identifier = bytes((first ^ 2, *rest[:2], 0xFF, 0xFE, *rest[2:]))
    return IPv6Address(b"\xfe\x80" + bytes(6) + identifier)
