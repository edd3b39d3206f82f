"""Load balancers themselves: a virtual IP, and what is made together with it."""

from __future__ import annotations

from net import model
from net.errors import BalancerInvalid, PortInUse
from net.service import addresses, ports
from net.service.balancers import flavors, listeners, pools
from net.service.balancers.parts import BALANCERS
from net.service.ip import parse_address
from net.service.kinds import drop_parts
from net.service.owners import VIP
from net.service.ports import PORTS
from net.service.subnets import SUBNETS
from net.service.work import Ref, Work


def create(work: Work, ref: Ref) -> Ref:
    """Make a load balancer, maybe with all its parts at once."""
    id_ = work.new_id()
    port = PORTS.own(work, ref["vip_port_id"]) if ref.get("vip_port_id") else _new_port(work, ref)
    fixed = _virtual_ip(work, port, ref)
    taken = {
        "device_owner": VIP,
        "device_id": f"lb-{id_}",
        "allowed_address_pairs": [],
        "admin_state_up": True,
    }
    port = ports.store(work, port, {**taken, "name": port["name"] or f"octavia-lb-{id_}"})
    ports.change(work, port, {"security_groups": ref.get("vip_sg_ids")})
    row = BALANCERS.create(
        work,
        {
            **ref,
            "id": id_,
            "provider": flavors.provider_for(work, ref),
            "owns_port": not ref.get("vip_port_id"),
            "vip_port_id": port["id"],
            "vip_network_id": port["network_id"],
            "vip_subnet_id": fixed["subnet_id"],
            "vip_address": fixed["ip_address"],
            "wanted_revision": work.next_revision(),
        },
    )
    for pool in ref.get("pools") or ():
        pools.create(work, {**pool, "loadbalancer_id": id_})
    for listener in ref.get("listeners") or ():
        listeners.create(work, {**listener, "loadbalancer_id": id_})
    return row


def change(work: Work, row: Ref, changes: Ref) -> Ref:
    """Change a load balancer; its security groups are those of its port."""
    if "vip_sg_ids" in changes:
        port = PORTS.get(work, row["vip_port_id"])
        ports.change(work, port, {"security_groups": changes["vip_sg_ids"]})
    return BALANCERS.change(work, row, changes)


def remove(work: Work, row: Ref) -> None:
    """Delete a load balancer that has no parts."""
    if any(
        work.count(table, loadbalancer_id=row["id"]) for table in (model.listeners, model.pools)
    ):
        raise BalancerInvalid(f"Cannot delete Load Balancer {row['id']} with children")
    remove_all(work, row)


def remove_all(work: Work, row: Ref) -> None:
    """Delete a load balancer and its parts. A port that it was given stays."""
    for table in (
        model.l7rules,
        model.l7policies,
        model.listeners,
        model.monitors,
        model.members,
        model.pools,
    ):
        drop_parts(work, table, loadbalancer_id=row["id"])
    BALANCERS.remove(work, row)
    work.touch("router", row["router_id"])
    port = PORTS.get(work, row["vip_port_id"])
    if row["owns_port"]:
        ports.discard(work, port)
    else:
        ports.store(
            work,
            port,
            {"device_owner": "", "device_id": "", "host": "", "port_security_enabled": True},
        )


def _new_port(work: Work, ref: Ref) -> Ref:
    subnet_id, network_id = ref.get("vip_subnet_id"), ref.get("vip_network_id")
    if not subnet_id and not network_id:
        raise BalancerInvalid("VIP must contain one of: vip_port_id, vip_network_id, vip_subnet_id")
    network_id = network_id or SUBNETS.see(work, ref["vip_subnet_id"])["network_id"]
    wanted = {"subnet_id": subnet_id, "ip_address": ref.get("vip_address")}
    return ports.create(
        work,
        {
            "project_id": ref["project_id"],
            "network_id": network_id,
            "security_groups": [],
            "fixed_ips": [wanted] if any(wanted.values()) else None,
        },
    )


def _virtual_ip(work: Work, port: Ref, ref: Ref) -> Ref:
    """Return the address of a free port that is meant."""
    if port["device_id"]:
        raise PortInUse(port["id"], port["network_id"], port["device_id"])
    ports.check_no_trunk(work, port)
    address = str(parse_address(ref["vip_address"])) if ref.get("vip_address") else None
    for fixed in addresses.held(work, port["id"]):
        if ref.get("vip_subnet_id") in (None, fixed["subnet_id"]) and address in (
            None,
            fixed["ip_address"],
        ):
            return fixed
    raise BalancerInvalid("the VIP's port has no such address, or its network no subnet")
