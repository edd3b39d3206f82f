"""The desired shape of a router's namespace: an interface per network, routes and rules."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from ipaddress import ip_interface, ip_network
from types import MappingProxyType

from net.agent.rules.balancers import balancing_rules
from net.agent.rules.firewalls import firewall_rules
from net.agent.rules.router import router_rules
from net.agent.shape import End, Link, Shape, Way, place
from net.agent.shapes.dnsmasq import advertisers
from net.agent.shapes.haproxy import balancer_server
from net.agent.shapes.network import STATIC, with_link_local
from net.protocol import host_names
from net.protocol.networks import Leg, Router
from net.protocol.values import Address, Endpoint, Interface, Range

EVERYWHERE = {4: ip_network("0.0.0.0/0"), 6: ip_network("::/0")}
SETTINGS: Mapping[str, str] = MappingProxyType(
    {
        **STATIC,
        "ipv4/ip_forward": "1",
        "ipv4/ping_group_range": "0\t0",  # for health checks
        "ipv4/conf/all/send_redirects": "0",
        "ipv4/conf/default/send_redirects": "0",
        "ipv6/conf/all/forwarding": "1",
        "ipv6/conf/all/proxy_ndp": "1",
    }
)


def router_shape(
    cloud: str,
    id_: str,
    router: Router,
    hosts: Iterable[Address],
    failing: Collection[str] = (),
    apis: Iterable[Endpoint] = (),
) -> Shape:
    """Return the desired state of a router's namespace: its interfaces, routes and rules.

    Args:
        hosts: the addresses of the cloud's hosts.
        failing: the ids of load balancer members that are down.
        apis: the hosts' addresses and ports that guests may connect to.
    """
    legs = (*router.legs, *router.gateways)
    folder = place(cloud, id_).folder
    balancers = (balancer_server(one, folder, failing) for one in router.balancers)
    return Shape(
        links={host_names.leg(leg.id): _link(cloud, router, leg) for leg in legs},
        ways=_ways(router, legs),
        settings=SETTINGS,
        rules=router_rules(router, hosts, apis)
        + balancing_rules(router, failing)
        + firewall_rules(router),
        servers=(*advertisers(router, folder), *balancers),
    )


def _link(cloud: str, router: Router, leg: Leg) -> Link:
    others = {one.address for one in router.balancers if leg.is_near(one.address)}
    if leg is router.gateway:
        others.update(one.outside for one in router.floating)
        others.update(one.outside for one in router.forwardings)
    others -= {one.ip for one in leg.addresses}
    return Link(
        kind="veth",
        mtu=leg.mtu,
        mac=leg.mac,
        addresses=with_link_local({*leg.addresses, *map(ip_interface, others)}, leg.mac),
        proxied=frozenset(router.published or () if leg is router.gateway else ()),
        far=End(host_names.namespace(cloud, leg.network), host_names.router_port(leg.id)),
    )


def _is_own(address: Address, own: Interface) -> bool:
    """Return whether an address is local to the router, including broadcast and anycast."""
    shared = own.network[-1 if own.version == 4 else 0]
    return address == own.ip or (address == shared and own.network.num_addresses > 2)


def _ways(router: Router, legs: Sequence[Leg]) -> frozenset[Way]:
    """Return one usable route per destination. The kernel adds those to connected networks."""
    own = [address for leg in legs for address in leg.addresses]
    defaults = [
        (EVERYWHERE[hop.version], hop) for hop in (router.next_hop, router.next_hop_v6) if hop
    ]

    def usable(routes: Iterable[tuple[Range, Address]]) -> dict[Range, set[Address]]:
        next_hops = defaultdict(set)
        for to, via in routes:
            is_local = any(to == one.network or _is_own(via, one) for one in own)
            if not is_local and any(leg.is_near(via) for leg in legs):
                next_hops[to].add(via)
        return next_hops

    next_hops = usable(defaults) | usable((route.to, route.via) for route in router.routes)
    return frozenset(Way.over(to, hops) for to, hops in next_hops.items())
