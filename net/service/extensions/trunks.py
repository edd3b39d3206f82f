"""Trunks: a guest's interface that also carries the frames of subports, tagged by VLAN."""

from __future__ import annotations

from collections.abc import Sequence

from sqlalchemy import delete, insert, select

from atoll.json_types import Json
from net import model
from net.errors import (
    DuplicateSubport,
    InvalidInput,
    PortInUse,
    SubportMtuTooLarge,
    SubportNotFound,
    TrunkDisabled,
    TrunkNotFound,
)
from net.model.rows import TrunkRow
from net.service import ports
from net.service.networks import NETWORKS
from net.service.owners import SERVICE_OWNERS, SUBPORT
from net.service.ports import PORTS
from net.service.resource import ResourceType, group_by, pick, standard_view
from net.service.transaction import Transaction

TRUNKS = ResourceType("trunk", model.trunks, not_found=TrunkNotFound)


def create(tx: Transaction, body: Json) -> TrunkRow:
    """Create a trunk on a parent port."""
    tx.check_quota("trunk", model.trunks, body["project_id"])
    _check_tags(body.get("sub_ports") or ())
    parent = PORTS.get_owned(tx, body["port_id"])
    ports.check_no_trunk(tx, parent)
    if parent["device_owner"] in SERVICE_OWNERS:
        raise PortInUse(parent["id"], parent["network_id"], parent["device_id"])
    row = TRUNKS.create(tx, body)
    for subport in body.get("sub_ports") or ():
        _add(tx, row, subport)
    return row


def remove(tx: Transaction, row: TrunkRow) -> None:
    """Delete a trunk; its ports are kept."""
    for subport in tx.where(model.subports, trunk_id=row["id"]):
        release(tx, row, subport["port_id"])
    TRUNKS.delete(tx, row["id"])


def add_subports(tx: Transaction, row: TrunkRow, body: Json) -> Json:
    """Add subports to a trunk."""
    _check_enabled(row)
    _check_tags(body["sub_ports"])
    for subport in body["sub_ports"]:
        _add(tx, row, subport)
    return show(tx, [TRUNKS.change(tx, row, {})])[0]


def remove_subports(tx: Transaction, row: TrunkRow, body: Json) -> Json:
    """Remove subports from a trunk."""
    _check_enabled(row)
    for subport in body["sub_ports"]:
        release(tx, row, subport["port_id"])
    return show(tx, [TRUNKS.change(tx, row, {})])[0]


def get_subports(tx: Transaction, row: TrunkRow, _body: Json) -> Json:
    """List the subports of a trunk."""
    return pick(show(tx, [row])[0], "sub_ports")


def release(tx: Transaction, row: TrunkRow, port_id: str) -> None:
    """Remove a subport from its trunk, and unbind it."""
    if not tx.execute(
        delete(model.subports).filter_by(trunk_id=row["id"], port_id=port_id)
    ).rowcount:
        raise SubportNotFound(port_id, row["id"])
    ports.store(
        tx,
        PORTS.get(tx, port_id),
        dict.fromkeys(("device_owner", "device_id", "host", "inactive_host"), ""),
    )
    tx.touch("network", PORTS.get(tx, row["port_id"])["network_id"])


def show(tx: Transaction, rows: Sequence[TrunkRow]) -> list[Json]:
    """Return trunks as Neutron shows them."""
    table = model.subports
    statement = select(table).where(table.c.trunk_id.in_([row["id"] for row in rows]))
    children = group_by(tx.rows(statement.order_by(table.c.segmentation_id)), "trunk_id")
    names = ("port_id", "segmentation_type", "segmentation_id")
    parents = tx.by_id(model.ports, (row["port_id"] for row in rows))
    is_child = model.ports.c.device_id.in_(children)
    failed = tx.where(model.ports, is_child, device_owner=SUBPORT, status="ERROR")
    degraded = {port["device_id"]: "DEGRADED" for port in failed}
    return [
        {
            **view,
            "status": degraded.get(view["id"], parents[view["port_id"]]["status"]),
            "sub_ports": [pick(child, *names) for child in children[view["id"]]],
        }
        for view in standard_view(tx, rows, "port_id", "admin_state_up")
    ]


def _check_enabled(row: TrunkRow) -> None:
    """A trunk that is administratively down is locked against changes; its frames still pass."""
    if not row["admin_state_up"]:
        raise TrunkDisabled(row["id"])


def _check_tags(subports: Sequence[Json]) -> None:
    """Check that new subports have distinct segmentation ids, unless they inherit them."""
    tagged = [one for one in subports if one.get("segmentation_type") != "inherit"]
    for subport in tagged:
        if not subport.get("segmentation_id"):
            raise InvalidInput(f"subport {subport['port_id']} needs a segmentation_id")
    if len({subport["segmentation_id"] for subport in tagged}) < len(tagged):
        raise InvalidInput("two subports have the same segmentation_id")


def _add(tx: Transaction, row: TrunkRow, subport: Json) -> None:
    parent, port = PORTS.get(tx, row["port_id"]), PORTS.get_owned(tx, subport["port_id"])
    ports.check_no_trunk(tx, port)
    if port["device_id"]:
        raise PortInUse(port["id"], port["network_id"], port["device_id"])
    inner, outer = (NETWORKS.get(tx, one["network_id"])["mtu"] for one in (port, parent))
    if inner > outer:
        raise SubportMtuTooLarge(inner, port["id"], outer)
    vlan = subport.get("segmentation_id")
    if subport.get("segmentation_type") == "inherit":
        vlans = tx.where(model.segments, network_id=port["network_id"], network_type="vlan")
        vlan = vlans[0]["segmentation_id"] if vlans else None
    if vlan is None:
        raise InvalidInput(f"subport {port['id']} needs a segmentation_id, or a VLAN to inherit")
    tag = {"trunk_id": row["id"], "segmentation_type": "vlan", "segmentation_id": vlan}
    if tx.count(model.subports, **tag):
        raise DuplicateSubport(vlan, row["id"])
    tx.execute(insert(model.subports), [{"port_id": port["id"], **tag}])
    ports.store(
        tx,
        port,
        {
            "device_owner": SUBPORT,
            "device_id": row["id"],
            **pick(parent, "host", "inactive_host"),
        },
    )
    tx.touch("network", parent["network_id"])
