"""Ports, with their MAC addresses, fixed IPs, security groups and host bindings."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from sqlalchemy import ColumnElement, delete, insert, select

from atoll.json_types import Json
from net import model
from net.errors import (
    GroupsNeedSecurity,
    GuardedGroups,
    InvalidInput,
    MacInUse,
    MixedGroups,
    PairsNeedSecurity,
    PortBound,
    PortInTrunk,
    PortNotFound,
    ServicePort,
    TooMany,
)
from net.model.rows import AddressPair, FixedIp, NetworkRow, PortRow, SubnetRow
from net.protocol.networks import PORTS_MAX
from net.service import addresses
from net.service.extensions import dhcp, qos
from net.service.groups import GROUPS, check_members, ensure_default, touch_members
from net.service.ip import parse_mac, parse_range
from net.service.networks import NETWORKS
from net.service.owners import FLOATING, ROUTER_OWNERS, SERVICE_OWNERS, SUBPORT, VIP
from net.service.resource import ResourceType, group_by, pick, standard_view
from net.service.transaction import Transaction

MAC_PREFIX = "fa:16:3e"
PAIRS_MAX = 10
"""Allowed address pairs per port, as in Neutron. Every packet is checked against them."""

_COLUMNS = (
    "network_id",
    "mac_address",
    "admin_state_up",
    "status",
    "device_id",
    "device_owner",
    "port_security_enabled",
    "allowed_address_pairs",
    "extra_dhcp_opts",
    "dns_name",
    "qos_policy_id",
)


def _in_own_network(tx: Transaction) -> ColumnElement[bool]:
    return model.ports.c.network_id.in_(
        select(model.networks.c.id).filter_by(project_id=tx.caller.project_id)
    )


PORTS = ResourceType(
    "port", model.ports, not_found=PortNotFound, also_visible=_in_own_network, deletes_visible=True
)


def create(tx: Transaction, body: Json) -> PortRow:
    """Create a port, allocate its fixed IPs, and add it to its security groups."""
    network = usable_network(tx, body["network_id"])
    defaults = {"port_security_enabled": network["port_security_enabled"]}
    _check_rights(tx, "create_port", network, defaults, body)
    tx.check_quota("port", model.ports, body["project_id"])
    port = _insert(tx, defaults | body)
    subnets, groups = subnets_of(tx, network["id"]), body.get("security_groups")
    if body.get("fixed_ips") is None:
        addresses.assign_default(tx, port, subnets)
    else:
        addresses.assign(tx, port, subnets, body["fixed_ips"])
    if groups is None and port["port_security_enabled"]:
        groups = [ensure_default(tx, body["project_id"])]
    if groups and not port["port_security_enabled"]:
        raise GroupsNeedSecurity
    _set_groups(tx, port["id"], [], groups or [])
    return port


def usable_network(tx: Transaction, network_id: str) -> NetworkRow:
    """Return a network if the caller may create ports on it; raise 403 or 404 otherwise."""
    network = NETWORKS.get_visible(tx, network_id)
    if not tx.owns(network) and network_id not in NETWORKS.shared(tx):
        tx.check_admin("create_port on an external network of others")
    return network


def make_service_port(
    tx: Transaction, network_id: str, owner: str, device_id: str, project_id: str = ""
) -> PortRow:
    """Create a port without fixed IPs for a router, DHCP server or floating IP."""
    device = {"device_owner": owner, "device_id": device_id, "port_security_enabled": False}
    return _insert(tx, {"network_id": network_id, "project_id": project_id, **device})


def change(tx: Transaction, row: PortRow, changes: Json) -> PortRow:
    """Update a port."""
    _check_rights(tx, "update_port", NETWORKS.get(tx, row["network_id"]), row, changes)
    if row["device_owner"] == VIP and "security_groups" in changes:
        # Without security groups, only the listeners' `allowed_cidrs` filter clients.
        changes = {**changes, "port_security_enabled": bool(changes["security_groups"])}
    changed = store(tx, row, _checked(tx, dict(row), changes))
    if changed["mac_address"] != row["mac_address"]:
        tx.check_admin("update_port:mac_address")
        if row["host"]:
            raise PortBound(row["id"])
    _update_fixed_ips(tx, row, changed, changes.get("fixed_ips"))
    old = groups_of(tx, [row["id"]])[row["id"]]
    groups = changes.get("security_groups", old) or []
    if groups and not changed["port_security_enabled"]:
        raise GuardedGroups
    _set_groups(tx, row["id"], old, groups)
    return changed


def store(tx: Transaction, row: PortRow, columns: Json) -> PortRow:
    """Write a port's columns unchecked, and resync its hosts. Subports follow their parent."""
    new: Json = {**row, **columns}
    new["host"] = new["host"] or ""
    if new["host"] == new["inactive_host"]:
        new["inactive_host"] = ""
    if any(new[name] != row.get(name) for name in ("host", "admin_state_up", "device_owner")):
        new |= {"status": "DOWN", "wanted_revision": tx.next_revision()}
    changed = PORTS.change(tx, row, new)
    _touch(tx, row)
    _touch(tx, changed)
    hosts = {name: new[name] for name in ("host", "inactive_host")}
    for trunk in tx.where(model.trunks, port_id=row["id"]):
        for child in tx.where(model.ports, device_id=trunk["id"], device_owner=SUBPORT):
            store(tx, child, hosts)
    return changed


