"""The query parameters that all collections accept: filters, `fields`, tags, sorting and paging."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any, TypeAlias

from sqlalchemy import ColumnElement, Table

from atoll.json_types import Json
from atoll.listing import TAG_FILTERS, Listing
from atoll.sql.paging import tag_condition
from atoll.web import Call, QueryStyle
from net import model
from net.model.rows import ResourceT
from net.service.resource import ResourceType
from net.service.transaction import Transaction

Narrow: TypeAlias = Callable[[Transaction, Sequence[str]], ColumnElement[bool]] | None
"""Builds a filter's SQL condition from its values. None means that the attribute is computed and is
compared in the API view instead; a page may then be shorter than its limit.
"""

QUERY_STYLE = QueryStyle(invalid_flag="{value!r} cannot be converted to boolean.")

_COMMON = (
    "id",
    "name",
    "description",
    "project_id",
    "tenant_id",
    "revision_number",
    "created_at",
    "updated_at",
)
_COLUMNS = {"tenant_id": "project_id"} | {alias: name for name, alias in model.ALIASES.items()}


def listing(columns: Iterable[str], narrow: Mapping[str, Narrow]) -> Listing:
    """Return the filters and sort keys of a collection."""
    names = tuple(dict.fromkeys((*_COMMON, *(model.ALIASES.get(name, name) for name in columns))))
    filters = tuple(name for name in names if name not in narrow)
    return Listing(
        filters=filters, also=("fields", *TAG_FILTERS, *narrow), sort=names, columns=_COLUMNS
    )


def conditions(
    tx: Transaction, call: Call[Any], table: Table, narrow: Mapping[str, Narrow]
) -> Iterator[ColumnElement[bool]]:
    """Yield the SQL conditions for a request's tag filters and filters that are not columns."""
    query = call.query
    for name, condition in narrow.items():
        if condition and name in query:
            yield condition(tx, query.getlist(name))
    for tag_filter in query.tag_filters():
        yield tag_condition(tag_filter, model.tags.c.tag, model.tags.c.resource_id == table.c.id)


def page(
    tx: Transaction,
    call: Call[Any],
    kind: ResourceType[ResourceT],
    narrowed: Iterable[ColumnElement[bool]],
) -> tuple[Sequence[ResourceT], list[Json]]:
    """Return the requested page of rows, and the links to the adjacent pages."""
    requested, is_back = call.page, call.query.flag("page_reverse")
    order = {name: descends != is_back for name, descends in requested.sort}
    order.setdefault("id", is_back)
    if any(name == "host" for name in (*order, *(one.name for one in requested.filters))):
        tx.check_admin("get_port:binding:host_id")
    rows, has_more = kind.page(tx, replace(requested, sort=tuple(order.items())), *narrowed)
    rows = rows[::-1] if is_back else rows
    before, after = (
        (has_more, bool(requested.marker)) if is_back else (bool(requested.marker), has_more)
    )
    links = []
    if rows and after:
        url = call.page_url(marker=rows[-1]["id"], page_reverse=None)
        links.append({"rel": "next", "href": url})
    if rows and before:
        url = call.page_url(marker=rows[0]["id"], page_reverse="True")
        links.append({"rel": "previous", "href": url})
    return rows, links


def filtered(call: Call[Any], narrow: Mapping[str, Narrow], views: list[Json]) -> list[Json]:
    """Return the views whose computed attributes match the request's filters."""
    for name, condition in narrow.items():
        values = {text.lower() for text in call.query.getlist(name)}
        if values and condition is None:
            views = [one for one in views if str(one.get(name)).lower() in values]
    return views
