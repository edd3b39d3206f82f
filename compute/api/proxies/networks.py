"""Nova's proxy API for networks and floating IPs."""

from __future__ import annotations

from typing import Any

from atoll.failures import ConflictError, InvalidError
from atoll.json_types import Json
from atoll.sql.transaction import SYSTEM
from atoll.web import Call, ResponseBody
from compute.api.bodies import Body, Name, Text
from compute.api.calls import action, payload, server_of
from compute.api.proxies.forwarder import forward, proxy
from compute.errors import NotFoundError
from compute.facade import Compute
from compute.service import interfaces


class Pool(Body):
    """The external network to allocate a floating IP from; by default the first one."""

    pool: Text | None = None


class FloatingAddress(Body):
    """A floating IP."""

    address: Name


class Association(FloatingAddress):
    """A floating IP, and the server's fixed IP to associate it with."""

    fixed_address: Text | None = None


async def listed(compute: Compute, call: Call[Any], plural: str, **query: object) -> list[Json]:
    """Return a collection from the network API."""
    response = await forward(compute, call, "network", "GET", plural, query=query)
    return list(response[plural.replace("-", "_")])


async def list_networks(compute: Compute, call: Call[None]) -> ResponseBody:
    """List networks, or show one."""
    only = {"id": call.path["network_id"]} if call.path else {}
    ranges = {one["network_id"]: one["cidr"] for one in await listed(compute, call, "subnets")}
    rows = await listed(compute, call, "networks", **only)
    view = [{"id": row["id"], "label": row["name"], "cidr": ranges.get(row["id"])} for row in rows]
    if only and not view:
        raise NotFoundError("Network not found")
    return {"network": view[0]} if only else {"networks": view}


async def _pools(compute: Compute, call: Call[Any]) -> dict[str, str]:
    rows = await listed(compute, call, "networks", **{"router:external": "true"})
    return {row["id"]: row["name"] for row in rows}


async def list_pools(compute: Compute, call: Call[None]) -> ResponseBody:
    """List the external networks from which floating IPs are allocated."""
    return {
        "floating_ip_pools": [{"name": name} for name in (await _pools(compute, call)).values()]
    }


async def _show(compute: Compute, call: Call[Any], *rows: Json) -> list[Json]:
    pools, ids = await _pools(compute, call), [row["port_id"] for row in rows if row["port_id"]]
    holders: dict[str, str] = {}
    for project_id in {row["project_id"] for row in rows if row["port_id"]}:
        attached = await compute.read(SYSTEM, interfaces.of_ports, project_id, ids)
        holders |= {port_id: one["server_id"] for port_id, one in attached.items()}
    return [
        {
            "id": row["id"],
            "ip": row["floating_ip_address"],
            "pool": pools.get(row["floating_network_id"]),
            "fixed_ip": row["fixed_ip_address"],
            "instance_id": holders.get(row["port_id"]),
        }
        for row in rows
    ]


async def list_floating_ips(compute: Compute, call: Call[None]) -> ResponseBody:
    """List floating IPs."""
    rows = await listed(compute, call, "floatingips", project_id=call.caller.project_id)
    return {"floating_ips": await _show(compute, call, *rows)}


async def create_floating_ip(compute: Compute, call: Call[Pool]) -> ResponseBody:
    """Create a floating IP."""
    for id_, name in (await _pools(compute, call)).items():
        if call.body.pool in (None, id_, name):
            body = {"floatingip": {"floating_network_id": id_}}
            response = await forward(compute, call, "network", "POST", "floatingips", body=body)
            return {"floating_ip": (await _show(compute, call, response["floatingip"]))[0]}
    raise NotFoundError("Floating IP pool not found.")


async def get_floating_ip(compute: Compute, call: Call[None]) -> ResponseBody:
    """Show a floating IP."""
    response = await forward(compute, call, "network", "GET", "floatingips", *call.path.values())
    return {"floating_ip": (await _show(compute, call, response["floatingip"]))[0]}


async def delete_floating_ip(compute: Compute, call: Call[None]) -> None:
    """Delete a floating IP."""
    await forward(compute, call, "network", "DELETE", "floatingips", *call.path.values())


async def associate(compute: Compute, call: Call[Any]) -> None:
    """Associate a floating IP with a server, or disassociate it."""
    server_id, body = (await server_of(compute, call))["id"], payload(call)
    matches = await listed(compute, call, "floatingips", floating_ip_address=body.address)
    if not matches:
        raise NotFoundError("floating IP not found")
    ports = (await compute.ports([server_id])).get(server_id, ())
    fixed = {
        one.ip: port.id
        for port in ports
        for one in port.addresses
        if one.subnet_id and "." in one.ip
    }
    target: Json = {"port_id": None}
    if isinstance(body, Association):
        address = body.fixed_address or next(iter(fixed), "")
        if address not in fixed:
            raise InvalidError("Specified fixed address not assigned to instance")
        target = {"port_id": fixed[address], "fixed_ip_address": address}
    elif matches[0]["port_id"] not in fixed.values():
        raise ConflictError(
            f"Floating IP {body.address} is not associated with instance {server_id}."
        )
    await forward(
        compute,
        call,
        "network",
        "PUT",
        "floatingips",
        matches[0]["id"],
        body={"floatingip": target},
    )


_ALL, _ONE = "os-floating-ips", "os-floating-ips/{floating_ip_id}"
ROUTES = (
    proxy("GET", "os-networks", list_networks),
    proxy("GET", "os-networks/{network_id}", list_networks),
    proxy("GET", "os-tenant-networks", list_networks),
    proxy("GET", "os-tenant-networks/{network_id}", list_networks),
    proxy("GET", "os-floating-ip-pools", list_pools),
    proxy("GET", _ALL, list_floating_ips),
    proxy("POST", _ALL, create_floating_ip, body=Pool),
    proxy("GET", _ONE, get_floating_ip),
    proxy("DELETE", _ONE, delete_floating_ip, 202),
    action("addFloatingIp", associate, "change_by_proxy", Association, until=43),
    action("removeFloatingIp", associate, "change_by_proxy", FloatingAddress, until=43),
)
