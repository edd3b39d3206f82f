"""Port forwardings, which map TCP or UDP ports of a floating IP to ports' fixed IPs."""

from __future__ import annotations

from atoll.json_types import Json
from net import model
from net.errors import BadRequest, FloatingInUse, ForwardingNotFound, PortHasFloatingIp, TooMany
from net.model.rows import ForwardingRow
from net.service import floating_ips
from net.service.floating_ips import FLOATING_IPS
from net.service.resource import ResourceType, pick
from net.service.transaction import Transaction

FORWARDINGS = ResourceType("port forwarding", model.forwardings, not_found=ForwardingNotFound)
FORWARDINGS_MAX = 100


def create(tx: Transaction, body: Json) -> ForwardingRow:
    """Create a port forwarding on a floating IP."""
    if tx.count(model.forwardings, floatingip_id=body["floatingip_id"]) >= FORWARDINGS_MAX:
        raise TooMany("floating IP", FORWARDINGS_MAX, "port forwardings")
    return FORWARDINGS.create(tx, _attach(tx, {**body, "id": tx.new_id()}))


def change(tx: Transaction, row: ForwardingRow, changes: Json) -> ForwardingRow:
    """Update a port forwarding."""
    if changes.get("internal_port_id", row["internal_port_id"]) != row["internal_port_id"]:
        changes = {"internal_ip_address": None, **changes}
    return FORWARDINGS.change(tx, row, _attach(tx, row | changes))


def remove(tx: Transaction, row: ForwardingRow) -> None:
    """Delete a port forwarding. After the last one, the floating IP is detached from its router."""
    FORWARDINGS.delete(tx, row["id"])
    address = FLOATING_IPS.get(tx, row["floatingip_id"])
    tx.touch("router", address["router_id"])
    is_used = tx.count(model.forwardings, floatingip_id=address["id"])
    FLOATING_IPS.change(tx, address, {} if is_used else {"router_id": None})


def _attach(tx: Transaction, body: Json) -> Json:
    """Validate a forwarding, attach its floating IP to the right router, and return its columns."""
    address = FLOATING_IPS.get(tx, body["floatingip_id"])
    if address["port_id"]:
        raise FloatingInUse(address["id"], "is associated with a port")
    body = body | _span(body, "external") | _span(body, "internal")
    outer, inner = (
        body[f"{side}_last"] - body[f"{side}_first"] for side in ("external", "internal")
    )
    if inner not in (0, outer):
        raise BadRequest(
            "port_forwarding",
            "the internal port range must be one port or as long as the external one",
        )
    inside, router_id = floating_ips.resolve_target(
        tx, address, body["internal_port_id"], body.get("internal_ip_address")
    )
    table, port_id = model.forwardings, body["internal_port_id"]
    # As in Neutron, an address can get a floating IP after its forwardings, which stay valid.
    if not tx.count(table, id=body["id"], internal_port_id=port_id, internal_ip_address=inside):
        for other_ip in tx.where(model.floating_ips, port_id=port_id, fixed_ip_address=inside):
            raise PortHasFloatingIp(inside, port_id, other_ip["id"])
    target = pick(body, "internal_port_id", "internal_first", "internal_last", "protocol")
    for other in tx.where(table, table.c.id != body["id"], internal_ip_address=inside, **target):
        raise BadRequest("port_forwarding", f"A duplicate port forwarding exists: {other['id']}")
    for other in tx.where(table, table.c.id != body["id"], floatingip_id=address["id"]):
        if router_id != address["router_id"]:
            raise BadRequest("port_forwarding", "the floating IP is in use on another router")
        overlaps = (
            other["external_first"] <= body["external_last"]
            and body["external_first"] <= other["external_last"]
        )
        if overlaps and other["protocol"] == body["protocol"]:
            raise BadRequest(
                "port_forwarding", f"A duplicate port forwarding exists: {other['id']}"
            )
    tx.touch("router", router_id, address["router_id"])
    FLOATING_IPS.change(tx, address, {"router_id": router_id})
    return {**body, "internal_ip_address": inside}


def _span(body: Json, side: str) -> Json:
    """Return the first and last "external" or "internal" port, from a number or "80:90"."""
    port, span = body.get(f"{side}_port"), body.get(f"{side}_port_range")
    if not port and not span and f"{side}_first" in body:
        return {}
    if bool(port) == bool(span):
        raise BadRequest("port_forwarding", f"specify either {side}_port or {side}_port_range")
    ends = [int(text) for text in str(port or span).split(":")]
    if not 0 < ends[0] <= ends[-1] <= 65_535:
        raise BadRequest("port_forwarding", f"{span} is not a valid port range")
    return {f"{side}_first": ends[0], f"{side}_last": ends[-1]}
