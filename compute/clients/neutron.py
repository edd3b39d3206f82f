"""The networks of servers, from the cloud's own service."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace

from sqlalchemy import Table, func, select

from atoll.json_types import Json
from atoll.sql.transaction import SYSTEM, Caller
from compute.clients.networks import Address, Interfaces, Owner, Port, PortRequest
from net import model
from net.facade import Net
from net.service import guests
from net.service.guests import Guest, Holder
from net.service.transaction import Transaction

_COUNTED: Mapping[str, Table] = {
    "floating_ips": model.floating_ips,
    "security_groups": model.groups,
    "security_group_rules": model.rules,
}


class Neutron:
    """See `compute.clients.networks.Networks`."""

    def __init__(self, net: Net) -> None:
        """Use the networks of a cloud."""
        self._net = net

    async def check(
        self,
        project_id: str,
        asked: Sequence[PortRequest] | None,
        groups: Sequence[str],
        *,
        is_admin: bool = False,
    ) -> Sequence[PortRequest]:
        """Return the interfaces that a new server will have."""

        def run(transaction: Transaction) -> Sequence[PortRequest]:
            for name in groups:
                guests.find_group(transaction, name)
            if asked is None:
                network_id = guests.network_of_project(transaction)
                return [PortRequest(network_id=network_id)] if network_id else []
            for one in asked:
                if one.port_id:
                    guests.check_port(transaction, one.port_id)
                else:
                    guests.check_network(
                        transaction.with_caller(is_admin=is_admin), one.network_id, one.address
                    )
            return asked

        return await self._net.write(Caller(project_id=project_id, is_admin=False), run)

    async def plug(
        self, port_id: str, owner: Owner, asked: PortRequest, groups: Sequence[str]
    ) -> None:
        """Have a port that is a server's, and bound to its host."""
        holder = Holder(
            device_id=owner.server_id,
            device_owner=f"compute:{owner.zone}",
            host=owner.host,
            dns_name=owner.hostname,
        )
        quotas = await self._net.identity.quotas("network", owner.project_id)
        caller = Caller(project_id=owner.project_id, is_admin=True, quotas=quotas)
        await self._net.write(
            caller, guests.plug, port_id, holder, asked.network_id, asked.address, groups
        )

    async def unplug(self, port_id: str, *, is_ours: bool) -> None:
        """Have a port that is no server's any more."""
        await self._net.write(SYSTEM, guests.unplug, port_id, deletes=is_ours)

    async def used(self, project_id: str) -> Mapping[str, int]:
        """Return how many floating IPs, security groups and rules a project has."""

        def run(transaction: Transaction) -> Mapping[str, int]:
            return {
                name: transaction.column(
                    select(func.count()).where(table.c.project_id == project_id)
                )[0]
                for name, table in _COUNTED.items()
            }

        return await self._net.read(SYSTEM, run)

    async def auto_allocate(self, project_id: str) -> str:
        """Return the id of a network with a way out, made for a project that has none."""
        quotas = await self._net.identity.quotas("network", project_id)
        caller = Caller(project_id=project_id, is_admin=False, quotas=quotas)
        return await self._net.write(caller, guests.auto_allocate)

    async def bind_also(self, interfaces: Interfaces, host: str) -> None:
        """Have the ports of a server ready on a second host."""
        await self._net.write(SYSTEM, guests.bind_also, _guest(interfaces), host)

    async def activate(self, interfaces: Interfaces, host: str) -> None:
        """Have the packets of a server go to a host."""
        await self._net.write(SYSTEM, guests.activate, _guest(interfaces), host)

    async def unbind(self, interfaces: Interfaces, host: str) -> None:
        """Have the ports of a server no longer on a host."""
        await self._net.write(SYSTEM, guests.unbind, _guest(interfaces), host)

    async def add_address(self, interfaces: Interfaces, network_id: str) -> None:
        """Give a server one more address in a network that it is in."""
        await self._net.write(SYSTEM, guests.add_address, _guest(interfaces), network_id)

    async def remove_address(self, interfaces: Interfaces, address: str) -> None:
        """Take an address from a server."""
        await self._net.write(SYSTEM, guests.remove_address, _guest(interfaces), address)

    async def ports(
        self, port_ids: Collection[str], *, with_subnets: bool = False
    ) -> Mapping[str, Port]:
        """Return those of the ports that still exist, by their ids."""

        def run(transaction: Transaction) -> Mapping[str, Port]:
            return {
                port.id: _with_subnets(transaction, port) if with_subnets else port
                for port in map(_port, guests.show(transaction, port_ids))
            }

        return await self._net.read(SYSTEM, run)

    async def join(self, interfaces: Interfaces, group: str) -> None:
        """Put all ports of a server into a security group."""
        caller = Caller(project_id=interfaces.project_id, is_admin=True)
        await self._net.write(caller, guests.change_groups, _guest(interfaces), join=group)

    async def leave(self, interfaces: Interfaces, group: str) -> None:
        """Take all ports of a server out of a security group."""
        caller = Caller(project_id=interfaces.project_id, is_admin=True)
        await self._net.write(caller, guests.change_groups, _guest(interfaces), leave=group)


def _guest(interfaces: Interfaces) -> Guest:
    return Guest(
        id=interfaces.server_id, project_id=interfaces.project_id, port_ids=interfaces.port_ids
    )


def _port(row: Json) -> Port:
    fixed = [Address(ip=one["ip_address"], subnet_id=one["subnet_id"]) for one in row["fixed_ips"]]
    floating = [Address(ip=ip, is_floating=True) for ip in row["floating_ips"]]
    return Port(
        id=row["id"],
        network_id=row["network_id"],
        network=row["network"],
        mac=row["mac_address"],
        status=row["status"],
        addresses=(*fixed, *floating),
        groups=row["groups"],
    )


def _with_subnets(tx: Transaction, port: Port) -> Port:
    """Return a port with all that a guest needs to configure it."""
    (network,) = tx.rows(select(model.networks).where(model.networks.c.id == port.network_id))
    rows = tx.rows(select(model.subnets).where(model.subnets.c.network_id == port.network_id))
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
