"""What control wants of the agent on a host: one document for each network and each router.

Documents are JSON on the bus. The agent is root and believes nothing that it reads, so a document
holds ids, addresses, numbers and names of a narrow pattern: no path, no name of an interface. What
does not parse is refused whole. Each host gets documents of its own, which say what is there.

Revisions count all changes of a cloud; an epoch begins when control was restored from a copy. An
agent takes no document that is older than what it carried out.
"""

from __future__ import annotations

from dataclasses import dataclass
from ipaddress import IPv4Address
from typing import Annotated, Any, Literal, TypeAlias

from pydantic import Field, TypeAdapter

from net.protocol.load_balancers import Balancer
from net.protocol.values import (
    Address,
    Address6,
    Amount,
    CloudId,
    Count,
    Domain,
    Id,
    Interface,
    Label,
    Mac,
    Mtu,
    Number,
    PortNumber,
    Range,
    Range6,
    Strict,
)

PORTS_MAX = 10_000
HELPERS_MAX = 50
LOCAL_IPS_MAX = 10
"""Of one port."""
GATEWAYS_MAX = 10
FIREWALLS_MAX, FIREWALL_RULES_MAX = 20, 250
"""Groups on a router, and rules of a policy; each rule costs every packet."""
METERS_MAX = 100
"""Labels of a project, shared labels, and rules of a label."""
ICMP, TCP, UDP, ICMP6 = 1, 6, 17, 58
WITH_PORTS = frozenset((6, 17, 33, 132, 136))
"""TCP, UDP, DCCP, SCTP and UDP-Lite, which all begin with the ports of sender and receiver."""

PHYSICAL_NAME = r"^[A-Za-z0-9_.-]{1,64}$"
OPTION_NAME = r"^[A-Za-z0-9-]{1,64}$"
OPTION_VALUE = r"^[A-Za-z0-9_.:/,@=+?&%~\[\] -]{0,255}$"

FirewallAction: TypeAlias = Literal["allow", "deny", "reject"]
HelperKind: TypeAlias = Literal["ftp", "tftp", "sip"]
Mode: TypeAlias = Literal["slaac", "dhcpv6-stateless", "dhcpv6-stateful"]
"""How guests come by their addresses of IPv6."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Route(Strict):
    """Where packets for other networks go."""

    to: Range
    via: Address


@dataclass(frozen=True, slots=True, kw_only=True)
class Subnet(Strict):
    """A range of a network's addresses.

    Attributes:
        range: all of them.
        gateway: where guests send what is for others.
        is_served: whether guests get their addresses by DHCP.
        name_servers: that guests are told of; none means the network's own.
        routes: that guests are told of besides.
        mode: of a served subnet of IPv6.
    """

    id: Id
    range: Range
    gateway: Address | None = None
    is_served: bool = True
    name_servers: Annotated[tuple[Address, ...], Field(max_length=20)] = ()
    routes: Annotated[tuple[Route, ...], Field(max_length=100)] = ()
    mode: Mode = "dhcpv6-stateful"


@dataclass(frozen=True, slots=True, kw_only=True)
class Pair(Strict):
    """Addresses besides its own that a guest may send from."""

    mac: Mac
    range: Range


@dataclass(frozen=True, slots=True, kw_only=True)
class Limit(Strict):
    """How much may pass in one direction; what is more is dropped.

    Attributes:
        kbps: thousands of bits a second.
        kpps: thousands of packets a second.
    """

    kbps: Amount | None = None
    burst_kbits: Amount = 0
    kpps: Amount | None = None
    burst_kpackets: Amount = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Qos(Strict):
    """Quality of service; directions are seen from the guest.

    Attributes:
        dscp: that packets which it sends are marked with.
        egress_kbps_min: its share of the physical interface of a flat network.
    """

    egress: Limit | None = None
    ingress: Limit | None = None
    dscp: Annotated[int, Field(ge=0, le=63)] | None = None
    egress_kbps_min: Amount = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Parent(Strict):
    """The port of a trunk that carries a subport's frames, and their tag there."""

    port: Id
    network: Id
    vlan: Annotated[int, Field(ge=1, le=4094)]


