"""Conntrack helpers: a router follows protocols that open a second connection through its NAT."""

from __future__ import annotations

from atoll.json_types import Json
from net import model
from net.errors import AlreadyThere, HelperNotFound, InvalidInput, TooMany
from net.protocol.networks import HELPERS_MAX
from net.service.resource import Kind, picked
from net.service.transaction import Transaction

HELPERS = Kind("conntrack helper", model.conntrack_helpers, lost=HelperNotFound)

_PROTOCOLS = {"ftp": ("tcp",), "tftp": ("udp",), "sip": ("tcp", "udp")}


def create(tx: Transaction, ref: Json) -> Json:
    """Have a helper follow the connections to a port."""
    if tx.count(HELPERS.table, router_id=ref["router_id"]) >= HELPERS_MAX:
        raise TooMany("router", HELPERS_MAX, "conntrack helpers")
    return _checked(tx, HELPERS.create(tx, ref))


def change(tx: Transaction, row: Json, changes: Json) -> Json:
    """Change a helper."""
    return _checked(tx, HELPERS.change(tx, row, changes))


def remove(tx: Transaction, row: Json) -> None:
    """Take a helper from its router."""
    HELPERS.remove(tx, row)
    tx.touch("router", row["router_id"])


def _checked(tx: Transaction, row: Json) -> Json:
    if row["protocol"] not in _PROTOCOLS[row["helper"]]:
        raise InvalidInput(f"the helper {row['helper']} is not for {row['protocol']}")
    if tx.count(HELPERS.table, **picked(row, "router_id", "protocol", "port")) > 1:
        raise AlreadyThere("conntrack helper for this port")
    tx.touch("router", row["router_id"])
    return row