def remove(tx: Transaction, row: PortRow) -> None:
    """Delete a port unless a service or trunk uses it. Its floating IPs are disassociated."""
    if row["device_owner"] in SERVICE_OWNERS:
        raise ServicePort(row["id"], row["device_owner"])
    check_no_trunk(tx, row)
    discard(tx, row)


def check_no_trunk(tx: Transaction, row: PortRow) -> None:
    """Raise `PortInTrunk` if a port is a trunk's parent or subport."""
    if row["device_owner"] == SUBPORT:
        raise PortInTrunk(row["id"], "a subport", row["device_id"])
    for trunk in tx.where(model.trunks, port_id=row["id"]):
        raise PortInTrunk(row["id"], "the parent port", trunk["id"])


def discard(tx: Transaction, row: PortRow) -> None:
    """Delete a port, whatever its device owner."""
    _drop_stale_nat(tx, row["id"], ())
    touch_members(tx, groups_of(tx, [row["id"]])[row["id"]])
    _touch(tx, row)
    PORTS.delete(tx, row["id"])
    if row["device_owner"] not in SERVICE_OWNERS:
        tx.gone_ports[row["id"]] = row["network_id"]


def show(tx: Transaction, rows: Sequence[PortRow]) -> list[Json]:
    """Return ports as Neutron shows them."""
    ids = [row["id"] for row in rows]
    fixed, groups, trunks = addresses.fixed_ips(tx, ids), groups_of(tx, ids), _trunks(tx, ids)
    networks = tx.by_id(model.networks, (row["network_id"] for row in rows))
    return [
        {
            **view,
            "fixed_ips": fixed[row["id"]],
            "security_groups": groups[row["id"]],
            "dns_assignment": dhcp.assignment(networks[row["network_id"]], row, fixed[row["id"]]),
            "qos_network_policy_id": networks[row["network_id"]]["qos_policy_id"],
            "binding:vnic_type": row["vnic_type"],
            **(_binding(row) if tx.caller.is_admin else {}),
            **trunks.get(row["id"], {}),
        }
        for row, view in zip(rows, standard_view(tx, rows, *_COLUMNS), strict=True)
    ]


def subnets_of(tx: Transaction, network_id: str) -> list[SubnetRow]:
    """Return the subnets of a network, oldest first."""
    return sorted(tx.where(model.subnets, network_id=network_id), key=lambda row: row["ordinal"])


def groups_of(tx: Transaction, port_ids: Iterable[str]) -> dict[str, list[str]]:
    """Return the ids of the security groups of ports."""
    by_port: dict[str, list[str]] = {id_: [] for id_ in port_ids}
    table = model.port_groups
    rows = tx.execute(select(table).where(table.c.port_id.in_(by_port))).all()
    for port_id, group_id in sorted(map(tuple, rows)):  # tuples compare faster than rows
        by_port[port_id].append(group_id)
    return by_port


def _insert(tx: Transaction, body: Json) -> PortRow:
    if tx.count(model.ports, network_id=body["network_id"]) >= PORTS_MAX:
        raise TooMany("network", PORTS_MAX, "ports")
    blank = {"network_id": body["network_id"], "mac_address": "", "extra_dhcp_opts": []}
    state = {"status": "DOWN", "vnic_type": "normal", "wanted_revision": tx.next_revision()}
    port = PORTS.create(tx, state | _checked(tx, blank, {"mac_address": None, **body}))
    _touch(tx, port)
    return port