@dataclass(frozen=True, slots=True, kw_only=True)
class Option(Strict):
    """An option of DHCP for one port, by its number or by the name that dnsmasq has for it."""

    name: Annotated[str, Field(pattern=OPTION_NAME)]
    value: Annotated[str, Field(pattern=OPTION_VALUE)]
    version: Literal[4, 6] = 4


@dataclass(frozen=True, slots=True, kw_only=True)
class Port(Strict):
    """Something that is plugged into a network.

    Attributes:
        role: a guest's interface, a router's, or the host's own, which serves DHCP, DNS and
            metadata.
        addresses: its own.
        router: whose interface it is.
        is_up: whether frames pass at all.
        is_guarded: whether it is held to its addresses and to security groups.
        pairs: what a guarded guest may send from besides.
        groups: its security groups; without any, nothing passes.
        is_here: whether it is on this host. A guest that moves is on two; the service is on all.
        name: in DNS.
        is_trunk: whether it is the parent of subports.
    """

    id: Id
    role: Literal["guest", "router", "service"]
    mac: Mac
    addresses: Annotated[tuple[Address, ...], Field(max_length=50)] = ()
    router: Id | None = None
    is_up: bool = True
    is_guarded: bool = True
    pairs: Annotated[tuple[Pair, ...], Field(max_length=100)] = ()
    groups: Annotated[tuple[Id, ...], Field(max_length=100)] = ()
    is_here: bool = True
    name: Label | None = None
    options: Annotated[tuple[Option, ...], Field(max_length=100)] = ()
    qos: Qos | None = None
    parent: Parent | None = None
    is_trunk: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Rule(Strict):
    """What a security group lets through.

    Attributes:
        direction: seen from the guest.
        protocol: its number; none means all.
        first: lowest port at the receiver; of ICMP the type.
        last: highest port at the receiver; of ICMP the code.
        remote: addresses of the other side; none means all.
        group: the other side belongs to this security group or address group.
        version: of IP.
    """

    direction: Literal["in", "out"]
    protocol: Annotated[int, Field(ge=0, le=255)] | None = None
    first: Number | None = None
    last: Number | None = None
    remote: Range | None = None
    group: Id | None = None
    version: Literal[4, 6] = 4

    def __post_init__(self) -> None:
        """Refuse what no packet can be judged by."""
        if self.first is not None and self.protocol not in (ICMP, ICMP6, *WITH_PORTS):
            raise ValueError(f"protocol {self.protocol} has no ports")
        if self.remote is not None and self.remote.version != self.version:
            raise ValueError(f"{self.remote} is no range of IPv{self.version}")


@dataclass(frozen=True, slots=True, kw_only=True)
class Group(Strict):
    """A security group, or an address group: one that has members only.

    Attributes:
        rules: of which one must let a packet through.
        members: addresses of all its ports, where a rule asks for them.
        is_stateful: whether replies pass without a rule of their own.
    """

    id: Id
    rules: Annotated[tuple[Rule, ...], Field(max_length=1000)] = ()
    members: Annotated[tuple[Range, ...], Field(max_length=20 * PORTS_MAX)] = ()
    is_stateful: bool = True


@dataclass(frozen=True, slots=True, kw_only=True)
class Segment(Strict):
    """What carries a network's frames beyond one host.

    Attributes:
        number: the VNI, or the tag of the VLAN.
        physical: name of a physical network; the host's own settings say which interface that is.
        peers: tunnel addresses of the other hosts; without any, there is no tunnel.
    """

    kind: Literal["vxlan", "vlan", "flat"]
    number: Annotated[int, Field(ge=0, lt=2**24)] = 0
    physical: Annotated[str, Field(pattern=PHYSICAL_NAME)] | None = None
    peers: Annotated[tuple[Address, ...], Field(max_length=PORTS_MAX)] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class LocalIp(Strict):
    """An address whose packets from this host's guests go to a port here, as those for `target`."""

    address: IPv4Address
    port: Id
    target: IPv4Address


