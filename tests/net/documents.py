"""Networks and routers to try things on."""

from dataclasses import replace
from ipaddress import IPv4Interface, IPv4Network
from typing import Any

from net.protocol.networks import (
    Document,
    Floating,
    Group,
    Leg,
    Network,
    Port,
    Router,
    Rule,
    Subnet,
    Thing,
)

CLOUD = "c10d" * 8
LAN_RANGE = IPv4Network("10.0.0.0/24")


def id_(number: int) -> str:
    """Return the id of the thing of this number."""
    return f"{number:08x}-{number & 0xFFFF:04x}-4000-8000-000000000000"


def mac(number: int) -> str:
    """Return the MAC of a port."""
    return f"02:00:00:00:{number >> 8:02x}:{number & 255:02x}"


OPEN = Group(id=id_(900), rules=(Rule(direction="out"), Rule(direction="in")))
DEFAULT = Group(id=id_(901), rules=(Rule(direction="out"), Rule(direction="in", group=id_(901))))


def guest_port(number: int, *groups: Group, **more: Any) -> Port:
    """Return a guest's port, at the address that ends in its number."""
    address = LAN_RANGE.network_address + number
    ids = tuple(group.id for group in groups)
    more = {"addresses": (address,), "groups": ids, **more}
    return Port(id=id_(number), role="guest", mac=mac(number), **more)


def lan(*ports: Port, groups: tuple[Group, ...] = (OPEN, DEFAULT), **more: Any) -> Network:
    """Return a network of guests with a subnet that is served."""
    subnet = Subnet(id=id_(800), range=LAN_RANGE, gateway=LAN_RANGE.network_address + 1)
    service = Port(
        id=id_(2), role="service", mac=mac(2), addresses=(LAN_RANGE.network_address + 2,)
    )
    more = {"subnets": (subnet,), "mtu": 1450, **more}
    return Network(ports=(service, *ports), groups=groups, **more)


def document(number: int, thing: Thing | None, *, revision: int = 1, epoch: int = 1) -> Document:
    """Return the document of a thing."""
    return Document(cloud=CLOUD, epoch=epoch, revision=revision, id=id_(number), thing=thing)


OUTSIDE = IPv4Network("172.30.0.0/24")
"""The range of the external network."""


def inner_leg(number: int, *, network: int = 1, range_: IPv4Network = LAN_RANGE) -> Leg:
    """Return a router's interface at the first address of a network of guests."""
    address = IPv4Interface((range_.network_address + 1, range_.prefixlen))
    return Leg(
        id=id_(number), network=id_(network), mac=mac(number), mtu=1450, addresses=(address,)
    )


def outer_leg(number: int, last: int) -> Leg:
    """Return a router's interface in the external network, at the address that ends so."""
    address = IPv4Interface((OUTSIDE.network_address + last, OUTSIDE.prefixlen))
    return Leg(id=id_(number), network=id_(9), mac=mac(number), mtu=1500, addresses=(address,))


def router_port(leg: Leg, router: int) -> Port:
    """Return a router's interface as its network has it."""
    addresses = tuple(address.ip for address in leg.addresses)
    return Port(id=leg.id, role="router", mac=leg.mac, addresses=addresses, router=id_(router))


def external(*ports: Port) -> Network:
    """Return the external network, whose gateway is the host."""
    uplink = IPv4Interface((OUTSIDE.network_address + 1, OUTSIDE.prefixlen))
    subnet = Subnet(id=id_(809), range=OUTSIDE, gateway=uplink.ip, is_served=False)
    return Network(mtu=1500, subnets=(subnet,), ports=ports, uplinks=(uplink,))


def routed(
    port: Port, *, network: int = 1, router: int = 5, last: int = 10, floating: int = 50
) -> list[Document]:
    """Return a network with a guest, behind a router of its own."""
    inner, outer = inner_leg(router + 15, network=network), outer_leg(router + 30, last)
    outside = Floating(outside=OUTSIDE[floating], inside=port.addresses[0])
    thing = Router(legs=(inner,), gateway=outer, next_hop=OUTSIDE[1], floating=(outside,))
    return [
        document(network, lan(port, router_port(inner, router))),
        document(router, thing),
        document(9, external(router_port(outer, router))),
    ]


def changed(old: Document, **more: Any) -> Document:
    """Return a document whose thing is different in some fields."""
    return replace(old, thing=replace(old.thing, **more))
