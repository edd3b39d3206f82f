"""What servers need of networks; `compute.clients.neutron` has it from the cloud's own."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol


@dataclass(frozen=True, slots=True, kw_only=True)
class PortRequest:
    """An interface as a user asks for it.

    Attributes:
        network_id: that it is to be in.
        port_id: a port that is there, which it is to be.
        address: that it is to have.
        tag: by which the guest finds it in its metadata.
    """

    network_id: str = ""
    port_id: str = ""
    address: str = ""
    tag: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Owner:
    """Whose interface a port is.

    Attributes:
        host: where it runs.
        zone: that the host is in.
        hostname: by which the other guests of its networks find it.
    """

    server_id: str
    project_id: str
    host: str
    zone: str
    hostname: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Interfaces:
    """The ports of a server, according to the compute service's own table."""

    server_id: str
    project_id: str
    port_ids: Sequence[str]


@dataclass(frozen=True, slots=True, kw_only=True)
class Address:
    """An address of a server.

    Attributes:
        ip: itself.
        subnet_id: where it comes from; empty for a floating one.
        is_floating: whether it stands outside for one inside.
        cidr: of its subnet. This and the rest are there only where subnets were asked for.
        gateway: of its subnet, if it has one.
        dns: name servers.
        routes: destination and next hop of each.
        mode: how a guest learns it: "dhcp", "static", or an address mode of IPv6.
    """

    ip: str
    subnet_id: str = ""
    is_floating: bool = False
    cidr: str = ""
    gateway: str = ""
    dns: tuple[str, ...] = ()
    routes: tuple[tuple[str, str], ...] = ()
    mode: str = "dhcp"


@dataclass(frozen=True, slots=True, kw_only=True)
class Port:
    """A port of a server.

    Attributes:
        network_id: that it is in.
        network: the network's name.
        mac: address of the interface.
        status: "ACTIVE" once packets pass.
        addresses: fixed ones, and floating ones that lead there.
        groups: names of its security groups, by their ids.
        mtu: of its network, in bytes, where subnets were asked for.
    """

    id: str
    network_id: str
    network: str
    mac: str
    status: str
    addresses: Sequence[Address]
    groups: Mapping[str, str]
    mtu: int = 1500


class Networks(Protocol):
    """Networks, ports and security groups. Whatever changes them may be repeated."""

    async def check(
        self,
        project_id: str,
        asked: Sequence[PortRequest] | None,
        groups: Sequence[str],
        *,
        is_admin: bool = False,
    ) -> Sequence[PortRequest]:
        """Return the interfaces that a new server will have.

        Args:
            asked: interfaces; None for one in the network that the project has.
            groups: names or ids of security groups.
            is_admin: whether the caller may name the networks of other projects.

        Raises:
            Failure: there is no such network, port or group, or the project may not use it.
        """

    async def plug(
        self, port_id: str, owner: Owner, asked: PortRequest, groups: Sequence[str]
    ) -> None:
        """Have a port that is a server's, and bound to its host.

        Args:
            port_id: of the port, which is made if there is none.
            owner: whose it is.
            asked: what it is to be.
            groups: names or ids of security groups for a new port; none are the project's default.

        Raises:
            Failure: it cannot be, as there is no address left.
        """

    async def unplug(self, port_id: str, *, is_ours: bool) -> None:
        """Have a port that is no server's any more.

        Args:
            is_ours: whether it was made by `plug`, and goes.
        """

    async def used(self, project_id: str) -> Mapping[str, int]:
        """Return how many floating IPs, security groups and rules a project has."""

    async def auto_allocate(self, project_id: str) -> str:
        """Return the id of a network with a way out, made for a project that has none."""

    async def bind_also(self, interfaces: Interfaces, host: str) -> None:
        """Have the ports of a server ready on a second host."""

    async def activate(self, interfaces: Interfaces, host: str) -> None:
        """Have the packets of a server go to a host."""

    async def unbind(self, interfaces: Interfaces, host: str) -> None:
        """Have the ports of a server no longer on a host."""

    async def add_address(self, interfaces: Interfaces, network_id: str) -> None:
        """Give a server one more address in a network that it is in.

        Raises:
            Failure: it is not, or there is no address left.
        """

    async def remove_address(self, interfaces: Interfaces, address: str) -> None:
        """Take an address from a server.

        Raises:
            Failure: the server does not have it.
        """

    async def ports(
        self, port_ids: Collection[str], *, with_subnets: bool = False
    ) -> Mapping[str, Port]:
        """Return those of the ports that still exist, by their ids."""

    async def join(self, interfaces: Interfaces, group: str) -> None:
        """Put all ports of a server into a security group, by its name or id.

        Raises:
            Failure: there is no such group.
        """

    async def leave(self, interfaces: Interfaces, group: str) -> None:
        """Take all ports of a server out of a security group, by its name or id.

        Raises:
            Failure: there is no such group, or none of the ports is in it.
        """