def _touch(tx: Transaction, port: PortRow) -> None:
    if port["device_owner"] != FLOATING:  # a floating IP is part of its router's desired state
        tx.touch("network", port["network_id"])
    if port["device_owner"] in ROUTER_OWNERS:
        tx.touch("router", port["device_id"])
    if port["device_owner"] == VIP:
        tx.touch("balancer", port["device_id"].removeprefix("lb-"))


def _check_rights(
    tx: Transaction, action: str, network: NetworkRow, old: Mapping[str, Any], new: Json
) -> None:
    """Reject changes that would impersonate a service port, or a tenant of a shared network."""
    tx.check_admin_fields(action, old, new, "host", "profile")
    if not tx.owns(network):
        tx.check_admin_fields(
            action, old, new, "mac_address", "allowed_address_pairs", "port_security_enabled"
        )
        named = {one.get("ip_address") for one in new.get("fixed_ips") or ()} - {None}
        if named - {one["ip_address"] for one in addresses.of_port(tx, old.get("id", ""))}:
            tx.check_admin(f"{action}:fixed_ips:ip_address")
    fixed = ["device_owner", "device_id", "host"]
    if old.get("device_owner") in SERVICE_OWNERS:
        fixed += ["port_security_enabled", "qos_policy_id"]
    if old.get("device_owner") == VIP:
        fixed += ["allowed_address_pairs"]
    for owner in {old.get("device_owner"), new.get("device_owner")} & {*SERVICE_OWNERS, SUBPORT}:
        for name in fixed:
            if name in new and (new[name] or None) != (old.get(name) or None):
                raise InvalidInput(f"{name} of a port for {owner} is managed by the cloud")
    if (new.get("device_owner") or "").startswith("network:") and not tx.owns(network):
        tx.check_admin_fields(action, old, new, "device_owner")


def _checked(tx: Transaction, row: Json, changes: Json) -> Json:
    """Validate changes to a port, and return the resulting column values."""
    body = row | changes
    if "mac_address" in changes:
        body["mac_address"] = _free_mac(tx, row, changes["mac_address"])
    if "extra_dhcp_opts" in changes:
        body["extra_dhcp_opts"] = dhcp.merged(
            row["extra_dhcp_opts"], changes["extra_dhcp_opts"] or ()
        )
    if changes.get("dns_name"):
        body["dns_name"] = dhcp.checked_name(
            NETWORKS.get(tx, row["network_id"]), changes["dns_name"]
        )
    qos.check_usable(tx, changes.get("qos_policy_id"), row["network_id"])
    pairs = _pairs(body.get("allowed_address_pairs") or (), body["mac_address"])
    if pairs and not body["port_security_enabled"]:
        raise PairsNeedSecurity
    return {**body, "allowed_address_pairs": pairs}


def _free_mac(tx: Transaction, row: Json, requested: str | None) -> str:
    """Return the requested MAC, or a random one, provided that it is unique in the network."""
    while True:  # ends quickly: a full network uses a thousandth of the possible MACs
        mac = parse_mac(requested or f"{MAC_PREFIX}:{tx.random.randbytes(3).hex(':')}")
        if mac == row["mac_address"] or not tx.count(
            model.ports, network_id=row["network_id"], mac_address=mac
        ):
            return mac
        if requested:
            raise MacInUse(row["network_id"], mac)


def _update_fixed_ips(
    tx: Transaction, old: PortRow, port: PortRow, requested: Sequence[Json] | None
) -> None:
    """Set a port's requested fixed IPs, or recompute its SLAAC addresses after a MAC change."""
    subnets, before = subnets_of(tx, port["network_id"]), addresses.of_port(tx, port["id"])
    if requested is None and port["mac_address"] != old["mac_address"]:
        requested = [{"subnet_id": one["subnet_id"]} for one in before]
    if requested is None:
        return
    addresses.assign(tx, port, subnets, requested)
    after = addresses.of_port(tx, port["id"])
    is_moved = [one["subnet_id"] for one in after] != [one["subnet_id"] for one in before]
    if port["device_owner"] in SERVICE_OWNERS and (
        is_moved if port["device_owner"] in ROUTER_OWNERS else after != before
    ):
        raise InvalidInput(
            f"fixed_ips of a port for {port['device_owner']} are managed by the cloud"
        )
    _drop_stale_nat(tx, port["id"], after)


