"""The networks of a project as VPCs and subnets.

A VPC is a router with all that is plugged into it, or a network without a router. So every subnet
is in exactly one VPC. EC2 makes a router for each VPC, and a network for each subnet.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from ipaddress import IPv4Network, collapse_addresses

from atoll.json_types import Json
from compute.ec2.account import Account
from compute.ec2.records import Fact
from net.service import addresses
from net.service.networks import NETWORKS
from net.service.owners import GATEWAY, INTERFACE
from net.service.routers import ROUTERS, legs
from net.service.subnets import SUBNETS
from net.service.transaction import Transaction


@dataclass(frozen=True, slots=True, kw_only=True)
class Vpc:
    """A router, or a network without one.

    Attributes:
        id: of the router or network.
        name: of the router or network.
        cidr: the range that its subnets are in.
        is_router: whether it is a router.
        is_fixed: whether the range was chosen, instead of following from the subnets.
        outside: the external network that the router leads to, if any.
        routes: the router's static routes.
    """

    id: str
    name: str
    cidr: str
    is_router: bool
    is_fixed: bool = False
    outside: str = ""
    routes: tuple[Json, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Subnet:
    """A subnet.

    Attributes:
        vpc_id: of its VPC.
        cidr: its range.
        has_neighbours: whether its network has other subnets, too.
    """

    id: str
    network_id: str
    vpc_id: str
    name: str
    cidr: str
    has_neighbours: bool


@dataclass(frozen=True, slots=True)
class Topology:
    """What a project sees of the networks.

    Attributes:
        vpcs: by id, oldest first.
        subnets: by id, oldest first.
    """

    vpcs: Mapping[str, Vpc] = field(default_factory=dict)
    subnets: Mapping[str, Subnet] = field(default_factory=dict)

    @property
    def default_vpc(self) -> str | None:
        """The id of the VPC for what names none: the oldest router, or else the oldest network."""
        first = sorted(self.vpcs.values(), key=lambda vpc: not vpc.is_router)
        return first[0].id if first else None

    def vpc_of(self, subnet_id: str) -> str | None:
        """Return the id of a subnet's VPC; None if the project does not see the subnet."""
        subnet = self.subnets.get(subnet_id)
        return subnet.vpc_id if subnet else None


async def topology(account: Account) -> Topology:
    """Return the VPCs and subnets that a project sees."""
    return await account.read_net(look, await account.facts(Fact.CIDR))


def look(tx: Transaction, cidrs: Mapping[str, str]) -> Topology:
    """Return the VPCs and subnets that the caller sees.

    Args:
        tx: the transaction.
        cidrs: the ranges of VPCs that EC2 made.
    """
    networks = {row["id"]: row for row in _oldest_first(map(dict, NETWORKS.list(tx)))}
    inner = {id_: row for id_, row in networks.items() if not row["is_external"]}
    rows = [row for row in _oldest_first(map(dict, SUBNETS.list(tx))) if row["network_id"] in inner]
    rows = [row for row in rows if row["ip_version"] == 4]
    homes = {row["id"]: row["network_id"] for row in rows}
    routers = _oldest_first(map(dict, ROUTERS.list(tx)))
    for router in routers:
        ports = [port["id"] for port in legs(tx, router["id"], INTERFACE)]
        for fixed in addresses.fixed_ips(tx, ports).values():
            homes |= {one["subnet_id"]: router["id"] for one in fixed if one["subnet_id"] in homes}
    subnets = {row["id"]: _subnet(row, homes[row["id"]], rows) for row in rows}
    vpcs = {}
    for row in (*routers, *inner.values()):
        ranges = [subnet.cidr for subnet in subnets.values() if subnet.vpc_id == row["id"]]
        chosen = cidrs.get(row["id"], "")
        if chosen or ranges:
            vpcs[row["id"]] = Vpc(
                id=row["id"],
                name=row["name"],
                cidr=chosen or _cover(ranges),
                is_router=row["id"] not in inner,
                is_fixed=bool(chosen),
                outside=_outside(tx, row["id"]),
                routes=tuple(row.get("routes", ())),
            )
    return Topology(vpcs, subnets)


def _oldest_first(rows: Iterable[Json]) -> list[Json]:
    return sorted(rows, key=lambda row: (row["created_at"], row["id"]))


def _outside(tx: Transaction, router_id: str) -> str:
    """Return the external network that a router leads to, if any."""
    return next((str(port["network_id"]) for port in legs(tx, router_id, GATEWAY)), "")


def _subnet(row: Json, vpc_id: str, rows: Iterable[Json]) -> Subnet:
    return Subnet(
        id=row["id"],
        network_id=row["network_id"],
        vpc_id=vpc_id,
        name=row["name"],
        cidr=row["cidr"],
        has_neighbours=sum(one["network_id"] == row["network_id"] for one in rows) > 1,
    )


def _cover(cidrs: Iterable[str]) -> str:
    """Return the smallest range that contains some others."""
    ranges = list(collapse_addresses(IPv4Network(cidr) for cidr in cidrs))
    cover = ranges[0]
    while not all(one.subnet_of(cover) for one in ranges):
        cover = cover.supernet()
    return str(cover)
