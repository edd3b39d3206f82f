"""What must be done for a namespace to become as it is wanted.

Rules come first, so that nothing is ever plugged in unfiltered. A guest's tap goes only when its
port is known to be gone: whoever holds it would be cut off for good.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import dataclass, replace
from typing import TypeAlias

from net.agent.rules.table import Stamp
from net.agent.shape import Link, Server, Shape, Way
from net.values import Interface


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


Step: TypeAlias = (
    Make | Set | Load | Plug | Tune | Unplug | Give | Take | Open | Close | Serve | Remind | Dismiss
)


def plan(
    wanted: Shape, found: Shape | None, *, gone: Collection[str], namespaces: Collection[str]
) -> tuple[Step, ...]:
    """Return the steps that lead from what was found to what is wanted.

    Args:
        wanted: with the stamp of its rules.
        found: nothing where there is no such namespace.
        gone: names of taps whose ports were deleted.
        namespaces: all that there are. A cable to another one has to wait until that is there.
    """
    there = found or Shape()
    steps: list[Step] = [] if found else [Make()]
    steps += [
        Set(p, value) for p, value in wanted.settings.items() if there.settings.get(p) != value
    ]
    if wanted.stamp is not None and wanted.stamp != there.stamp:
        is_same = there.stamp is not None and there.stamp.digest == wanted.stamp.digest
        steps.append(Load("" if is_same else wanted.rules, wanted.stamp))
    steps += _links(wanted, there, gone, namespaces)
    steps += [Close(way) for way in there.ways - wanted.ways]
    steps += [Open(way) for way in wanted.ways - there.ways]
    steps += _server(wanted.server, there.server)
    return tuple(steps)


def unknown_taps(wanted: Shape, found: Shape, gone: Collection[str]) -> list[str]:
    """Return the taps that nobody told us about: control may have forgotten them."""
    return sorted(
        name
        for name, link in found.links.items()
        if link.kind == "tap" and name not in wanted.links and name not in gone
    )


def _links(
    wanted: Shape, there: Shape, gone: Collection[str], namespaces: Collection[str]
) -> Iterator[Step]:
    for name, link in there.links.items():
        other = wanted.links.get(name)
        if (other is None and (link.kind != "tap" or name in gone)) or (
            other is not None and other.kind != link.kind
        ):
            yield Unplug(name)
    for name, link in wanted.links.items():
        old = there.links.get(name)
        if old is None or old.kind != link.kind:
            if link.kind == "veth" and (link.far is None or link.far.namespace not in namespaces):
                continue
            yield Plug(name, link)
            old = None
        if old is None or not _is_like(old, link):
            yield Tune(name, link)
        had = old.addresses if old else frozenset()
        for address in sorted(had - link.addresses):
            yield Take(name, address)
        for address in sorted(link.addresses - had):
            yield Give(name, address)


def _is_like(found: Link, wanted: Link) -> bool:
    """Return whether an interface is as wanted, but for its addresses."""
    mac = wanted.mac or found.mac
    return replace(wanted, mac=mac, far=None, addresses=found.addresses) == replace(found, far=None)


def _server(wanted: Server | None, found: Server | None) -> Iterator[Step]:
    if found is not None and wanted is None:
        yield Dismiss(found)
    elif wanted is not None and (found is None or found.arguments != wanted.arguments):
        yield Serve(wanted)
    elif wanted is not None and wanted != found:
        yield Remind(wanted)
