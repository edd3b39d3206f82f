"""Ports of guests, for the compute service; whatever changes them may be repeated.

Tenants can write `device_id` and `device_owner`, so a guest's ports are never looked up by them.
The compute service names the ports by their ids.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass

from sqlalchemy import Table, or_, select

from atoll.failures import ConflictError, InvalidError
from atoll.json_types import Json
from net import model
from net.errors import AddressInUse, GroupNotFound, PortInUse
from net.model.rows import PortRow
from net.service import addresses, ports
from net.service.extensions import dhcp, topology
from net.service.groups import DEFAULT, ensure_default
from net.service.hosts import bindings
from net.service.networks import NETWORKS
from net.service.owners import SERVICE_OWNERS, SUBPORT
from net.service.ports import PORTS, groups_of, subnets_of
from net.service.resource import group_by
from net.service.transaction import Transaction


@dataclass(frozen=True, slots=True, kw_only=True)
class Holder:
    """The guest that a port is for.

    Attributes:
        device_owner: what it is, such as "compute:nova".
        host: where it runs.
        dns_name: under which its neighbours find it, unless the port has a name.
    """

    device_id: str
    device_owner: str
    host: str
    dns_name: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Guest:
    """A guest and its ports, as the compute service records them.

    Attributes:
        project_id: of the guest; ports of other projects are ignored.
    """

    id: str
    project_id: str
    port_ids: Collection[str]


def network_of_project(tx: Transaction) -> str | None:
    """Return the network for guests of the caller's project that name none; None for no network.

    Raises:
        ConflictError: there are several.
    """
    found = [row for row in NETWORKS.list(tx) if not row["is_external"]]
    own = [row for row in found if row["project_id"] == tx.caller.project_id]
    if len(own or found) > 1:
        raise ConflictError(
            "Multiple possible networks found, use a Network ID to be more specific."
        )
    return next((str(row["id"]) for row in own or found), None)


def check_network(tx: Transaction, network_id: str, address: str = "") -> None:
    """See that guests of the caller's project can be in a network.

    Args:
        tx: the transaction.
        address: that the guest is to have there; empty for any.

    Raises:
        Failure: there is no such network, or the address is not to be had.
        InvalidError: it has no addresses for guests.
    """
    ports.usable_network(tx, network_id)
    subnets = subnets_of(tx, network_id)
    if not subnets:
        raise InvalidError(f"Network {network_id} requires a subnet in order to boot instances on.")
    if address:
        subnet, wanted = addresses.locate(subnets, {"ip_address": address})
        if wanted and addresses.port_id_at(tx, subnet["id"], wanted):
            raise AddressInUse(address, subnet["id"])


def check_port(tx: Transaction, port_id: str) -> None:
    """See that a guest of the caller's project can have a port.

    Raises:
        Failure: there is no such port, or something else has it.
    """
    port = PORTS.get_owned(tx, port_id)
    if port["device_id"]:
        raise PortInUse(port_id, port["network_id"], port["device_id"])


def find_group(tx: Transaction, name: str) -> str:
    """Return the id of a security group of the caller's project, by its name or id.

    Raises:
        GroupNotFound: there is none.
        ConflictError: there are several of that name.
    """
    if name == DEFAULT:
        return ensure_default(tx, tx.caller.project_id)
    table = model.groups
    is_it = or_(table.c.id == name, table.c.name == name)
    found = tx.column(select(table.c.id).where(table.c.project_id == tx.caller.project_id, is_it))
    if not found:
        raise GroupNotFound(name)
    if len(found) > 1:
        raise ConflictError(
            f"Multiple security_groups found matching '{name}'. Use an ID to be more specific."
        )
    return str(found[0])


def plug(
    tx: Transaction,
    port_id: str,
    holder: Holder,
    network_id: str = "",
    address: str = "",
    groups: Sequence[str] = (),
) -> None:
    """Have a port be a guest's, and bound to its host.

    Args:
        tx: the transaction.
        holder: whose it is.
        network_id: where it is made, if there is none; empty for one that must be there.
        address: that a new one is to have; empty for any.
        groups: names or ids of security groups for a new one; none are the default group.
    """
    held = {
        "device_id": holder.device_id,
        "device_owner": holder.device_owner,
        "host": holder.host,
        "dns_name": dhcp.label_of(holder.dns_name),
    }
    found = tx.where(model.ports, id=port_id)
    if found:
        if found[0]["project_id"] != tx.caller.project_id:
            raise PORTS.missing(port_id)
        if found[0]["device_id"] not in ("", holder.device_id):
            raise PortInUse(port_id, found[0]["network_id"], found[0]["device_id"])
        ports.change(tx, found[0], {**held, "dns_name": found[0]["dns_name"] or held["dns_name"]})
        return
    body: Json = {
        "id": port_id,
        "network_id": network_id,
        "project_id": tx.caller.project_id,
        **held,
    }
    if address:
        body["fixed_ips"] = [{"ip_address": address}]
    if groups:
        body["security_groups"] = [find_group(tx, name) for name in groups]
    ports.create(tx, body)


def unplug(tx: Transaction, port_id: str, *, deletes: bool) -> None:
    """Have a port be no guest's any more, or be no more; a trunk's parent always stays."""
    for row in _attachable(tx, [port_id]):
        if deletes and not tx.count(model.trunks, port_id=port_id):
            ports.remove(tx, row)
        else:
            names = ("device_id", "device_owner", "host", "inactive_host", "dns_name")
            ports.change(tx, row, dict.fromkeys(names, ""))


def bind_also(tx: Transaction, guest: Guest, host: str) -> None:
    """Prepare the ports of a guest on the host that it is about to move to."""
    for row in _of_guest(tx, guest):
        bindings.add(tx, row, host)


def activate(tx: Transaction, guest: Guest, host: str) -> None:
    """Lead a guest's packets to a host; its ports stay on the old one until `unbind`."""
    for row in _of_guest(tx, guest):
        bindings.activate(tx, row, host)


