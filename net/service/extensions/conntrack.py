"""Conntrack helpers, which let protocols with a second connection (FTP, TFTP, SIP) pass NAT."""

from __future__ import annotations

from atoll.json_types import Json
from net import model
from net.errors import AlreadyExists, HelperNotFound, InvalidInput, TooMany
from net.model.rows import ConntrackHelperRow
from net.protocol.networks import HELPERS_MAX
from net.service.resource import ResourceType, pick
from net.service.transaction import Transaction

HELPERS = ResourceType("conntrack helper", model.conntrack_helpers, not_found=HelperNotFound)

_PROTOCOLS = {"ftp": ("tcp",), "tftp": ("udp",), "sip": ("tcp", "udp")}


def create(tx: Transaction, body: Json) -> ConntrackHelperRow:
    """Add a conntrack helper to a router."""
    if tx.count(HELPERS.table, router_id=body["router_id"]) >= HELPERS_MAX:
        raise TooMany("router", HELPERS_MAX, "conntrack helpers")
    return _checked(tx, HELPERS.create(tx, body))


def change(tx: Transaction, row: ConntrackHelperRow, changes: Json) -> ConntrackHelperRow:
    """Update a conntrack helper."""
    return _checked(tx, HELPERS.change(tx, row, changes))


def remove(tx: Transaction, row: ConntrackHelperRow) -> None:
    """Delete a conntrack helper."""
    HELPERS.remove(tx, row)
    tx.touch("router", row["router_id"])


def _checked(tx: Transaction, row: ConntrackHelperRow) -> ConntrackHelperRow:
    if row["protocol"] not in _PROTOCOLS[row["helper"]]:
        raise InvalidInput(f"the helper {row['helper']} does not support {row['protocol']}")
    if tx.count(HELPERS.table, **pick(row, "router_id", "protocol", "port")) > 1:
        raise AlreadyExists("conntrack helper for this port")
    tx.touch("router", row["router_id"])
    return row
