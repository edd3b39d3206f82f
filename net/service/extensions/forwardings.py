"""Port forwardings: single TCP or UDP ports of a floating IP that lead to guests."""

from __future__ import annotations

from net import model
from net.errors import BadRequest, FloatingInUse, ForwardingNotFound, TooMany
from net.service import floating
from net.service.floating import FLOATING_IPS
from net.service.kinds import Kind
from net.service.work import Ref, Work

FORWARDINGS = Kind("port forwarding", model.forwardings, lost=ForwardingNotFound)
FORWARDINGS_MAX = 100


def create(work: Work, ref: Ref) -> Ref:
    """Forward ports of a floating IP."""
    if work.count(model.forwardings, floatingip_id=ref["floatingip_id"]) >= FORWARDINGS_MAX:
        raise TooMany("floating IP", FORWARDINGS_MAX, "port forwardings")
    return FORWARDINGS.create(work, _lead(work, {**ref, "id": work.new_id()}))


def change(work: Work, row: Ref, changes: Ref) -> Ref:
    """Change a forwarding."""
    if changes.get("internal_port_id", row["internal_port_id"]) != row["internal_port_id"]:
        changes = {"internal_ip_address": None, **changes}
    return FORWARDINGS.change(work, row, _lead(work, row | changes))


def remove(work: Work, row: Ref) -> None:
    """End a forwarding; with the last one, the floating IP leaves its router."""
    FORWARDINGS.delete(work, row["id"])
    address = FLOATING_IPS.get(work, row["floatingip_id"])
    work.touch("router", address["router_id"])
    is_used = work.count(model.forwardings, floatingip_id=address["id"])
    FLOATING_IPS.change(work, address, {} if is_used else {"router_id": None})


def _lead(work: Work, ref: Ref) -> Ref:
    """Put the floating IP on the router in front of a forwarding's port; return the forwarding."""
    address = FLOATING_IPS.get(work, ref["floatingip_id"])
    if address["port_id"]:
        raise FloatingInUse(address["id"], "is associated with a port")
    ref = ref | _span(ref, "external") | _span(ref, "internal")
    outer, inner = (ref[f"{side}_last"] - ref[f"{side}_first"] for side in ("external", "internal"))
    if inner not in (0, outer):
        raise BadRequest("port_forwarding", "port ranges must be of one size, or lead to one port")
    inside, router_id = floating.way_in(
        work, address, ref["internal_port_id"], ref.get("internal_ip_address")
    )
    table = model.forwardings
    for other in work.where(table, table.c.id != ref["id"], floatingip_id=address["id"]):
        if router_id != address["router_id"]:
            raise BadRequest("port_forwarding", "the floating IP is in use on another router")
        overlaps = (
            other["external_first"] <= ref["external_last"]
            and ref["external_first"] <= other["external_last"]
        )
        if overlaps and other["protocol"] == ref["protocol"]:
            raise BadRequest(
                "port_forwarding", f"A duplicate port forwarding exists: {other['id']}"
            )
    work.touch("router", router_id, address["router_id"])
    FLOATING_IPS.change(work, address, {"router_id": router_id})
    return {**ref, "internal_ip_address": inside}


def _span(ref: Ref, side: str) -> Ref:
    """Return the first and last port of one side, from a port or from a range such as "80:90"."""
    port, span = ref.get(f"{side}_port"), ref.get(f"{side}_port_range")
    if not port and not span and f"{side}_first" in ref:
        return {}
    if bool(port) == bool(span):
        raise BadRequest("port_forwarding", f"name either {side}_port or {side}_port_range")
    ends = [int(text) for text in str(port or span).split(":")]
    if not 0 < ends[0] <= ends[-1] <= 65_535:
        raise BadRequest("port_forwarding", f"{span} is no range of ports")
    return {f"{side}_first": ends[0], f"{side}_last": ends[-1]}
