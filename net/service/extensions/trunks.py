"""Trunks: one interface of a guest that carries the frames of several ports, told apart by VLAN."""

from __future__ import annotations

from collections.abc import Sequence

from sqlalchemy import delete, insert, select

from net import model
from net.errors import (
    DuplicateSubport,
    InvalidInput,
    PortInUse,
    SubportNotFound,
    TrunkDisabled,
    TrunkNotFound,
)
from net.service import ports
from net.service.kinds import Kind, grouped, picked, standard
from net.service.networks import NETWORKS
from net.service.owners import OURS, SUBPORT
from net.service.ports import PORTS
from net.service.work import Ref, Work

TRUNKS = Kind("trunk", model.trunks, lost=TrunkNotFound)


def create(work: Work, ref: Ref) -> Ref:
    """Make a trunk of a port."""
    work.check_quota("trunk", model.trunks, ref["project_id"])
    parent = PORTS.own(work, ref["port_id"])
    ports.check_no_trunk(work, parent)
    if parent["device_owner"] in OURS:
        raise PortInUse(parent["id"], parent["network_id"], parent["device_id"])
    row = TRUNKS.create(work, ref)
    for subport in ref.get("sub_ports") or ():
        _add(work, row, subport)
    return row


def remove(work: Work, row: Ref) -> None:
    """Delete a trunk; its ports stay."""
    for subport in work.where(model.subports, trunk_id=row["id"]):
        release(work, row, subport["port_id"])
    TRUNKS.delete(work, row["id"])


def add_subports(work: Work, row: Ref, ref: Ref) -> Ref:
    """Add subports to a trunk."""
    _check_enabled(row)
    for subport in ref["sub_ports"]:
        _add(work, row, subport)
    return show(work, [TRUNKS.change(work, row, {})])[0]


def remove_subports(work: Work, row: Ref, ref: Ref) -> Ref:
    """Take subports from a trunk."""
    _check_enabled(row)
    for subport in ref["sub_ports"]:
        release(work, row, subport["port_id"])
    return show(work, [TRUNKS.change(work, row, {})])[0]


def get_subports(work: Work, row: Ref, _ref: Ref) -> Ref:
    """List the subports of a trunk."""
    return picked(show(work, [row])[0], "sub_ports")


def release(work: Work, row: Ref, port_id: str) -> None:
    """Make a subport a port like any other."""
    if not work.execute(
        delete(model.subports).filter_by(trunk_id=row["id"], port_id=port_id)
    ).rowcount:
        raise SubportNotFound(port_id, row["id"])
    ports.store(
        work,
        PORTS.get(work, port_id),
        dict.fromkeys(("device_owner", "device_id", "host", "inactive_host"), ""),
    )
    work.touch("network", PORTS.get(work, row["port_id"])["network_id"])


def show(work: Work, rows: Sequence[Ref]) -> list[Ref]:
    """Return trunks as Neutron shows them."""
    table = model.subports
    statement = select(table).where(table.c.trunk_id.in_([row["id"] for row in rows]))
    children = grouped(
        work.rows(statement.order_by(table.c.segmentation_id)), "trunk_id", keeps_key=False
    )
    parents = work.by_id(model.ports, (row["port_id"] for row in rows))
    is_child = model.ports.c.device_id.in_(children)
    failed = work.where(model.ports, is_child, device_owner=SUBPORT, status="ERROR")
    degraded = {port["device_id"]: "DEGRADED" for port in failed}
    return [
        {
            **shown,
            "status": degraded.get(shown["id"], parents[shown["port_id"]]["status"]),
            "sub_ports": children[shown["id"]],
        }
        for shown in standard(work, rows, "port_id", "admin_state_up")
    ]


def _check_enabled(row: Ref) -> None:
    """A trunk that is administratively down is locked against changes; its frames still pass."""
    if not row["admin_state_up"]:
        raise TrunkDisabled(row["id"])


def _add(work: Work, row: Ref, subport: Ref) -> None:
    parent, port = PORTS.get(work, row["port_id"]), PORTS.own(work, subport["port_id"])
    ports.check_no_trunk(work, port)
    if port["device_id"]:
        raise PortInUse(port["id"], port["network_id"], port["device_id"])
    inner, outer = (NETWORKS.get(work, one["network_id"])["mtu"] for one in (port, parent))
    if inner > outer:
        raise InvalidInput(f"the MTU {inner} of subport {port['id']} exceeds the trunk's, {outer}")
    vlan = subport.get("segmentation_id")
    if subport.get("segmentation_type") == "inherit":
        found = work.where(model.segments, network_id=port["network_id"], network_type="vlan")
        vlan = found[0]["segmentation_id"] if found else None
    if vlan is None:
        raise InvalidInput(f"subport {port['id']} needs a segmentation_id, or a VLAN to inherit")
    tag = {"trunk_id": row["id"], "segmentation_type": "vlan", "segmentation_id": vlan}
    if work.count(model.subports, **tag):
        raise DuplicateSubport(vlan, row["id"])
    work.execute(insert(model.subports), [{"port_id": port["id"], **tag}])
    ports.store(
        work,
        port,
        {
            "device_owner": SUBPORT,
            "device_id": row["id"],
            **picked(parent, "host", "inactive_host"),
        },
    )
    work.touch("network", parent["network_id"])
