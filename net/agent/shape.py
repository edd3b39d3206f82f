"""What a namespace consists of, wanted or found."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Literal

from net.agent.rules.table import Stamp
from net.values import Address, Interface, Range


@dataclass(frozen=True, slots=True)
class Place:
    """A namespace, and what in it is ours.

    Attributes:
        namespace: its name.
        folder: of the files of its server.
        stamps: name of the table that tells which of our rules are loaded.
        links: names that our interfaces may have; by default all are ours.
    """

    namespace: str
    folder: Path
    stamps: str = "stamp"
    links: frozenset[str] | None = None


@dataclass(frozen=True, slots=True)
class End:
    """An interface, and where it is."""

    namespace: str
    name: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Link:
    """An interface.

    Attributes:
        kind: a bridge, a guest's tap, or an end of a cable between namespaces.
        mac: empty where any will do.
        bridge: that it is plugged into.
        far: the cable's other end; not told where the cable is laid from there.
        is_up: whether it is switched on.
    """

    kind: Literal["bridge", "tap", "veth"]
    mtu: int
    mac: str = ""
    bridge: str = ""
    addresses: frozenset[Interface] = frozenset()
    far: End | None = None
    is_up: bool = True


@dataclass(frozen=True, slots=True)
class Way:
    """A route; by default to everywhere."""

    to: Range
    via: Address


@dataclass(frozen=True, slots=True)
class Server:
    """dnsmasq, as it is run for a network.

    Attributes:
        folder: of all its files.
        arguments: its whole command line.
        files: that it reads again when it is told to: name → content.
    """

    folder: Path
    arguments: tuple[str, ...]
    files: Mapping[str, str]


@dataclass(frozen=True, slots=True, kw_only=True)
class Shape:
    """A namespace.

    Attributes:
        links: by name, without those that the kernel makes by itself.
        ways: its routes through gateways.
        settings: below /proc/sys/net → value.
        rules: a rule set of nftables; not told of a namespace that was found.
        stamp: which rules are loaded; none where there are none, or where they are wanted.
        server: of DHCP and DNS.
    """

    links: Mapping[str, Link] = field(default_factory=dict)
    ways: frozenset[Way] = frozenset()
    settings: Mapping[str, str] = field(default_factory=dict)
    rules: str = ""
    stamp: Stamp | None = None
    server: Server | None = None