def _binding(row: PortRow) -> Json:
    """Return a port's `binding:` attributes, which only administrators see."""
    is_bound = bool(row["host"])
    return {
        "binding:host_id": row["host"],
        "binding:profile": row["profile"],
        "binding:vif_type": "tap" if is_bound else "unbound",
        "binding:vif_details": {"port_filter": True} if is_bound else {},
    }


def _trunks(tx: Transaction, port_ids: Sequence[str]) -> dict[str, Json]:
    """Return the `trunk_details` of the ports that are trunk parents."""
    trunks = tx.where(model.trunks, model.trunks.c.port_id.in_(port_ids))
    if not trunks:
        return {}
    statement = select(model.subports, model.ports.c.mac_address).join(model.ports)
    children = group_by(
        tx.rows(statement.where(model.subports.c.trunk_id.in_(one["id"] for one in trunks))),
        "trunk_id",
    )
    names = ("port_id", "segmentation_type", "segmentation_id", "mac_address")
    views = {id_: [pick(child, *names) for child in rows] for id_, rows in children.items()}
    return {
        trunk["port_id"]: {
            "trunk_details": {"trunk_id": trunk["id"], "sub_ports": views.get(trunk["id"], [])}
        }
        for trunk in trunks
    }


def _set_groups(tx: Transaction, port_id: str, old: Sequence[str], new: Sequence[str]) -> None:
    """Replace the security groups of a port."""
    if set(new) != set(old):
        groups = [(GROUPS.get if id_ in old else GROUPS.get_visible)(tx, id_) for id_ in set(new)]
        if len({group["stateful"] for group in groups}) > 1:
            raise MixedGroups
        table = model.port_groups
        tx.execute(delete(table).where(table.c.port_id == port_id))
        for group in groups:
            tx.execute(insert(table), [{"port_id": port_id, "security_group_id": group["id"]}])
    check_members(tx, new)
    touch_members(tx, {*old, *new})


def _pairs(pairs: Sequence[AddressPair], mac: str) -> list[AddressPair]:
    """Validate allowed address pairs; a pair's MAC defaults to the port's."""
    if len(pairs) > PAIRS_MAX:
        raise InvalidInput(f"a port has at most {PAIRS_MAX} allowed address pairs")
    parsed: list[AddressPair] = [
        {"ip_address": pair["ip_address"], "mac_address": parse_mac(pair.get("mac_address") or mac)}
        for pair in pairs
    ]
    if len({(parse_range(one["ip_address"]), one["mac_address"]) for one in parsed}) < len(parsed):
        raise InvalidInput("duplicate allowed address pairs")
    return parsed


def _drop_stale_nat(tx: Transaction, port_id: str, remaining: Sequence[FixedIp]) -> None:
    """Remove the floating IP associations and forwardings to addresses that a port has lost."""
    floating, forwardings = model.floating_ips, model.forwardings
    kept = [one["ip_address"] for one in remaining]
    _drop_stale_references(tx, port_id, kept)
    is_ended = (
        forwardings.c.internal_port_id == port_id
    ) & forwardings.c.internal_ip_address.not_in(kept)
    ids = tx.column(select(forwardings.c.floatingip_id).where(is_ended))
    tx.execute(delete(forwardings).where(is_ended))
    is_lost = (floating.c.port_id == port_id) & floating.c.fixed_ip_address.not_in(kept)
    for row in [*tx.where(floating, is_lost), *tx.by_id(floating, ids).values()]:
        tx.touch("router", row["router_id"])
        if not tx.count(forwardings, floatingip_id=row["id"]):
            tx.revise(
                floating,
                floating.c.id == row["id"],
                port_id=None,
                fixed_ip_address=None,
                router_id=None,
            )


def _drop_stale_references(tx: Transaction, port_id: str, kept: Sequence[str]) -> None:
    """Delete the NDP proxies, local IPs and their associations for a port's former addresses."""
    served = select(model.ports.c.network_id).join(model.local_associations)
    for table, key, address in (
        (model.ndp_proxies, "port_id", "ip_address"),
        (model.local_associations, "fixed_port_id", "fixed_ip"),
        (model.local_ips, "local_port_id", "local_ip_address"),
    ):
        for row in tx.rows(select(table).filter_by(**{key: port_id})):
            if row[address] not in kept:
                tx.touch("router", row.get("router_id"))
                tx.touch("network", *tx.column(served.filter_by(local_ip_id=row["id"])))
                tx.execute(delete(table).filter_by(id=row["id"]))
