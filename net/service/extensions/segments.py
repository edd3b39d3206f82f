"""Network segments and provider attributes: how a network's frames travel between hosts.

A host uses the first segment of a network that it can reach. If there are several, the operator
must bridge them outside the cloud.
"""

from __future__ import annotations

from collections.abc import Sequence

from sqlalchemy import select

from atoll.json_types import Json
from net import model
from net.errors import (
    InvalidInput,
    NetworkNotFound,
    SegmentInUse,
    SegmentNotFound,
    SegmentTaken,
)
from net.model.rows import SegmentRow
from net.service.extensions.segment_ranges import ID_MAX, free_id
from net.service.owners import DHCP
from net.service.resource import ResourceType, group_by, standard_view
from net.service.transaction import Transaction

SEGMENTS = ResourceType("segment", model.segments, not_found=SegmentNotFound)
ATTRIBUTES = ("network_type", "physical_network", "segmentation_id")
PHYSICAL = ("flat", "vlan")


def requested_by(network: Json) -> list[Json]:
    """Return the segments that a network's request body asks for; by default one VXLAN segment."""
    single = {name: network[name] for name in ATTRIBUTES if network.get(name)}
    if single and network.get("segments"):
        raise InvalidInput("Segments and provider values cannot both be set")
    requested: list[Json] = network.get("segments") or [single or {"network_type": "vxlan"}]
    if not all(one.get("network_type") for one in requested):
        raise InvalidInput("network_type required")
    return requested


def create(tx: Transaction, body: Json) -> SegmentRow:
    """Add a segment to a network."""
    if not tx.count(model.networks, id=body["network_id"]):
        raise NetworkNotFound(body["network_id"])
    others = of_network(tx, body["network_id"])
    columns = {"project_id": "", "ordinal": others[-1]["ordinal"] + 1 if others else 0}
    tx.touch("network", body["network_id"])
    return SEGMENTS.create(tx, body | columns | _checked(tx, body))


def remove(tx: Transaction, row: SegmentRow) -> None:
    """Delete a segment, unless its network has ports other than the DHCP port."""
    ports = model.ports
    if tx.exists(ports.c.network_id == row["network_id"], ports.c.device_owner != DHCP):
        raise SegmentInUse(row["id"])
    SEGMENTS.delete(tx, row["id"])
    tx.touch("network", row["network_id"])


def change_of_network(tx: Transaction, network_id: str, changes: Json) -> None:
    """Apply changed provider attributes to a network's only segment."""
    provider = {name: changes[name] for name in ATTRIBUTES if changes.get(name)}
    if not provider:
        return
    tx.check_admin("update_network:provider")
    existing = of_network(tx, network_id)
    if len(existing) != 1:
        raise InvalidInput("only a network with one segment has provider attributes")
    if existing[0] | provider != existing[0]:
        SEGMENTS.change(tx, existing[0], _checked(tx, existing[0] | provider))


def of_network(tx: Transaction, network_id: str) -> list[SegmentRow]:
    """Return the segments of a network, the preferred one first."""
    return sorted(tx.where(model.segments, network_id=network_id), key=lambda one: one["ordinal"])


def of_networks(tx: Transaction, ids: Sequence[str]) -> dict[str, Json]:
    """Return the provider attributes of networks."""
    table, by_network = model.segments, {}
    rows = tx.rows(select(table).where(table.c.network_id.in_(ids)).order_by(table.c.ordinal))
    for id_, own in group_by(rows, "network_id").items():
        views = [{f"provider:{name}": one[name] for name in ATTRIBUTES} for one in own]
        by_network[id_] = views[0] if len(views) == 1 else {"segments": views}
    return by_network


def show(tx: Transaction, rows: Sequence[SegmentRow]) -> list[Json]:
    """Return segments as Neutron shows them."""
    return standard_view(tx, rows, "network_id", *ATTRIBUTES)


def _checked(tx: Transaction, body: Json) -> Json:
    """Validate a segment, and allocate its segmentation id or check that it is free."""
    type_, physical, number = (
        body["network_type"],
        body.get("physical_network") or None,
        body.get("segmentation_id"),
    )
    if (type_ in PHYSICAL) != bool(physical):
        raise InvalidInput(
            f"physical_network {'prohibited' if physical else 'required'} for {type_} network"
        )
    if physical and not any(physical in one["physical_networks"] for one in tx.where(model.hosts)):
        raise InvalidInput(f"physical_network '{physical}' unknown for {type_} provider network")
    if number is not None and not 1 <= number <= ID_MAX.get(type_, 0):
        raise InvalidInput(f"segmentation_id {number} is out of range for {type_} provider network")
    medium = {"network_type": type_, "physical_network": physical}
    if number is None and type_ in ID_MAX:
        (network,) = tx.where(model.networks, id=body["network_id"])
        number = free_id(tx, medium, network["project_id"])
    elif type_ != "local" and tx.count(model.segments, **medium, segmentation_id=number):
        raise SegmentTaken(" ".join(str(one) for one in (type_, physical, number) if one))
    return {**medium, "segmentation_id": number}
