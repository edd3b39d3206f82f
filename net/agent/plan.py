"""What must be done for a namespace to become as it is wanted.

Rules come first, so that nothing is ever plugged in unfiltered. A guest's tap goes only when its
port is known to be gone: whoever holds it would be cut off for good.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import dataclass
from typing import TypeAlias

from net.agent.rules.table import Stamp
from net.agent.shape import Link, Server, Shape, Way
from net.protocol.values import Address, Interface


@dataclass(frozen=True, slots=True)
class Make:
    """Make the namespace."""


@dataclass(frozen=True, slots=True)
class Set:
    """Give a setting below /proc/sys/net a value."""

    path: str
    value: str


@dataclass(frozen=True, slots=True)
class Load:
    """Put rules in the place of those there are; none changes their stamp alone."""

    rules: str
    stamp: Stamp


@dataclass(frozen=True, slots=True)
class Plug:
    """Make an interface; what it shall be like comes with `Tune`."""

    name: str
    link: Link


@dataclass(frozen=True, slots=True)
class Tune:
    """Give an interface all that it shall be but its addresses, and switch it on."""

    name: str
    link: Link


@dataclass(frozen=True, slots=True)
class Unplug:
    """Remove an interface, and the other end of its cable."""

    name: str


@dataclass(frozen=True, slots=True)
class Give:
    """Give an interface an address."""

    name: str
    address: Interface


@dataclass(frozen=True, slots=True)
class Take:
    """Take an address from an interface."""

    name: str
    address: Interface


@dataclass(frozen=True, slots=True)
class Flood:
    """Change the hosts that a tunnel sends to while it has not learned where a receiver is."""

    name: str
    more: frozenset[Address]
    fewer: frozenset[Address]


@dataclass(frozen=True, slots=True)
class Proxy:
    """Have an interface answer neighbour solicitations for an address, or no longer."""

    name: str
    address: Address
    is_on: bool


@dataclass(frozen=True, slots=True)
class Queue:
    """Give an interface the queues that keep its rates."""

    name: str
    link: Link


@dataclass(frozen=True, slots=True)
class Open:
    """Add a route."""

    way: Way


@dataclass(frozen=True, slots=True)
class Close:
    """Remove a route."""

    way: Way


@dataclass(frozen=True, slots=True)
class Serve:
    """Start a server in the place of the one there is."""

    server: Server


@dataclass(frozen=True, slots=True)
class Remind:
    """Have a server read its files again, which changed."""

    server: Server


@dataclass(frozen=True, slots=True)
class Dismiss:
    """End a server."""

    server: Server


LinkStep: TypeAlias = Plug | Tune | Unplug | Give | Take | Flood | Proxy | Queue
ServerStep: TypeAlias = Serve | Remind | Dismiss
Step: TypeAlias = Make | Set | Load | LinkStep | Open | Close | ServerStep


def plan(
    wanted: Shape, found: Shape | None, *, gone: Collection[str] = (), waiting: Collection[str] = ()
) -> tuple[Step, ...]:
    """Return the steps that lead from what was found to what is wanted.

    Args:
        wanted: with the stamp of its rules.
        found: nothing where there is no such namespace.
        gone: names of taps whose ports were deleted, or have left this host.
        waiting: names of interfaces that cannot be made yet: what they lead to is not there.
    """
    there = found or Shape()
    steps: list[Step] = [] if found else [Make()]
    steps += [
        Set(p, value) for p, value in wanted.settings.items() if there.settings.get(p) != value
    ]
    if wanted.stamp is not None and wanted.stamp != there.stamp:
        is_same = there.stamp is not None and there.stamp.digest == wanted.stamp.digest
        steps.append(Load("" if is_same else wanted.rules, wanted.stamp))
    steps += [Close(way) for way in there.ways - wanted.ways]
    steps += _links(wanted, there, gone, waiting)
    # The kernel drops routes together with the address that they lead by.
    kept = frozenset() if any(isinstance(step, Take | Unplug) for step in steps) else there.ways
    steps += [Open(way) for way in wanted.ways - kept]
    steps += _servers(wanted.servers, there.servers)
    return tuple(steps)


def unknown_taps(wanted: Shape, found: Shape, gone: Collection[str]) -> list[str]:
    """Return the taps that nobody told us about: control may have forgotten them."""
    return sorted(
        name
        for name, link in found.links.items()
        if link.kind == "tap" and name not in wanted.links and name not in gone
    )


def _links(
    wanted: Shape, there: Shape, gone: Collection[str], waiting: Collection[str]
) -> Iterator[Step]:
    kept = {}
    for name, link in there.links.items():
        other = wanted.links.get(name)
        if other is not None and (other.kind, other.recipe) == (link.kind, link.recipe):
            kept[name] = link
        elif other is not None or link.kind != "tap" or name in gone:
            yield Unplug(name)
    new = {n: link for n, link in wanted.links.items() if n not in kept and n not in waiting}
    yield from (Plug(name, link) for name, link in new.items())
    for name, link in wanted.links.items():
        if name not in kept and name not in new:
            continue
        old = kept.get(name) or Link(kind=link.kind, mtu=0)
        if link.bridge in new or not _is_like(old, link):
            yield Tune(name, link)
        yield from (Take(name, one) for one in sorted(old.addresses - link.addresses, key=str))
        yield from (Give(name, one) for one in sorted(link.addresses - old.addresses, key=str))
        for address in sorted(old.proxied ^ link.proxied, key=str):
            yield Proxy(name, address, address in link.proxied)
        if old.peers != link.peers:
            yield Flood(name, link.peers - old.peers, old.peers - link.peers)
        if old.queueing != link.queueing:
            yield Queue(name, link)


def _is_like(found: Link, wanted: Link) -> bool:
    """Return whether `Tune` would change nothing."""
    is_same = (found.mtu, found.bridge, found.is_up) == (wanted.mtu, wanted.bridge, wanted.is_up)
    return is_same and wanted.mac in ("", found.mac)


def _servers(wanted: Collection[Server], found: Collection[Server]) -> Iterator[Step]:
    folders, running = {one.folder for one in wanted}, {one.folder: one for one in found}
    yield from (Dismiss(one) for one in found if one.folder not in folders)
    for server in wanted:
        old = running.get(server.folder)
        if old is None or old.arguments != server.arguments:
            yield Serve(server)
        elif old != server:
            yield Remind(server)
