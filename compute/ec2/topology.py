"""Presents a project's routers and networks as VPCs and subnets.

A VPC is a router with its subnets, or a network without a router, so every subnet is in exactly one
VPC. EC2 creates a router for each new VPC, and a network for each new subnet.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from ipaddress import IPv4Network, collapse_addresses

from compute.ec2.account import Account
from compute.ec2.records import Fact
from net.facade.values import Layout


@dataclass(frozen=True, slots=True, kw_only=True)
class Vpc:
    """A router, or a network without one. It has that resource's id and name.

    Attributes:
        has_explicit_cidr: whether CreateVpc set `cidr`. Otherwise it is derived from the subnets.
        has_gateway: whether the router is connected to an external network.
        routes: the router's static routes, as pairs of destination and next hop.
    """

    id: str
    name: str
    cidr: str
    is_router: bool
    has_explicit_cidr: bool = False
    has_gateway: bool = False
    routes: tuple[tuple[str, str], ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Subnet:
    """An IPv4 subnet. `shares_network` is true if its network has other IPv4 subnets."""

    id: str
    network_id: str
    vpc_id: str
    name: str
    cidr: str
    shares_network: bool


@dataclass(frozen=True, slots=True)
class Topology:
    """The VPCs and subnets that a project can see, by id and oldest first."""

    vpcs: Mapping[str, Vpc] = field(default_factory=dict)
    subnets: Mapping[str, Subnet] = field(default_factory=dict)

    @property
    def default_vpc(self) -> str | None:
        """The id of the default VPC: the oldest router, or else the oldest network."""
        first = sorted(self.vpcs.values(), key=lambda vpc: not vpc.is_router)
        return first[0].id if first else None

    def vpc_of(self, subnet_id: str) -> str | None:
        """Return the id of a subnet's VPC; None if the project does not see the subnet."""
        subnet = self.subnets.get(subnet_id)
        return subnet.vpc_id if subnet else None


async def read_topology(account: Account) -> Topology:
    """Return the VPCs and subnets that a project can see."""
    return build_topology(await account.networks.layout(), await account.facts(Fact.CIDR))


def build_topology(layout: Layout, cidrs: Mapping[str, str]) -> Topology:
    """Assign each subnet to a VPC. `cidrs` has the blocks that CreateVpc set, by router id."""
    router_ids = {id_: router.id for router in layout.routers for id_ in router.subnet_ids}
    per_network = Counter(subnet.network_id for subnet in layout.subnets)
    subnets = {
        subnet.id: Subnet(
            id=subnet.id,
            network_id=subnet.network_id,
            vpc_id=router_ids.get(subnet.id, subnet.network_id),
            name=subnet.name,
            cidr=subnet.cidr,
            shares_network=per_network[subnet.network_id] > 1,
        )
        for subnet in layout.subnets
    }

    def cidr_of(vpc_id: str) -> str:
        ranges = [subnet.cidr for subnet in subnets.values() if subnet.vpc_id == vpc_id]
        return cidrs.get(vpc_id) or (_supernet(ranges) if ranges else "")

    vpcs = [
        Vpc(
            id=router.id,
            name=router.name,
            cidr=cidr_of(router.id),
            is_router=True,
            has_explicit_cidr=router.id in cidrs,
            has_gateway=router.has_gateway,
            routes=router.routes,
        )
        for router in layout.routers
    ]
    vpcs += [
        Vpc(id=network.id, name=network.name, cidr=cidr_of(network.id), is_router=False)
        for network in layout.networks
    ]
    return Topology({vpc.id: vpc for vpc in vpcs if vpc.cidr}, subnets)


def _supernet(cidrs: Iterable[str]) -> str:
    """Return the smallest CIDR block that contains all the given ones."""
    ranges = list(collapse_addresses(IPv4Network(cidr) for cidr in cidrs))
    cover = ranges[0]
    while not all(one.subnet_of(cover) for one in ranges):
        cover = cover.supernet()
    return str(cover)