@dataclass(frozen=True, slots=True, kw_only=True)
class Network(Strict):
    """A network of guests, or an external one.

    Attributes:
        gone: ports that were deleted. A port that neither this nor `ports` names stays as it is:
            control may have been restored from a copy that did not know it yet.
        uplinks: addresses that the host itself has in it. From there on packets leave as the
            host's own. Only one host has them.
        domain: of its ports' names.
    """

    mtu: Mtu
    kind: Literal["network"] = "network"
    subnets: Annotated[tuple[Subnet, ...], Field(max_length=100)] = ()
    ports: Annotated[tuple[Port, ...], Field(max_length=PORTS_MAX)] = ()
    gone: Annotated[tuple[Id, ...], Field(max_length=PORTS_MAX)] = ()
    groups: Annotated[tuple[Group, ...], Field(max_length=PORTS_MAX)] = ()
    uplinks: Annotated[tuple[Interface, ...], Field(max_length=100)] = ()
    segment: Segment | None = None
    domain: Domain | None = None
    local_ips: Annotated[tuple[LocalIp, ...], Field(max_length=LOCAL_IPS_MAX * PORTS_MAX)] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Prefix(Strict):
    """A subnet of IPv6 that a router advertises."""

    range: Range6
    mode: Mode
    name_servers: Annotated[tuple[Address6, ...], Field(max_length=20)] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Leg(Strict):
    """A router's interface.

    Attributes:
        network: that the port is in.
        addresses: with the length of their subnet's prefix.
    """

    id: Id
    network: Id
    mac: Mac
    mtu: Mtu
    addresses: Annotated[tuple[Interface, ...], Field(min_length=1, max_length=50)]
    advertised: Annotated[tuple[Prefix, ...], Field(max_length=50)] = ()

    def is_near(self, address: Address) -> bool:
        """Return whether an address is in one of its subnets."""
        return any(address in one.network for one in self.addresses)


@dataclass(frozen=True, slots=True, kw_only=True)
class Floating(Strict):
    """An address outside that stands for one inside."""

    outside: IPv4Address
    inside: IPv4Address
    qos: Qos | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Forwarding(Strict):
    """Ports of an address outside that stand for ports of one inside.

    Attributes:
        protocol: its number; one of `WITH_PORTS`.
        outside_ports: the first and the last.
        inside_ports: as many, or one for all.
    """

    protocol: Annotated[int, Field(ge=0, le=255)]
    outside: IPv4Address
    outside_ports: tuple[PortNumber, PortNumber]
    inside: IPv4Address
    inside_ports: tuple[PortNumber, PortNumber]


@dataclass(frozen=True, slots=True, kw_only=True)
class Helper(Strict):
    """A conntrack helper, and the port whose connections it follows."""

    kind: HelperKind
    protocol: Literal["tcp", "udp"]
    port: PortNumber


@dataclass(frozen=True, slots=True, kw_only=True)
class Traffic(Strict):
    """Packets that pass a gateway, by the addresses that they have inside."""

    direction: Literal["in", "out"]
    source: Range | None = None
    target: Range | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Meter(Strict):
    """A metering label. It counts a packet once at most."""

    id: Id
    counted: Annotated[tuple[Traffic, ...], Field(max_length=METERS_MAX)] = ()
    excluded: Annotated[tuple[Traffic, ...], Field(max_length=METERS_MAX)] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class FirewallRule(Strict):
    """What becomes of some connections; a condition that is none always holds."""

    id: Id
    action: FirewallAction
    version: Literal[4, 6] = 4
    protocol: Annotated[int, Field(ge=0, le=255)] | None = None
    source: Range | None = None
    target: Range | None = None
    source_ports: tuple[PortNumber, PortNumber] | None = None
    target_ports: tuple[PortNumber, PortNumber] | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Firewall(Strict):
    """A firewall group. The first rule that matches decides; without one, nothing passes.

    Attributes:
        legs: ids of the interfaces that it guards.
        ingress: for connections into their networks.
        egress: for connections out of them.
    """

    id: Id
    legs: Annotated[tuple[Id, ...], Field(max_length=1000)]
    ingress: Annotated[tuple[FirewallRule, ...], Field(max_length=FIREWALL_RULES_MAX)] = ()
    egress: Annotated[tuple[FirewallRule, ...], Field(max_length=FIREWALL_RULES_MAX)] = ()

    def rules(self, direction: str) -> tuple[FirewallRule, ...]:
        """Return the rules for "ingress" or "egress"."""
        return self.ingress if direction == "ingress" else self.egress


