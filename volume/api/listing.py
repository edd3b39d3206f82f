"""Cinder's listings: its filters, newest first, `offset` and `with_count`."""

from __future__ import annotations

import ast
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from datetime import UTC
from typing import Any, Generic

from sqlalchemy import ColumnElement, Select, func, select

from atoll.failures import InvalidError
from atoll.json_types import Json
from atoll.listing import Listing, Page
from atoll.sql.paging import narrowed
from atoll.sql.typed_table import RowT, TypedTable
from atoll.times import parse_datetime
from atoll.web import Call, Query, next_links
from volume.api.calls import sees_all
from volume.errors import NotFoundError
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
"""The column for each of Cinder's filter and sort keys that has another name here."""
_DICTIONARIES = ("metadata", "glance_metadata", "extra_specs")
_TIMES = ("created_at", "updated_at")
_FILTER_LENGTH_MAX = 3000


@dataclass(frozen=True, slots=True)
class Lister(Generic[RowT]):
    """Lists the rows of a table.

    Attributes:
        plural: the key of the list in the response.
        filters: under Cinder's names. All but the dictionaries are also sort keys.
        also: further query parameters, which the handler reads itself.
        newest: the column that gives the default order.
    """

    plural: str
    table: TypedTable[RowT]
    filters: tuple[str, ...]
    also: tuple[str, ...] = ()
    newest: str = "created_at"

    def answer(
        self,
        tx: Transaction,
        call: Call[Any],
        show: Callable[[RowT], object],
        *only: ColumnElement[bool],
    ) -> Json:
        """Return the requested page of the rows that the caller can see.

        Raises:
            InvalidError: a filter or sort key is unknown.
            NotFoundError: the marker does not exist.
        """
        table, page = self.table, self._page(call)
        if page.marker and not tx.find(table, page.marker):
            raise NotFoundError("Marker", page.marker[:64])
        query = self._visible(tx, call, select(table).where(*only))
        ordered = narrowed(tx.connection, query, table, page)
        rows: list[Any] = tx.rows(ordered.offset(call.query.number("offset")).limit(page.limit))
        answer: Json = {self.plural: [show(row) for row in rows]}
        answer |= next_links(replace(call, page=page), self.plural, rows, offset=None)
        if call.at_least(45) and call.query.flag("with_count"):
            whole = narrowed(tx.connection, query, table, Page(page.filters)).subquery()
            answer["count"] = tx.connection.scalar(select(func.count()).select_from(whole))
        return answer

    def _visible(self, tx: Transaction, call: Call[Any], query: Select[Any]) -> Select[Any]:
        columns = self.table.c
        if "project_id" in columns and not sees_all(tx, call):
            query = query.where(columns.project_id == tx.caller.project_id)
        if "consumes_quota" in call.query and not call.query.flag("consumes_quota"):
            query = query.where(columns.id.is_(None))  # every visible resource consumes quota
        for name in _DICTIONARIES:
            if required := dictionary(call, name).items():  # a JSON path cannot express every key
                pairs = query.with_only_columns(columns.id, columns[_COLUMNS.get(name, name)])
                ids = [
                    id_
                    for id_, stored in tx.connection.execute(pairs)
                    if required <= stored.items()
                ]
                query = query.where(columns.id.in_(ids))
        return query

    def _page(self, call: Call[Any]) -> Page:
        names = [_COLUMNS.get(one, one) for one in self.filters if one not in _DICTIONARIES]
        names += [one for one in ("id", "project_id", *_TIMES) if one in self.table.c]
        others = (one for one in self.filters if one in _DICTIONARIES)
        also = ("all_tenants", "offset", "with_count", *others, *self.also)
        if "size" in call.query:
            call.query.number("size")
        listing = Listing(
            filters=tuple(names),
            also=also,
            sort=(self.newest, *names),
            aliases=_COLUMNS,
            descending=True,
            zero_is_empty=True,
        )
        return listing.read(_standard_syntax(call.query))


def _standard_syntax(query: Query) -> Iterator[tuple[str, str]]:
    """Yield the query parameters, with Cinder's `name~=x` and time ranges in `Listing`'s syntax."""
    for name, value in query.multi_items():
        if name in _TIMES:
            yield from ((name, _comparison(part)) for part in value.split(","))
        else:
            yield name.replace("~", "__contains"), value


def _comparison(text: str) -> str:
    """Return a comparison such as "gt:TIME", with the time in the stored format."""
    operator, _, time = text.partition(":") if text[:1].isalpha() else ("eq", "", text)
    try:
        utc = parse_datetime(time).astimezone(UTC).replace(tzinfo=None)
    except (ValueError, OverflowError) as error:
        raise InvalidError(f"Invalid time {text[:50]!r}.") from error
    return f"{operator}:{utc.isoformat(timespec='microseconds')}".removeprefix("eq:")


def dictionary(call: Call[Any], name: str) -> dict[str, str]:
    """Parse a query parameter that is a dictionary in Python or JSON syntax: {'key': 'value'}."""
    text = call.query.get(name) or "{}"
    if len(text) > _FILTER_LENGTH_MAX:
        raise InvalidError(f"Invalid filter {name}: it has over {_FILTER_LENGTH_MAX} characters.")
    try:
        parsed = ast.literal_eval(text)
    except (ValueError, SyntaxError, TypeError, MemoryError, RecursionError):
        parsed = None
    if not isinstance(parsed, dict):
        raise InvalidError(f"Invalid filter {name}: it must be like {{'key': 'value'}}.")
    return {str(key): str(value) for key, value in parsed.items()}


def is_detailed(call: Call[Any]) -> bool:
    """Return whether a request is for the `/detail` form of a listing."""
    return bool(call.request.scope["path"].rstrip("/").endswith("/detail"))