def unbind(tx: Transaction, guest: Guest, host: str) -> None:
    """Take the ports of a guest from a host."""
    for row in _of_guest(tx, guest):
        bindings.drop(tx, row, host)


def auto_allocate(tx: Transaction) -> str:
    """Return the id of a network that is made for the caller's project when it first asks."""
    return topology.allocate(tx, tx.caller.project_id)


def change_groups(tx: Transaction, guest: Guest, *, join: str = "", leave: str = "") -> None:
    """Put all ports of a guest into a security group, or take them out of one.

    Raises:
        Failure: there is no such group.
        ConflictError: the guest is not in the one that it is to leave.
    """
    group_id = find_group(tx, join or leave)
    rows = _of_guest(tx, guest)
    held = groups_of(tx, [row["id"] for row in rows])
    if leave and not any(group_id in one for one in held.values()):
        raise ConflictError(
            f"Security group {group_id} not associated with the instance {guest.id}"
        )
    for row in rows:
        wanted = {*held[row["id"]], group_id} if join else {*held[row["id"]]} - {group_id}
        if row["port_security_enabled"]:
            ports.change(tx, row, {"security_groups": sorted(wanted)})


def add_address(tx: Transaction, guest: Guest, network_id: str) -> None:
    """Give a guest one more address in a network that it is in.

    Raises:
        Failure: there is no address left.
        InvalidError: the guest is not in the network.
    """
    for row in _of_guest(tx, guest):
        if row["network_id"] == network_id:
            held = addresses.of_port(tx, row["id"])
            subnet = {"subnet_id": subnets_of(tx, network_id)[0]["id"]}
            ports.change(tx, row, {"fixed_ips": [*held, subnet]})
            return
    raise InvalidError(f"Instance {guest.id} is not in network {network_id}.")


def remove_address(tx: Transaction, guest: Guest, address: str) -> None:
    """Take an address from a guest.

    Raises:
        InvalidError: the guest does not have it.
    """
    for row in _of_guest(tx, guest):
        held = addresses.of_port(tx, row["id"])
        kept = [one for one in held if one["ip_address"] != address]
        if len(kept) < len(held):
            ports.change(tx, row, {"fixed_ips": kept})
            return
    raise InvalidError(f"Unable to find a fixed address {address[:64]} on instance {guest.id}.")


def show(tx: Transaction, port_ids: Collection[str]) -> list[Json]:
    """Return the ports of guests with all that these want to know, oldest first."""
    rows = _attachable(tx, port_ids)
    ids = [row["id"] for row in rows]
    fixed, groups = addresses.fixed_ips(tx, ids), groups_of(tx, ids)
    table = model.floating_ips
    floating = group_by(tx.rows(select(table).where(table.c.port_id.in_(ids))), "port_id")
    names = _names(tx, model.networks, {row["network_id"] for row in rows})
    group_names = _names(tx, model.groups, {one for found in groups.values() for one in found})
    return [
        {
            **row,
            "network": names[row["network_id"]],
            "fixed_ips": fixed[row["id"]],
            "floating_ips": [one["floating_ip_address"] for one in floating.get(row["id"], ())],
            "groups": {one: group_names[one] for one in groups[row["id"]]},
        }
        for row in rows
    ]


def _of_guest(tx: Transaction, guest: Guest) -> list[PortRow]:
    rows = _attachable(tx, guest.port_ids)
    return [row for row in rows if row["project_id"] == guest.project_id]


def _attachable(tx: Transaction, port_ids: Collection[str]) -> list[PortRow]:
    """Return ports, oldest first, except those that a router, load balancer or trunk has taken.

    That can happen to a guest's port after its owner has cleared `device_id`.
    """
    table = model.ports
    is_free = table.c.device_owner.not_in((*SERVICE_OWNERS, SUBPORT))
    return tx.where(table, table.c.id.in_(list(port_ids)), is_free)


def _names(tx: Transaction, table: Table, ids: Iterable[str]) -> dict[str, str]:
    rows = tx.rows(select(table.c.id, table.c.name).where(table.c.id.in_(list(ids))))
    return {row["id"]: row["name"] for row in rows}
