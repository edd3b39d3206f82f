"""The networks of servers, from the cloud's own service."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from typing import Any

from sqlalchemy import select

from compute.networks import Address, Asked, Owner, Port
from compute.neutron_groups import NeutronGroups
from net import model
from net.service import groups as security_groups
from net.service import guests
from net.service.groups import GROUPS
from net.service.guests import Holder
from net.service.net import ITSELF, Caller
from net.service.work import Ref, Work


class Neutron(NeutronGroups):
    """See `compute.networks.Networks`."""

    async def check(
        self, project_id: str, asked: Sequence[Asked] | None, groups: Sequence[str]
    ) -> Sequence[Asked]:
        """Return the interfaces that a new server will have."""

        def work(transaction: Work) -> Sequence[Asked]:
            for name in groups:
                guests.find_group(transaction, name)
            if asked is None:
                network_id = guests.network_of_project(transaction)
                return [Asked(network_id=network_id)] if network_id else []
            for one in asked:
                if one.port_id:
                    guests.check_port(transaction, one.port_id)
                else:
                    guests.check_network(transaction, one.network_id, one.address)
            return asked

        return await self._net.write(Caller(project_id, is_admin=False), work)

    async def plug(self, port_id: str, owner: Owner, asked: Asked, groups: Sequence[str]) -> None:
        """Have a port that is a server's, and bound to its host."""
        holder = Holder(
            device_id=owner.server_id, device_owner=f"compute:{owner.zone}", host=owner.host
        )
        quotas = await self._net.identity.quotas("network", owner.project_id)
        caller = Caller(owner.project_id, is_admin=True, quotas=quotas)
        await self._net.write(
            caller, guests.plug, port_id, holder, asked.network_id, asked.address, groups
        )

    async def unplug(self, port_id: str, *, is_ours: bool) -> None:
        """Have a port that is no server's any more."""
        await self._net.write(ITSELF, guests.unplug, port_id, deletes=is_ours)

    async def add_address(self, server_id: str, network_id: str) -> None:
        """Give a server one more address in a network that it is in."""
        await self._net.write(ITSELF, guests.add_address, server_id, network_id)

    async def remove_address(self, server_id: str, address: str) -> None:
        """Take an address from a server."""
        await self._net.write(ITSELF, guests.remove_address, server_id, address)

    async def ports(
        self, server_ids: Collection[str], *, with_subnets: bool = False
    ) -> Mapping[str, Sequence[Port]]:
        """Return the ports of servers, by the server's id."""

        def work(transaction: Work) -> Mapping[str, Sequence[Port]]:
            found: dict[str, list[Port]] = {}
            for port in map(_port, guests.show(transaction, server_ids)):
                shown = _with_subnets(transaction, port) if with_subnets else port
                found.setdefault(port.server_id, []).append(shown)
            return found

        return await self._net.read(ITSELF, work)

    async def groups(self, server_id: str) -> Sequence[Mapping[str, Any]]:
        """Return the security groups of a server's ports, as the API of networks shows them."""

        def work(transaction: Work) -> list[Ref]:
            ports = guests.show(transaction, [server_id])
            ids = sorted({group_id for port in ports for group_id in port["groups"]})
            rows = [GROUPS.see(transaction, group_id) for group_id in ids]
            return security_groups.show(transaction, rows)

        return await self._net.read(ITSELF, work)

    async def join(self, project_id: str, server_id: str, group: str) -> None:
        """Put all ports of a server into a security group."""
        caller = Caller(project_id, is_admin=True)
        await self._net.write(caller, guests.change_groups, server_id, join=group)

    async def leave(self, project_id: str, server_id: str, group: str) -> None:
        """Take all ports of a server out of a security group."""
        caller = Caller(project_id, is_admin=True)
        await self._net.write(caller, guests.change_groups, server_id, leave=group)


def _port(row: Ref) -> Port:
    fixed = [Address(ip=one["ip_address"], subnet_id=one["subnet_id"]) for one in row["fixed_ips"]]
    floating = [Address(ip=ip, is_floating=True) for ip in row["floating_ips"]]
    return Port(
        id=row["id"],
        server_id=row["device_id"],
        network_id=row["network_id"],
        network=row["network"],
        mac=row["mac_address"],
        status=row["status"],
        addresses=(*fixed, *floating),
        groups=row["groups"],
    )


def _with_subnets(work: Work, port: Port) -> Port:
    """Return a port with all that a guest needs to configure it."""
    (network,) = work.rows(select(model.networks).where(model.networks.c.id == port.network_id))
    rows = work.rows(select(model.subnets).where(model.subnets.c.network_id == port.network_id))
    subnets = {
        row["id"]: {
            "cidr": row["cidr"],
            "gateway": row["gateway_ip"],
            "dns": tuple(row["dns_nameservers"]),
            "routes": tuple((one["destination"], one["nexthop"]) for one in row["host_routes"]),
            "mode": row.get("ipv6_address_mode") or ("dhcp" if row["enable_dhcp"] else "static"),
        }
        for row in rows
    }
    addresses = [replace(one, **subnets.get(one.subnet_id, {})) for one in port.addresses]
    return replace(port, addresses=addresses, mtu=network["mtu"])
