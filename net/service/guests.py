"""Ports of guests, for the compute service; whatever changes them may be repeated.

Tenants can write `device_id` and `device_owner`, so a guest's ports are never looked up by them.
The compute service names the ports by their ids.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass

from sqlalchemy import Table, or_, select

from atoll.failures import ConflictError, InvalidError
from net import model
from net.errors import AddressInUse, GroupNotFound, PortInUse
from net.service import addresses, ports
from net.service.extensions import dhcp, topology
from net.service.groups import DEFAULT, ensure_default
from net.service.hosts import bindings
from net.service.kinds import grouped
from net.service.networks import NETWORKS
from net.service.owners import OURS, SUBPORT
from net.service.ports import PORTS, groups_of, subnets_of
from net.service.work import Ref, Work


@dataclass(frozen=True, slots=True, kw_only=True)
class Holder:
    """The guest that a port is for.

    Attributes:
        device_id: of the guest.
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
        id: of the guest.
        project_id: of the guest; ports of other projects are ignored.
        port_ids: of its ports.
    """

    id: str
    project_id: str
    port_ids: Collection[str]


def network_of_project(work: Work) -> str | None:
    """Return the network for guests of the caller's project that name none; None for no network.

    Raises:
        ConflictError: there are several.
    """
    found = [row for row in NETWORKS.list(work) if not row["is_external"]]
    own = [row for row in found if row["project_id"] == work.project_id]
    if len(own or found) > 1:
        raise ConflictError(
            "Multiple possible networks found, use a Network ID to be more specific."
        )
    return next((str(row["id"]) for row in own or found), None)


def check_network(work: Work, network_id: str, address: str = "") -> None:
    """See that guests of the caller's project can be in a network.

    Args:
        work: the transaction.
        network_id: of the network.
        address: that the guest is to have there; empty for any.

    Raises:
        Failure: there is no such network, or the address is not to be had.
        InvalidError: it has no addresses for guests.
    """
    ports.usable_network(work, network_id)
    subnets = subnets_of(work, network_id)
    if not subnets:
        raise InvalidError(f"Network {network_id} requires a subnet in order to boot instances on.")
    if address:
        subnet, wanted = addresses.locate(subnets, {"ip_address": address})
        if wanted and addresses.holder(work, subnet["id"], wanted):
            raise AddressInUse(address, subnet["id"])


def check_port(work: Work, port_id: str) -> None:
    """See that a guest of the caller's project can have a port.

    Raises:
        Failure: there is no such port, or something else has it.
    """
    port = PORTS.own(work, port_id)
    if port["device_id"]:
        raise PortInUse(port_id, port["network_id"], port["device_id"])


def find_group(work: Work, name: str) -> str:
    """Return the id of a security group of the caller's project, by its name or id.

    Raises:
        GroupNotFound: there is none.
        ConflictError: there are several of that name.
    """
    if name == DEFAULT:
        return ensure_default(work, work.project_id)
    table = model.groups
    is_it = or_(table.c.id == name, table.c.name == name)
    found = work.column(select(table.c.id).where(table.c.project_id == work.project_id, is_it))
    if not found:
        raise GroupNotFound(name)
    if len(found) > 1:
        raise ConflictError(
            f"Multiple security_groups found matching '{name}'. Use an ID to be more specific."
        )
    return str(found[0])


def plug(
    work: Work,
    port_id: str,
    holder: Holder,
    network_id: str = "",
    address: str = "",
    groups: Sequence[str] = (),
) -> None:
    """Have a port be a guest's, and bound to its host.

    Args:
        work: the transaction.
        port_id: of the port.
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
    found = work.where(model.ports, id=port_id)
    if found:
        if found[0]["project_id"] != work.project_id:
            raise PORTS.missing(port_id)
        if found[0]["device_id"] not in ("", holder.device_id):
            raise PortInUse(port_id, found[0]["network_id"], found[0]["device_id"])
        ports.change(work, found[0], {**held, "dns_name": found[0]["dns_name"] or held["dns_name"]})
        return
    ref: Ref = {"id": port_id, "network_id": network_id, "project_id": work.project_id, **held}
    if address:
        ref["fixed_ips"] = [{"ip_address": address}]
    if groups:
        ref["security_groups"] = [find_group(work, name) for name in groups]
    ports.create(work, ref)


