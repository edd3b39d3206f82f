"""Renders `network_data.json`, from which cloud-init configures a server's interfaces.

https://docs.openstack.org/nova/latest/user/metadata.html#openstack-format-metadata
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from ipaddress import ip_network
from typing import Any

from compute.clients.networks import Address, Port


def network_data(ports: Sequence[Port]) -> dict[str, Any]:
    """Return the content of `network_data.json`. The ports must include their subnets' details."""
    fixed = [(port, one) for port in ports for one in port.addresses if one.cidr]
    return {
        "links": [
            {
                "id": _link(port),
                "vif_id": port.id,
                "type": "bridge",
                "mtu": port.mtu,
                "ethernet_mac_address": port.mac,
            }
            for port in ports
        ],
        "networks": [
            {"id": f"network{number}", "link": _link(port), "network_id": port.network_id}
            | _configuration(address)
            for number, (port, address) in enumerate(fixed)
        ],
        "services": _services(server for _, address in fixed for server in address.dns),
    }


def _link(port: Port) -> str:
    return f"tap{port.id[:11]}"


def _configuration(address: Address) -> dict[str, Any]:
    subnet = ip_network(address.cidr)
    family = f"ipv{subnet.version}"
    if address.mode != "static":
        return {"type": f"{family}_{address.mode}"}
    routes = [(ip_network(destination), hop) for destination, hop in address.routes]
    if address.gateway:
        routes.insert(0, (subnet.supernet(new_prefix=0), address.gateway))
    return {
        "type": family,
        "ip_address": address.ip,
        "netmask": str(subnet.netmask),
        "routes": [
            {"network": str(to.network_address), "netmask": str(to.netmask), "gateway": hop}
            for to, hop in routes
        ],
        "services": _services(address.dns),
    }


def _services(name_servers: Iterable[str]) -> list[dict[str, str]]:
    return [{"type": "dns", "address": one} for one in dict.fromkeys(name_servers)]