@dataclass(frozen=True, slots=True, kw_only=True)
class Router(Strict):
    """A router. It is on one host; all others get a tombstone.

    Attributes:
        legs: in networks of guests.
        gateway: its interface in an external network.
        next_hop: the external network's own gateway.
        hides: whether guests without a floating address go out by the gateway's.
        floating: addresses that stand for guests.
        routes: to networks behind others.
        is_up: whether packets pass at all.
        qos: of what passes the gateway without a floating address.
        extra_gateways: in other external networks, without default route or floating addresses.
        published: addresses that the gateway is NDP proxy for, and the only ones of IPv6 that the
            outside may call. None leaves all open.
    """

    kind: Literal["router"] = "router"
    legs: Annotated[tuple[Leg, ...], Field(max_length=1000)] = ()
    gateway: Leg | None = None
    next_hop: Address | None = None
    next_hop_v6: Address | None = None
    hides: bool = True
    floating: Annotated[tuple[Floating, ...], Field(max_length=PORTS_MAX)] = ()
    routes: Annotated[tuple[Route, ...], Field(max_length=1000)] = ()
    is_up: bool = True
    forwardings: Annotated[tuple[Forwarding, ...], Field(max_length=PORTS_MAX)] = ()
    qos: Qos | None = None
    meters: Annotated[tuple[Meter, ...], Field(max_length=2 * METERS_MAX)] = ()
    helpers: Annotated[tuple[Helper, ...], Field(max_length=HELPERS_MAX)] = ()
    balancers: Annotated[tuple[Balancer, ...], Field(max_length=1000)] = ()
    firewalls: Annotated[tuple[Firewall, ...], Field(max_length=FIREWALLS_MAX)] = ()
    extra_gateways: Annotated[tuple[Leg, ...], Field(max_length=GATEWAYS_MAX)] = ()
    published: Annotated[tuple[Address6, ...], Field(max_length=PORTS_MAX)] | None = None

    @property
    def gateways(self) -> tuple[Leg, ...]:
        """All its interfaces in external networks."""
        return (self.gateway, *self.extra_gateways) if self.gateway else self.extra_gateways

    def firewall_at(self, leg_id: str) -> Firewall | None:
        """Return the firewall group that guards an interface."""
        return next((one for one in self.firewalls if leg_id in one.legs), None)


Thing: TypeAlias = Annotated[Network | Router, Field(discriminator="kind")]


@dataclass(frozen=True, slots=True, kw_only=True)
class Document(Strict):
    """What should be of one network or router.

    Attributes:
        cloud: that it belongs to.
        epoch: of control's tables.
        id: of the network or router.
        thing: what should be; none is a tombstone, and only that removes anything.
    """

    cloud: CloudId
    epoch: Count
    revision: Count
    id: Id
    thing: Thing | None
    version: Literal[1] = 1


_DOCUMENT = TypeAdapter(Document)


def parse(body: object) -> Document:
    """Return the document that JSON told.

    Raises:
        ValueError: it is none, or of a version that this program does not know.
    """
    return _DOCUMENT.validate_python(body)


def dump(document: Document) -> dict[str, Any]:
    """Return a document as JSON has it."""
    told: dict[str, Any] = _DOCUMENT.dump_python(document, mode="json")
    return told