def unplug(work: Work, port_id: str, *, deletes: bool) -> None:
    """Have a port be no guest's any more, or be no more; a trunk's parent always stays."""
    for row in _attachable(work, [port_id]):
        if deletes and not work.count(model.trunks, port_id=port_id):
            ports.remove(work, row)
        else:
            names = ("device_id", "device_owner", "host", "inactive_host", "dns_name")
            ports.change(work, row, dict.fromkeys(names, ""))


def bind_also(work: Work, guest: Guest, host: str) -> None:
    """Prepare the ports of a guest on the host that it is about to move to."""
    for row in _of_guest(work, guest):
        bindings.add(work, row, host)


def activate(work: Work, guest: Guest, host: str) -> None:
    """Lead a guest's packets to a host; its ports stay on the old one until `unbind`."""
    for row in _of_guest(work, guest):
        bindings.activate(work, row, host)


def unbind(work: Work, guest: Guest, host: str) -> None:
    """Take the ports of a guest from a host."""
    for row in _of_guest(work, guest):
        bindings.drop(work, row, host)


def auto_allocate(work: Work) -> str:
    """Return the id of a network that is made for the caller's project when it first asks."""
    return topology.allocate(work, work.project_id)


def change_groups(work: Work, guest: Guest, *, join: str = "", leave: str = "") -> None:
    """Put all ports of a guest into a security group, or take them out of one.

    Raises:
        Failure: there is no such group.
        ConflictError: the guest is not in the one that it is to leave.
    """
    group_id = find_group(work, join or leave)
    rows = _of_guest(work, guest)
    held = groups_of(work, [row["id"] for row in rows])
    if leave and not any(group_id in one for one in held.values()):
        raise ConflictError(
            f"Security group {group_id} not associated with the instance {guest.id}"
        )
    for row in rows:
        wanted = {*held[row["id"]], group_id} if join else {*held[row["id"]]} - {group_id}
        if row["port_security_enabled"]:
            ports.change(work, row, {"security_groups": sorted(wanted)})


def add_address(work: Work, guest: Guest, network_id: str) -> None:
    """Give a guest one more address in a network that it is in.

    Raises:
        Failure: there is no address left.
        InvalidError: the guest is not in the network.
    """
    for row in _of_guest(work, guest):
        if row["network_id"] == network_id:
            held = addresses.held(work, row["id"])
            subnet = {"subnet_id": subnets_of(work, network_id)[0]["id"]}
            ports.change(work, row, {"fixed_ips": [*held, subnet]})
            return
    raise InvalidError(f"Instance {guest.id} is not in network {network_id}.")


def remove_address(work: Work, guest: Guest, address: str) -> None:
    """Take an address from a guest.

    Raises:
        InvalidError: the guest does not have it.
    """
    for row in _of_guest(work, guest):
        held = addresses.held(work, row["id"])
        kept = [one for one in held if one["ip_address"] != address]
        if len(kept) < len(held):
            ports.change(work, row, {"fixed_ips": kept})
            return
    raise InvalidError(f"Unable to find a fixed address {address[:64]} on instance {guest.id}.")


def show(work: Work, port_ids: Collection[str]) -> list[Ref]:
    """Return the ports of guests with all that these want to know, oldest first."""
    rows = _attachable(work, port_ids)
    ids = [row["id"] for row in rows]
    fixed, groups = addresses.fixed_ips(work, ids), groups_of(work, ids)
    table = model.floating_ips
    floating = grouped(work.rows(select(table).where(table.c.port_id.in_(ids))), "port_id")
    names = _names(work, model.networks, {row["network_id"] for row in rows})
    group_names = _names(work, model.groups, {one for found in groups.values() for one in found})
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


def _of_guest(work: Work, guest: Guest) -> list[Ref]:
    rows = _attachable(work, guest.port_ids)
    return [row for row in rows if row["project_id"] == guest.project_id]


def _attachable(work: Work, port_ids: Collection[str]) -> list[Ref]:
    """Return ports, oldest first, except those that a router, load balancer or trunk has taken.

    That can happen to a guest's port after its owner has cleared `device_id`.
    """
    table = model.ports
    is_free = table.c.device_owner.not_in((*OURS, SUBPORT))
    return work.where(table, table.c.id.in_(list(port_ids)), is_free)


def _names(work: Work, table: Table, ids: Iterable[str]) -> dict[str, str]:
    rows = work.rows(select(table.c.id, table.c.name).where(table.c.id.in_(list(ids))))
    return {row["id"]: row["name"] for row in rows}
