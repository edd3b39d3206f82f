"""Listings as Cinder has them: its filters, the newest first, `offset`, and `with_count`."""

from __future__ import annotations

import ast
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import UTC
from typing import Any

from sqlalchemy import ColumnElement, Select, Table, func, select

from atoll.failures import InvalidError
from atoll.json_types import Json
from atoll.listing import Listing, Page, next_query
from atoll.sql.paging import narrowed
from atoll.times import parse_datetime
from atoll.web import Call
from volume.api.calls import flag, sees_all, since
from volume.errors import MissingError
from volume.service.transaction import Transaction

_COLUMNS = {
    "availability_zone": "zone",
    "bootable": "is_bootable",
    "consistencygroup_id": "group_id",
    "data_timestamp": "data_at",
    "display_name": "name",
    "glance_metadata": "image_metadata",
    "instance_id": "server_id",
    "size": "size_gib",
}
"""Cinder's name of what can be asked for → ours."""
_DICTIONARIES = ("metadata", "glance_metadata", "extra_specs")
_TIMES = ("created_at", "updated_at")
_FILTER_LENGTH_MAX = 3000
_DIGITS_MAX = 10


@dataclass(frozen=True, slots=True)
class Lister:
    """Lists the rows of a table.

    Attributes:
        plural: the member of the answer.
        table: has the rows.
        filters: in Cinder's names. All but dictionaries are sort keys, too.
        also: parameters that the handler reads.
        newest: the column of the default order.
    """

    plural: str
    table: Table
    filters: tuple[str, ...]
    also: tuple[str, ...] = ()
    newest: str = "created_at"

    def answer(
        self,
        tx: Transaction,
        call: Call[Any],
        show: Callable[[Json], Json],
        *only: ColumnElement[bool],
    ) -> Json:
        """Return the page that a request asks for, of the rows that the caller sees.

        Raises:
            InvalidError: there is no such filter or order.
            MissingError: there is no such marker.
        """
        table, page = self.table, self._page(call)
        if page.marker and not tx.find(table, page.marker):
            raise MissingError("Marker", page.marker[:64])
        query = self._seen(tx, call, select(table).where(*only))
        limit = 0 if call.request.query_params.get("limit") == "0" else page.limit
        ordered = narrowed(tx.connection, query, table, page)
        rows = tx.rows(ordered.offset(number(call, "offset")).limit(limit))
        answer: Json = {self.plural: [show(row) for row in rows]}
        if rows and len(rows) == limit:
            asked = [one for one in call.request.query_params.multi_items() if one[0] != "offset"]
            base = str(call.next_url(rows[-1]["id"])).partition("?")[0]
            href = f"{base}?{next_query(asked, rows[-1]['id'])}"
            answer[f"{self.plural}_links"] = [{"rel": "next", "href": href}]
        if since(call, 45) and flag(call, "with_count"):
            whole = narrowed(tx.connection, query, table, Page(page.filters)).subquery()
            answer["count"] = tx.connection.scalar(select(func.count()).select_from(whole))
        return answer

    def _seen(self, tx: Transaction, call: Call[Any], query: Select[Any]) -> Select[Any]:
        columns = self.table.c
        if "project_id" in columns and not sees_all(tx, call):
            query = query.where(columns.project_id == tx.caller.project_id)
        if "consumes_quota" in call.request.query_params and not flag(call, "consumes_quota"):
            query = query.where(columns.id.is_(None))  # all that users see counts
        for name in _DICTIONARIES:
            if wanted := dictionary(call, name).items():  # no JSON path takes every key
                pairs = query.with_only_columns(columns.id, columns[_COLUMNS.get(name, name)])
                ids = [id_ for id_, has in tx.connection.execute(pairs) if wanted <= has.items()]
                query = query.where(columns.id.in_(ids))
        return query

    def _page(self, call: Call[Any]) -> Page:
        names = [_COLUMNS.get(one, one) for one in self.filters if one not in _DICTIONARIES]
        names += [one for one in ("id", "project_id", *_TIMES) if one in self.table.c]
        others = (one for one in self.filters if one in _DICTIONARIES)
        also = ("all_tenants", "offset", "with_count", *others, *self.also)
        query = [one for pair in call.request.query_params.multi_items() for one in _ours(*pair)]
        if not {"sort", "sort_dir"} & dict(query).keys():
            query.append(("sort_dir", "desc"))
        if "size" in call.request.query_params:
            number(call, "size")
        return Listing(filters=tuple(names), also=also, sort=(self.newest, *names)).read(query)


def _ours(name: str, value: str) -> Iterator[tuple[str, str]]:
    """Yield a parameter in the words of `atoll.listing`."""
    if name == "sort_key":
        yield name, _COLUMNS.get(value, value)
    elif name == "sort":
        parts = (part.strip().partition(":") for part in value.split(","))
        yield name, ",".join(f"{_COLUMNS.get(key, key)}:{way or 'desc'}" for key, _, way in parts)
    elif name in _TIMES:
        yield from ((name, _comparison(part)) for part in value.split(","))
    elif name in _DICTIONARIES:
        yield name, value
    else:
        column, underscores, operator = name.replace("~", "__contains").partition("__")
        yield f"{_COLUMNS.get(column, column)}{underscores}{operator}", value


def _comparison(text: str) -> str:
    """Return "gt:TIME" and the like with the time as it is kept."""
    operator, _, time = text.partition(":") if text[:1].isalpha() else ("eq", "", text)
    try:
        utc = parse_datetime(time).astimezone(UTC).replace(tzinfo=None)
    except (ValueError, OverflowError) as error:
        raise InvalidError(f"Invalid time {text[:50]!r}.") from error
    return f"{operator}:{utc.isoformat(timespec='microseconds')}".removeprefix("eq:")


def number(call: Call[Any], name: str) -> int:
    """Return a number of the query, by default 0; raises InvalidError if it is none."""
    text = call.request.query_params.get(name, "0")
    if not (text.isascii() and text.isdigit() and len(text) <= _DIGITS_MAX):
        raise InvalidError(f"{name} param must be an integer from 0 on.")
    return int(text)


def dictionary(call: Call[Any], name: str) -> dict[str, str]:
    """Return a parameter that clients write as Python or JSON does: {'key': 'value'}."""
    text = call.request.query_params.get(name) or "{}"
    if len(text) > _FILTER_LENGTH_MAX:
        raise InvalidError(f"Invalid filter {name}: it has over {_FILTER_LENGTH_MAX} characters.")
    try:
        found = ast.literal_eval(text)
    except (ValueError, SyntaxError, TypeError, MemoryError, RecursionError):
        found = None
    if not isinstance(found, dict):
        raise InvalidError(f"Invalid filter {name}: it must be like {{'key': 'value'}}.")
    return {str(key): str(value) for key, value in found.items()}


def is_detailed(call: Call[Any]) -> bool:
    """Return whether a listing is asked for with all that is known."""
    return bool(call.request.scope["path"].rstrip("/").endswith("/detail"))
