"""Carries the steps of a plan out."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial
from itertools import groupby, zip_longest

from net.agent import plan
from net.agent.kernel.nftables import load_rules
from net.agent.kernel.programs import batch, run
from net.agent.kernel.state import SETTINGS, UNKNOWN_MAC, read
from net.agent.netns import inside, make_namespace, namespaces, remove_namespace
from net.agent.servers.processes import dismiss, dismiss_all, remind, serve
from net.agent.shape import Link, Place
from net.agent.tuntap import make_tap
from net.protocol.host_names import HOST

_DOOMED = 2**30  # a group of interfaces that is no recipe


def carry_out(place: Place, steps: Sequence[plan.Step]) -> None:
    """Do steps in a namespace, one after the other.

    Raises:
        OSError: one cannot be done; those before it are.
        RulesError: the rules are not taken.
    """
    if plan.Make() in steps[:1]:
        make_namespace(place.namespace)
    for namespace, some in groupby(steps, key=lambda step: _origin(step, place)):
        inside(namespace, partial(_do_all, list(some), place))


def demolish(place: Place) -> None:
    """Remove a namespace, if it is there, with its servers and their files."""
    dismiss_all(place.folder)
    if place.namespace in namespaces():
        # Who holds a tap keeps the namespace alive, and with it its cables and its VNI.
        carry_out(place, [plan.Unplug(name) for name in read(place, {}).links])
        remove_namespace(place.namespace)


def _origin(step: plan.Step, place: Place) -> str:
    """Return the namespace that a step is done in: an interface is made beside its lower one."""
    lower = step.link.lower if isinstance(step, plan.Plug) else None
    return lower.namespace if lower else place.namespace


def _do_all(steps: Sequence[plan.Step], place: Place) -> None:
    """Do steps in this thread's namespace; a run of commands for `ip` takes one process."""
    commands: list[str] = []
    for step, following in zip_longest(steps, steps[1:]):
        if isinstance(step, plan.Unplug) and place.namespace != HOST:
            # The kernel waits for its readers once a deletion, be it of one or of a group.
            commands.append(f"link set {step.name} group {_DOOMED}")
            if not isinstance(following, plan.Unplug):
                commands.append(f"link delete group {_DOOMED}")
        elif command := _ip(step, place):
            commands.append(command)
        else:
            batch("ip", commands)
            commands.clear()
            _do(step, place)
    batch("ip", commands)


def _ip(step: plan.Step, place: Place) -> str:
    """Return the command of `ip` that does a step, if one is enough."""
    match step:
        case plan.Plug(name, link) if link.kind != "tap":
            return " ".join(_adding(name, link, place))
        case plan.Unplug(name):
            return f"link delete {name}"
        case plan.Tune(name, link) if link.offloads:
            return _tuning(name, link)
        case plan.Give(name, address):
            return f"address add {address} dev {name}{' nodad' if address.version == 6 else ''}"
        case plan.Take(name, address):
            return f"address delete {address} dev {name}"
        case plan.Proxy(name, address, is_on):
            return f"neighbour {'replace' if is_on else 'delete'} proxy {address} dev {name}"
        case plan.Open(way):
            return f"route replace {way.to} via {way.via}"
        case plan.Close(way):
            return f"route delete {way.to} via {way.via}"
    return ""


def _do(step: plan.Step, place: Place) -> None:
    match step:
        case plan.Set(path, value):
            if not path.startswith("ipv6/") or (SETTINGS / "ipv6").exists():
                (SETTINGS / path).write_text(value)
        case plan.Load(rules, stamp):
            load_rules(rules, stamp, place)
        case plan.Plug(name, _):
            make_tap(name)
        case plan.Tune(name, link):
            run("ethtool", "--offload", name, "tx", "off")
            batch("ip", [_tuning(name, link)])
        case plan.Flood(name, more, fewer):
            changes = [*(("append", peer) for peer in more), *(("delete", peer) for peer in fewer)]
            batch(
                "bridge", [f"fdb {verb} {UNKNOWN_MAC} dev {name} dst {at}" for verb, at in changes]
            )
        case plan.Queue(name, link):
            batch("tc", list(_queues(name, link.rates_kbps)))
            run("ip", "link", "set", name, "alias", link.queueing)
        case plan.Serve(server):
            if place.namespace != HOST:
                run("ip", "link", "set", "lo", "up")
            serve(server)
        case plan.Remind(server):
            remind(server)
        case plan.Dismiss(server):
            (dismiss if server.folder == place.folder else dismiss_all)(server.folder)


def _adding(name: str, link: Link, place: Place) -> Iterator[str]:
    yield f"link add name {name} group {link.recipe}"
    if link.mac:
        yield f"address {link.mac}"
    if link.lower is not None:
        yield f"netns {place.namespace}" + (f" link {link.lower.name}" if link.lower.name else "")
    yield from ("type", link.kind, *link.options)
    if link.far is not None:
        yield f"peer name {link.far.name} netns {link.far.namespace}"


def _tuning(name: str, link: Link) -> str:
    mac = f"address {link.mac}" if link.mac else ""
    master = f"master {link.bridge}" if link.bridge else "nomaster"
    return f"link set {name} mtu {link.mtu} {mac} {master} {'up' if link.is_up else 'down'}"


def _queues(name: str, rates_kbps: Sequence[int]) -> Iterator[str]:
    """Yield commands of `tc`: each class is sure of its rate, and borrows what others leave."""
    yield f"qdisc replace dev {name} root handle 2: pfifo"  # so that there is one to delete
    yield f"qdisc delete dev {name} root"
    if rates_kbps:
        capacity, *sure = rates_kbps
        whole, rest, adding = 0xFFFE, 0xFFFD, f"class add dev {name} parent"
        yield f"qdisc add dev {name} root handle 1: htb default {rest:x}"
        yield f"{adding} 1: classid 1:{whole:x} htb rate {capacity}kbit"
        for number, kbps in (*enumerate(sure, 1), (rest, max(capacity - sum(sure), 8))):
            rates = f"rate {kbps}kbit ceil {capacity}kbit"
            yield f"{adding} 1:{whole:x} classid 1:{number:x} htb {rates}"
