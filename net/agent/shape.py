"""What a namespace consists of, wanted or found."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from net.agent.rules.table import Stamp, digest
from net.protocol import host_names
from net.protocol.values import Address, Interface, Range


@dataclass(frozen=True, slots=True)
class Place:
    """A namespace, and what in it is ours.

    Attributes:
        namespace: its name.
        folder: of the files of its servers.
        stamps: name of the table that tells which of our rules are loaded.
        table: name of our one table, where others have rules too.
    """

    namespace: str
    folder: Path
    stamps: str = "stamp"
    table: str = ""


def place(cloud: str, id_: str) -> Place:
    """Return where a network or router is."""
    return Place(host_names.namespace(cloud, id_), host_names.run_folder(cloud) / id_)


@dataclass(frozen=True, slots=True)
class End:
    """An interface, and where it is."""

    namespace: str
    name: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Link:
    """An interface.

    Attributes:
        kind: `tap`, or a type of `ip link`.
        mac: empty where any will do.
        bridge: that it is plugged into.
        far: the other end of a veth; not told where the pair is made from there.
        lower: the interface that it sends by; of a tunnel, only the namespace.
        options: of its type, as `ip link add` takes them.
        peers: that a tunnel floods to.
        proxied: addresses of others that it answers neighbour solicitations for.
        rates_kbps: what it can carry, then what each class of its traffic is sure of.
        offloads: whether it may leave checksums and segmentation to the receiver.
        is_up: whether it is switched on.
        group: of one that was found: the `recipe` that it was made by.
        alias: of one that was found: its `queueing`.
    """

    kind: str
    mtu: int
    mac: str = ""
    bridge: str = ""
    addresses: frozenset[Interface] = frozenset()
    far: End | None = None
    lower: End | None = None
    options: tuple[str, ...] = ()
    peers: frozenset[Address] = frozenset()
    proxied: frozenset[Address] = frozenset()
    rates_kbps: tuple[int, ...] = ()
    offloads: bool = True
    is_up: bool = True
    group: int = 0
    alias: str = ""

    @property
    def recipe(self) -> int:
        """A digest of what cannot be changed later. The kernel keeps it from the first moment."""
        if self.lower is None and not self.options:
            return self.group
        lower = (self.lower.namespace, self.lower.name) if self.lower else ()
        return int(digest(" ".join((*lower, *self.options)))[:7], 16)

    @property
    def queueing(self) -> str:
        """A digest of its rates."""
        return digest(str(self.rates_kbps)) if self.rates_kbps else self.alias


@dataclass(frozen=True, slots=True)
class Way:
    """A route."""

    to: Range
    via: Address


@dataclass(frozen=True, slots=True)
class Server:
    """A daemon, which writes its process id to the file `pid` in its folder.

    Attributes:
        folder: of all its files.
        arguments: its whole command line.
        files: that it reads again when it is told to: name → content.
    """

    folder: Path
    arguments: tuple[str, ...]
    files: Mapping[str, str] = field(default_factory=dict, repr=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class Shape:
    """A namespace.

    Attributes:
        links: by name, a bridge before its ports.
        ways: its routes through gateways.
        settings: below /proc/sys/net → value.
        rules: a rule set of nftables; not told of a namespace that was found.
        stamp: which rules are loaded; none where there are none, or where they are wanted.
        servers: that run there.
    """

    links: Mapping[str, Link] = field(default_factory=dict)
    ways: frozenset[Way] = frozenset()
    settings: Mapping[str, str] = field(default_factory=dict)
    rules: str = ""
    stamp: Stamp | None = None
    servers: tuple[Server, ...] = ()
