"""Computes the steps that take a namespace from its observed to its desired state. No I/O.

Rules come first, so that no interface is ever connected unfiltered. A guest's tap is deleted only
when its port is known to be gone, as the guest would lose it permanently.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import dataclass
from typing import TypeAlias

from net.agent.rules.table import Stamp
from net.agent.shape import Link, Server, Shape, Way
from net.protocol.values import Address, Interface


@dataclass(frozen=True, slots=True)
class CreateNamespace:
    """Create the namespace."""


@dataclass(frozen=True, slots=True)
class SetSysctl:
    """Set a sysctl below /proc/sys/net."""

    path: str
    value: str


@dataclass(frozen=True, slots=True)
class LoadRules:
    """Replace the nftables rules. If `rules` is empty, only the stamp changes."""

    rules: str
    stamp: Stamp


@dataclass(frozen=True, slots=True)
class AddLink:
    """Create an interface; `ConfigureLink` then configures it."""

    name: str
    link: Link


@dataclass(frozen=True, slots=True)
class ConfigureLink:
    """Set an interface's MTU, MAC, bridge and up state."""

    name: str
    link: Link


@dataclass(frozen=True, slots=True)
class DeleteLink:
    """Delete an interface, including the peer of a veth."""

    name: str


@dataclass(frozen=True, slots=True)
class AddAddress:
    """Add an address to an interface."""

    name: str
    address: Interface


@dataclass(frozen=True, slots=True)
class DeleteAddress:
    """Delete an address from an interface."""

    name: str
    address: Interface


@dataclass(frozen=True, slots=True)
class SetFloodPeers:
    """Add and remove the peers to which a tunnel floods frames for unknown MACs."""

    name: str
    more: frozenset[Address]
    fewer: frozenset[Address]


@dataclass(frozen=True, slots=True)
class SetNdpProxy:
    """Add or remove an NDP proxy entry for an address on an interface."""

    name: str
    address: Address
    is_on: bool


@dataclass(frozen=True, slots=True)
class SetQueues:
    """Replace the queueing disciplines that guarantee an interface's rates."""

    name: str
    link: Link


@dataclass(frozen=True, slots=True)
class AddRoute:
    """Add a route."""

    way: Way


@dataclass(frozen=True, slots=True)
class DeleteRoute:
    """Remove a route."""

    way: Way


@dataclass(frozen=True, slots=True)
class StartServer:
    """Start a daemon, replacing the running one if there is one."""

    server: Server


@dataclass(frozen=True, slots=True)
class ReloadServer:
    """Make a daemon reload its changed files."""

    server: Server


@dataclass(frozen=True, slots=True)
class StopServer:
    """Stop a daemon."""

    server: Server


LinkStep: TypeAlias = (
    AddLink
    | ConfigureLink
    | DeleteLink
    | AddAddress
    | DeleteAddress
    | SetFloodPeers
    | SetNdpProxy
    | SetQueues
)
ServerStep: TypeAlias = StartServer | ReloadServer | StopServer
Step: TypeAlias = (
    CreateNamespace | SetSysctl | LoadRules | LinkStep | AddRoute | DeleteRoute | ServerStep
)


def plan(
    desired: Shape,
    observed: Shape | None,
    *,
    gone: Collection[str] = (),
    waiting: Collection[str] = (),
) -> tuple[Step, ...]:
    """Return the steps that take a namespace from its observed to its desired state.

    Args:
        desired: includes the stamp of its rules.
        observed: None if the namespace does not exist.
        gone: the taps whose ports were deleted, or have left this host.
        waiting: interfaces that cannot be created yet, as their peer or lower link is missing.
    """
    current = observed or Shape()
    steps: list[Step] = [] if observed else [CreateNamespace()]
    steps += _sysctl_steps(desired, current)
    if desired.stamp is not None and desired.stamp != current.stamp:
        is_same = current.stamp is not None and current.stamp.digest == desired.stamp.digest
        steps.append(LoadRules("" if is_same else desired.rules, desired.stamp))
    steps += [DeleteRoute(way) for way in current.ways - desired.ways]
    steps += _links(desired, current, gone, waiting)
    # Deleting an address or interface also deletes the routes through it.
    kept = (
        frozenset()
        if any(isinstance(step, DeleteAddress | DeleteLink) for step in steps)
        else current.ways
    )
    steps += [AddRoute(way) for way in desired.ways - kept]
    steps += _servers(desired.servers, current.servers)
    return tuple(steps)


def unknown_taps(desired: Shape, observed: Shape, gone: Collection[str]) -> list[str]:
    """Return the taps that the desired state lacks, as it may after a database restore."""
    return sorted(
        name
        for name, link in observed.links.items()
        if link.kind == "tap" and name not in desired.links and name not in gone
    )


def _links(
    desired: Shape, current: Shape, gone: Collection[str], waiting: Collection[str]
) -> Iterator[Step]:
    kept = {}
    for name, link in current.links.items():
        other = desired.links.get(name)
        if other is not None and (other.kind, other.recipe) == (link.kind, link.recipe):
            kept[name] = link
        elif other is not None or link.kind != "tap" or name in gone:
            yield DeleteLink(name)
    new = {n: link for n, link in desired.links.items() if n not in kept and n not in waiting}
    yield from (AddLink(name, link) for name, link in new.items())
    for name, link in desired.links.items():
        if name not in kept and name not in new:
            continue
        old = kept.get(name) or Link(kind=link.kind, mtu=0)
        if link.bridge in new or not _is_like(old, link):
            yield ConfigureLink(name, link)
        yield from (
            DeleteAddress(name, one) for one in sorted(old.addresses - link.addresses, key=str)
        )
        yield from (
            AddAddress(name, one) for one in sorted(link.addresses - old.addresses, key=str)
        )
        for address in sorted(old.proxied ^ link.proxied, key=str):
            yield SetNdpProxy(name, address, address in link.proxied)
        if old.peers != link.peers:
            yield SetFloodPeers(name, link.peers - old.peers, old.peers - link.peers)
        if old.queueing != link.queueing:
            yield SetQueues(name, link)


def _is_like(observed: Link, desired: Link) -> bool:
    """Return whether an interface already has the desired MTU, bridge, up state and MAC."""
    is_same = (observed.mtu, observed.bridge, observed.is_up) == (
        desired.mtu,
        desired.bridge,
        desired.is_up,
    )
    return is_same and desired.mac in ("", observed.mac)


def _servers(desired: Collection[Server], current: Collection[Server]) -> Iterator[Step]:
    folders, running = {one.folder for one in desired}, {one.folder: one for one in current}
    yield from (StopServer(one) for one in current if one.folder not in folders)
    for server in desired:
        old = running.get(server.folder)
        if old is None or old.arguments != server.arguments:
            yield StartServer(server)
        elif old != server:
            yield ReloadServer(server)


def _sysctl_steps(desired: Shape, current: Shape) -> list[SetSysctl]:
    settings, redirects = desired.settings, "ipv4/conf/all/accept_redirects"
    paths = [path for path, value in settings.items() if current.settings.get(path) != value]
    if "ipv4/ip_forward" in paths and redirects in settings:  # the kernel resets it with that
        paths = [*(path for path in paths if path != redirects), redirects]
    return [SetSysctl(path, settings[path]) for path in paths]
