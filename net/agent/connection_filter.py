"""What security groups and routers say of a connection, as the rules of the kernel would.

Connections that were let in go on when the rule that let them in has gone. So after each change all
that there are get judged anew, here.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace

from net.agent.rules.balancers import entrances
from net.protocol.networks import ICMP, ICMP6, TCP, UDP, Group, Network, Router, Rule
from net.protocol.values import Address


@dataclass(frozen=True, slots=True)
class Flow:
    """A connection, as its first packet was.

    Attributes:
        protocol: its number.
        number: the receiver's port; of ICMP the type.
        code: of ICMP.
        translated: the same packet as a router passed it on.
    """

    source: Address
    target: Address
    protocol: int
    number: int | None = None
    code: int | None = None
    translated: Flow | None = None


class Judge:
    """Knows the security groups of a network."""

    def __init__(self, network: Network) -> None:
        """Take the groups and the guarded ports of a network."""
        self._groups = {group.id: group for group in network.groups}
        self._ports = {
            address: port
            for port in network.ports
            if port.role == "guest" and port.is_guarded
            for address in port.addresses
        }
        self._served = {
            a for port in network.ports if port.role == "service" for a in port.addresses
        }

    def lets(self, flow: Flow) -> bool:
        """Return whether sender and receiver would let a connection begin now."""
        return not self._served.isdisjoint((flow.source, flow.target)) or all(
            port is None
            or not port.is_up
            or any(
                _matches(rule, direction, flow, other, self._groups)
                for id_ in port.groups
                if id_ in self._groups
                for rule in self._groups[id_].rules
            )
            for direction, port, other in (
                ("out", self._ports.get(flow.source), flow.target),
                ("in", self._ports.get(flow.target), flow.source),
            )
        )


def narrows(old: Network, new: Network) -> bool:
    """Return whether a change may forbid what was allowed; most only add."""
    groups, ports = {one.id: one for one in new.groups}, {one.id: one for one in new.ports}
    return any(
        (now := groups.get(group.id)) is None
        or not ({*group.rules} <= {*now.rules} and {*group.members} <= {*now.members})
        for group in old.groups
    ) or any(ports.get(port.id) != port for port in old.ports)


def as_judged(router: Router, failing: Collection[str]) -> Router:
    """Return what of a router its connections depend on, given the members that are down."""
    balancers = (
        replace(
            balancer,
            pools=tuple(
                replace(pool, members=tuple(one for one in pool.members if one.id not in failing))
                for pool in balancer.pools
                if pool.protocol == "UDP"
            ),
        )
        for balancer in router.balancers
        if any(one.protocol == "UDP" or one.allowed or one.is_closed for one in balancer.listeners)
    )
    return replace(router, balancers=tuple(balancers))


def keeps(router: Router, flow: Flow) -> bool:
    """Return whether a router and its load balancers would take a connection the same way now."""
    after = flow.translated or flow
    end = after.target, after.number or 0
    for balancer in router.balancers:
        for listener in balancer.tcp_listeners if flow.protocol == TCP else ():
            if end == (balancer.address, listener.port) and not listener.admits(flow.source):
                return False
        for listener in balancer.udp_listeners if flow.protocol == UDP else ():
            ways = entrances(router, balancer.address, listener.port)
            if any(flow.target == address and flow.number in ports for address, ports in ways):
                members = ((one.address, one.port) for one in balancer.pool_of(listener).members)
                return listener.admits(flow.source) and end in members
    return _translates(router, flow)


def _translates(router: Router, flow: Flow) -> bool:
    """Return whether a router still has the translation that a connection began with."""
    after = flow.translated or flow
    floating = [(one.outside, one.inside) for one in router.floating]
    own = [one.ip for leg in router.gateways for one in leg.addresses if router.hides]
    if after.target != flow.target:
        is_expected = bool(router.helpers) and flow.target in own
        return (
            is_expected
            or (flow.target, after.target) in floating
            or any(
                (one.protocol, one.outside, one.inside)
                == (flow.protocol, flow.target, after.target)
                and one.outside_ports[0] <= (flow.number or 0) <= one.outside_ports[1]
                and one.inside_ports[0] <= (after.number or 0) <= one.inside_ports[1]
                for one in router.forwardings
            )
        )
    return after.source in (flow.source, *own) or (after.source, flow.source) in floating


def _matches(
    rule: Rule, direction: str, flow: Flow, other: Address, groups: Mapping[str, Group]
) -> bool:
    """Return whether a rule lets a connection through.

    Args:
        direction: seen from the port.
        flow: the connection.
        other: the address at its other end.
        groups: by id.
    """
    if rule.direction != direction or rule.protocol not in (None, flow.protocol):
        return False
    if rule.version != other.version or (rule.remote is not None and other not in rule.remote):
        return False
    if rule.group is not None and (
        rule.group not in groups or not any(other in one for one in groups[rule.group].members)
    ):
        return False
    if rule.first is None:
        return True
    if rule.protocol in (ICMP, ICMP6):
        return rule.first == flow.number and rule.last in (None, flow.code)
    last = rule.first if rule.last is None else rule.last
    return flow.number is not None and rule.first <= flow.number <= last
