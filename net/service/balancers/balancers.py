"""Creating, updating and deleting load balancers and their VIP ports."""

from __future__ import annotations

from atoll.json_types import Json
from atoll.usage import tell_usage
from net import model
from net.errors import BalancerInvalid, PortInUse
from net.model.balancer_rows import BalancerRow
from net.model.rows import FixedIp, PortRow
from net.service import addresses, ports, usage
from net.service.balancers import flavors, listeners, pools, zones
from net.service.balancers.parts import BALANCERS
from net.service.ip import parse_address
from net.service.owners import VIP
from net.service.ports import PORTS
from net.service.resource import drop_parts
from net.service.subnets import SUBNETS
from net.service.transaction import Transaction


def create(tx: Transaction, body: Json) -> BalancerRow:
    """Create a load balancer, with the pools and listeners that the request includes."""
    # Only the facade chooses an id.
    id_: str = body.get("id") or BALANCERS.new_id(tx, body["project_id"])
    if body.get("availability_zone"):
        zones.check_usable(tx, body["availability_zone"])
    port = (
        PORTS.get_owned(tx, body["vip_port_id"]) if body.get("vip_port_id") else _new_port(tx, body)
    )
    fixed = _virtual_ip(tx, port, body)
    taken = {
        "device_owner": VIP,
        "device_id": f"lb-{id_}",
        "allowed_address_pairs": [],
        "admin_state_up": True,
    }
    port = ports.store(tx, port, {**taken, "name": port["name"] or f"octavia-lb-{id_}"})
    ports.change(tx, port, {"security_groups": body.get("vip_sg_ids")})
    row = BALANCERS.create(
        tx,
        {
            **body,
            "id": id_,
            "provider": flavors.provider_for(tx, body),
            "owns_port": not body.get("vip_port_id"),
            "vip_port_id": port["id"],
            "vip_network_id": port["network_id"],
            "vip_subnet_id": fixed["subnet_id"],
            "vip_address": fixed["ip_address"],
            "wanted_revision": tx.next_revision(),
        },
    )
    tell_usage(tx.connection, usage.of_balancer(row))
    for pool in body.get("pools") or ():
        pools.create(tx, {**pool, "loadbalancer_id": id_})
    for listener in body.get("listeners") or ():
        listeners.create(tx, {**listener, "loadbalancer_id": id_})
    return row


def change(tx: Transaction, row: BalancerRow, changes: Json) -> BalancerRow:
    """Update a load balancer. `vip_sg_ids` sets the security groups of its VIP port."""
    if "vip_sg_ids" in changes:
        port = PORTS.get(tx, row["vip_port_id"])
        ports.change(tx, port, {"security_groups": changes["vip_sg_ids"]})
    return BALANCERS.change(tx, row, changes)


def fail_over(tx: Transaction, balancer_id: str) -> None:
    """Replace a load balancer's process and connections with new ones.

    Its host first gets a desired state without it. Once the host has applied that,
    `net.service.hosts.agents` ends the restart, and the host gets the full state again.
    """
    BALANCERS.change(tx, BALANCERS.get_owned(tx, balancer_id), {"is_restarting": True})


def remove(tx: Transaction, row: BalancerRow) -> None:
    """Delete a load balancer that has no listeners or pools."""
    if any(tx.count(table, loadbalancer_id=row["id"]) for table in (model.listeners, model.pools)):
        raise BalancerInvalid(f"Cannot delete Load Balancer {row['id']} with children")
    remove_all(tx, row)


def remove_all(tx: Transaction, row: BalancerRow) -> None:
    """Delete a load balancer and its children. A VIP port that the user supplied is kept."""
    for table in (
        model.l7rules,
        model.l7policies,
        model.listeners,
        model.monitors,
        model.members,
        model.pools,
    ):
        drop_parts(tx, table, loadbalancer_id=row["id"])
    BALANCERS.remove(tx, row)
    tell_usage(tx.connection, usage.of_balancer(row, is_gone=True))
    tx.touch("router", row["router_id"])
    port = PORTS.get(tx, row["vip_port_id"])
    if row["owns_port"]:
        ports.discard(tx, port)
    else:
        ports.store(
            tx,
            port,
            {"device_owner": "", "device_id": "", "host": "", "port_security_enabled": True},
        )


def _new_port(tx: Transaction, body: Json) -> PortRow:
    subnet_id, network_id = body.get("vip_subnet_id"), body.get("vip_network_id")
    if not subnet_id and not network_id:
        raise BalancerInvalid("VIP must contain one of: vip_port_id, vip_network_id, vip_subnet_id")
    network_id = network_id or SUBNETS.get_visible(tx, body["vip_subnet_id"])["network_id"]
    fixed_ip = {"subnet_id": subnet_id, "ip_address": body.get("vip_address")}
    return ports.create(
        tx,
        {
            "project_id": body["project_id"],
            "network_id": network_id,
            "security_groups": [],
            "fixed_ips": [fixed_ip] if any(fixed_ip.values()) else None,
        },
    )


def _virtual_ip(tx: Transaction, port: PortRow, body: Json) -> FixedIp:
    """Check that a port is unused, and return its fixed IP that matches the requested VIP."""
    if port["device_id"]:
        raise PortInUse(port["id"], port["network_id"], port["device_id"])
    ports.check_no_trunk(tx, port)
    address = str(parse_address(body["vip_address"])) if body.get("vip_address") else None
    for fixed in addresses.of_port(tx, port["id"]):
        if body.get("vip_subnet_id") in (None, fixed["subnet_id"]) and address in (
            None,
            fixed["ip_address"],
        ):
            return fixed
    raise BalancerInvalid(f"VIP port {port['id']} has no fixed IP that matches the request")
