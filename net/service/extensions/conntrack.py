"""Conntrack helpers: a router follows protocols that open a second connection through its NAT."""

from __future__ import annotations

from net import model
from net.errors import AlreadyThere, HelperNotFound, InvalidInput, TooMany
from net.service.kinds import Kind, picked
from net.service.work import Ref, Work
from net.wanted import HELPERS_MAX

HELPERS = Kind("conntrack helper", model.conntrack_helpers, lost=HelperNotFound)

_PROTOCOLS = {"ftp": ("tcp",), "tftp": ("udp",), "sip": ("tcp", "udp")}


def create(work: Work, ref: Ref) -> Ref:
    """Have a helper follow the connections to a port."""
    if work.count(HELPERS.table, router_id=ref["router_id"]) >= HELPERS_MAX:
        raise TooMany("router", HELPERS_MAX, "conntrack helpers")
    return _checked(work, HELPERS.create(work, ref))


def change(work: Work, row: Ref, changes: Ref) -> Ref:
    """Change a helper."""
    return _checked(work, HELPERS.change(work, row, changes))


def remove(work: Work, row: Ref) -> None:
    """Take a helper from its router."""
    HELPERS.remove(work, row)
    work.touch("router", row["router_id"])


def _checked(work: Work, row: Ref) -> Ref:
    if row["protocol"] not in _PROTOCOLS[row["helper"]]:
        raise InvalidInput(f"the helper {row['helper']} is not for {row['protocol']}")
    if work.count(HELPERS.table, **picked(row, "router_id", "protocol", "port")) > 1:
        raise AlreadyThere("conntrack helper for this port")
    work.touch("router", row["router_id"])
    return row
