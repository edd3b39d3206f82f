"""Applies the filters, order and marker that a client gave to a listing."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Any

from sqlalchemy import (
    ColumnElement,
    Connection,
    RowMapping,
    Select,
    Table,
    and_,
    case,
    func,
    literal,
    or_,
    select,
)

from atoll.failures import InvalidError
from atoll.listing import OPERATORS, Filter, Page, TagFilter

_TRUE, _FALSE = ("true", "1", "yes", "on", "t"), ("false", "0", "no", "off", "f", "")


@dataclass(frozen=True, slots=True)
class Rows:
    """A page of a listing.

    Attributes:
        entries: the rows.
        next_marker: marker of the next page; empty on the last page.
    """

    entries: Sequence[RowMapping]
    next_marker: str


def read_page(connection: Connection, query: Select[Any], table: Table, page: Page) -> Rows:
    """Return a page of what a query selects.

    Args:
        connection: within a transaction.
        query: selects at least the table's ``id``; it must be limited to rows that the caller may
            see.
        table: the table that the page's filters and order refer to. A filter may also name a value
            in the table's JSON column `extra`.
        page: the requested page.

    Raises:
        InvalidError: a value does not fit its column, or there is no row with the marker's id.
    """
    query = narrowed(connection, query, table, page)
    rows = connection.execute(query.limit(page.limit + 1)).mappings().all()
    entries = rows[: page.limit]
    return Rows(entries, str(entries[-1]["id"]) if len(rows) > page.limit else "")


def narrowed(connection: Connection, query: Select[Any], table: Table, page: Page) -> Select[Any]:
    """Return a query with a page's filters and order, but without its limit; see `read_page`."""
    for one in page.filters:
        column = table.c[one.name] if one.name in table.c else table.c.extra[one.name].as_string()
        query = query.where(_condition(column, one))
    order = _order(table, page)
    if page.marker:
        query = query.where(_after(connection, table, order, page.marker))
    return query.order_by(*(key.desc() if descends else key.asc() for key, descends in order))


def tag_condition(
    tag_filter: TagFilter, tag: ColumnElement[str], is_of_row: ColumnElement[bool]
) -> ColumnElement[bool]:
    """Return the condition of a tag filter.

    Args:
        tag_filter: from the query.
        tag: the tag's column in a table with one row for each resource and tag.
        is_of_row: joins that table to the listed one.
    """
    count = select(func.count()).where(is_of_row, tag.in_(set(tag_filter.tags)))
    has_enough = count.scalar_subquery() >= tag_filter.count_min
    return ~has_enough if tag_filter.is_negated else has_enough


def by_name(page: Page, table: Table) -> Page:
    """Return a page sorted by name, unless it has another order."""
    return page if page.sort or "name" not in table.c else replace(page, sort=(("name", False),))


def _order(table: Table, page: Page) -> list[tuple[ColumnElement[Any], bool]]:
    """Return the sort keys. The id is the last one, so the order is total. Nulls come last."""
    order: list[tuple[ColumnElement[Any], bool]] = []
    for name, descends in page.sort:
        if table.c[name].nullable:
            order.append((case((table.c[name].is_(None), 1), else_=0), False))
        order.append((table.c[name], descends))
    return [*order, (table.c.id, False)]


def _after(
    connection: Connection, table: Table, order: list[tuple[ColumnElement[Any], bool]], marker: str
) -> ColumnElement[bool]:
    """Return the condition that selects the rows after the one with the marker's id."""
    keys = [key for key, _ in order]
    row = connection.execute(select(*keys).where(table.c.id == marker)).first()
    if row is None:
        raise InvalidError(f"Invalid marker: there is no {marker[:64]!r}.")
    ways = []
    for index, (key, descends) in enumerate(order):
        same = [keys[i].is_not_distinct_from(row[i]) for i in range(index)]
        if row[index] is not None:
            value = literal(row[index], key.type)  # a bare True or False has no order in SQLAlchemy
            ways.append(and_(*same, key < value if descends else key > value))
    return or_(*ways)


def _condition(column: ColumnElement[Any], one: Filter) -> ColumnElement[bool]:
    if one.operator in OPERATORS:
        compare = getattr(column, one.operator)
        return or_(*(compare(value, autoescape=True) for value in one.values))
    values = [_read(column, value) for value in one.values]
    match one.operator:
        case "eq" | "in":
            return column.in_(values)
        case "neq":
            return column.not_in(values)
        case "gt":
            return column > values[-1]
        case "gte":
            return column >= values[-1]
        case "lt":
            return column < values[-1]
        case _:
            return column <= values[-1]


def _read(column: ColumnElement[Any], text: str) -> object:
    """Return a value from the query, converted to the column's type."""
    kind = column.type.python_type
    try:
        if kind is bool:
            if text.lower() in _TRUE:
                return True
            if text.lower() in _FALSE:
                return False
            raise ValueError("no truth")
        return datetime.fromisoformat(text) if kind is datetime else kind(text)
    except (ValueError, OverflowError) as error:
        name = getattr(column, "name", "filter")
        raise InvalidError(f"Invalid value {text[:50]!r} for {name}.") from error
