"""List filters that need other tables, or a column under another name."""

from __future__ import annotations

from collections.abc import Sequence

from sqlalchemy import ColumnElement, String, cast, or_, select

from net import model
from net.api.queries import QUERY_STYLE, Narrow
from net.errors import InvalidInput
from net.service.ip import parse_address
from net.service.sharing import SHARED, granted
from net.service.transaction import Transaction


def by_column(column: ColumnElement[str]) -> Narrow:
    """Return a filter that is a column under another name."""
    return lambda _tx, texts: column.in_(texts)


def by_sharing(column: ColumnElement[str], object_type: str) -> Narrow:
    """Return the filter `shared`, which depends on the caller's project."""

    def narrow(tx: Transaction, texts: Sequence[str]) -> ColumnElement[bool]:
        is_shared = column.in_(granted(tx.caller.project_id, object_type, SHARED))
        values = {QUERY_STYLE.parse_flag("shared", text) for text in texts}
        return or_(*(is_shared if value else ~is_shared for value in values))

    return narrow


def by_segment(name: str) -> Narrow:
    """Return the filter of networks by a provider attribute."""

    def narrow(tx: Transaction, texts: Sequence[str]) -> ColumnElement[bool]:
        tx.check_admin(f"get_network:provider:{name}")
        table = model.segments
        return model.networks.c.id.in_(
            select(table.c.network_id).where(cast(table.c[name], String).in_(texts))
        )

    return narrow


def by_version(_tx: Transaction, texts: Sequence[str]) -> ColumnElement[bool]:
    """Return the condition that a network has a subnet of an IP version."""
    table = model.subnets
    return model.networks.c.id.in_(
        select(table.c.network_id).where(cast(table.c.ip_version, String).in_(texts))
    )


def by_addresses(_tx: Transaction, texts: Sequence[str]) -> ColumnElement[bool]:
    """Return the condition of `fixed_ips=ip_address=10.0.0.5`: any value of each key must match."""
    fixed_ips = model.fixed_ips
    by_key: dict[str, list[ColumnElement[bool]]] = {}
    for text in texts:
        name, _, value = text.partition("=")
        if name == "subnet_id":
            condition = fixed_ips.c.subnet_id == value
        elif name == "ip_address":
            condition = fixed_ips.c.ip_address == str(parse_address(value))
        elif name == "ip_address_substr":
            condition = fixed_ips.c.ip_address.contains(value, autoescape=True)
        else:
            raise InvalidInput(f"'{text[:50]}' is not a valid fixed_ips filter")
        by_key.setdefault(name, []).append(condition)
    return model.ports.c.id.in_(
        select(fixed_ips.c.port_id).where(*(or_(*one) for one in by_key.values()))
    )


def by_link(own: ColumnElement[str], other: ColumnElement[str]) -> Narrow:
    """Return a filter through a link table, given its columns for the resource and the value."""
    (key,) = own.foreign_keys
    return lambda _tx, ids: key.column.in_(select(own).where(other.in_(ids)))
