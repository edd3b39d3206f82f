"""The queries that all collections take: filters, `fields`, tags, order and pages."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any, TypeAlias
from urllib.parse import urlencode

from sqlalchemy import ColumnElement, Table, func, select

from atoll.booleans import STRICT, parse_boolean
from atoll.failures import InvalidError
from atoll.json_types import Json
from atoll.listing import Listing
from atoll.sql.paging import read_page
from atoll.web import Call
from net import model
from net.service.transaction import Transaction

Narrow: TypeAlias = Callable[[Transaction, Sequence[str]], ColumnElement[bool]] | None
"""Returns the condition of a filter, given its values. None compares with what is shown instead,
for attributes that the tables do not have; a page may then be shorter than its limit."""

_TAGS = ("tags", "tags-any", "not-tags", "not-tags-any")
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
    """Return what a collection can be asked."""
    names = tuple(dict.fromkeys((*_COMMON, *(model.ALIASES.get(name, name) for name in columns))))
    filters = tuple(name for name in names if name not in narrow)
    return Listing(filters=filters, also=("fields", *_TAGS, *narrow), sort=names)


def conditions(
    tx: Transaction, call: Call[Any], table: Table, narrow: Mapping[str, Narrow]
) -> Iterator[ColumnElement[bool]]:
    """Yield what a query asks for besides columns."""
    query = call.request.query_params
    for name, condition in narrow.items():
        if condition and name in query:
            yield condition(tx, query.getlist(name))
    for name in _TAGS:
        if name in query:
            yield _tagged(table, name, set(",".join(query.getlist(name)).split(",")))


def page(
    tx: Transaction, call: Call[Any], table: Table, narrowed: Iterable[ColumnElement[bool]]
) -> tuple[list[Json], list[Json]]:
    """Return the rows that a query asks for, and the links to the pages next to them."""
    asked, is_back = call.page, flag(call, "page_reverse")
    order = {_COLUMNS.get(name, name): descends != is_back for name, descends in asked.sort}
    order.setdefault("id", is_back)
    filters = tuple(replace(one, name=_COLUMNS.get(one.name, one.name)) for one in asked.filters)
    if any(name == "host" for name in (*order, *(one.name for one in filters))):
        tx.check_admin("get_port:binding:host_id")
    found = read_page(
        tx.connection,
        select(table).where(*narrowed),
        table,
        replace(asked, filters=filters, sort=tuple(order.items())),
    )
    rows = [dict(row) for row in found.entries][:: -1 if is_back else 1]
    before, after = (
        (found.next_marker, asked.marker) if is_back else (asked.marker, found.next_marker)
    )
    links = [_link(call, "next", marker=rows[-1]["id"])] if rows and after else []
    if rows and before:
        links.append(_link(call, "previous", marker=rows[0]["id"], page_reverse="True"))
    return rows, links


def filtered(call: Call[Any], narrow: Mapping[str, Narrow], shown: list[Json]) -> list[Json]:
    """Return the resources whose computed attributes are as a query asks."""
    for name, condition in narrow.items():
        wanted = {text.lower() for text in call.request.query_params.getlist(name)}
        if wanted and condition is None:
            shown = [one for one in shown if str(one.get(name)).lower() in wanted]
    return shown


def chosen(call: Call[Any], ref: Json) -> Json:
    """Return the attributes that a query asks for; by default all."""
    wanted = call.request.query_params.getlist("fields")
    return {name: ref[name] for name in wanted if name in ref} if any(wanted) else ref


def flag(call: Call[Any], name: str) -> bool:
    """Return whether a query switches something on."""
    return truth(call.request.query_params.get(name, "false"))


def truth(text: str) -> bool:
    """Return the value of a query that is true or false."""
    if (value := parse_boolean(text, STRICT)) is None:
        raise InvalidError(f"{text[:50]!r} cannot be converted to boolean.")
    return value


def _link(call: Call[Any], relation: str, **place: str) -> Json:
    scope, query = call.request.scope, call.request.query_params.multi_items()
    kept = [one for one in query if one[0] not in ("marker", "page_reverse")]
    path = scope["path"].removeprefix(scope.get("root_path", ""))
    return {"rel": relation, "href": call.url(f"{path}?{urlencode([*kept, *place.items()])}")}


def _tagged(table: Table, name: str, tags: set[str]) -> ColumnElement[bool]:
    """Return the condition that resources have all of some tags, or any, or not."""
    matches = select(func.count()).where(
        model.tags.c.resource_id == table.c.id, model.tags.c.tag.in_(tags)
    )
    has = matches.scalar_subquery() >= (1 if name.endswith("any") else len(tags))
    return ~has if name.startswith("not-") else has
