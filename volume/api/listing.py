"""Cinder's listings: its rules for filters, newest first, `offset` and `with_count`.

A filter that a listing does not offer to the caller is handled as in Cinder. It matches nothing for
an administrator. For others it is ignored, or refused from microversion 3.31.
"""

from __future__ import annotations

import ast
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from datetime import UTC
from typing import Any, Generic

from sqlalchemy import ColumnElement, Select, false, func, select, true

from atoll.failures import InvalidError
from atoll.json_types import Json
from atoll.listing import Filter, Listing, Page
from atoll.sql.paging import narrowed
from atoll.sql.typed_table import RowT, TypedTable
from atoll.times import parse_datetime
from atoll.web import Call, next_links
from volume.api.calls import sees_all
from volume.errors import NotFoundError
from volume.service import backends
from volume.service.scheduler import pool_name
from volume.service.transaction import Transaction

Condition = Callable[[Transaction, Call[Any]], ColumnElement[bool]]

_COLUMNS = {
    "attach_mode": "mode",
    "attach_status": "status",
    "attached_host": "host",
    "availability_zone": "zone",
    "bootable": "is_bootable",
    "consistencygroup_id": "group_id",
    "data_timestamp": "data_at",
    "display_description": "description",
    "display_name": "name",
    "glance_metadata": "image_metadata",
    "group_type_id": "type_id",
    "instance_id": "server_id",
    "instance_uuid": "server_id",
    "mountpoint": "device",
    "provider_id": "disk_id",
    "size": "size_gib",
    "source_volid": "source_id",
    "volume_size": "size_gib",
    "volume_type_id": "type_id",
}
"""The column for each of Cinder's filter and sort keys that has another name here."""
_PAGING = ("limit", "marker", "sort", "sort_key", "sort_dir", "page_reverse")
_DICTIONARIES = ("metadata", "glance_metadata")
_TEXTS = ("name", "description")
_TIMES = ("created_at", "updated_at")
_FILTER_LENGTH_MAX = 3000


@dataclass(frozen=True, slots=True)
class Lister(Generic[RowT]):
    """Lists the rows of a table.

    Attributes:
        plural: the key of the list in the response.
        filters: under Cinder's names.
        also: further query parameters, which the handler reads itself.
        newest: the column that gives the default order.
        admin_filters: those that only administrators may use.
        conditions: how to evaluate the filters that are no column of the table.
        refuses_since: the microversion from which other filters are refused. With None, they match
            nothing, whoever the caller is.
        is_newest_first: the direction of the default order.
    """

    plural: str
    table: TypedTable[RowT]
    filters: tuple[str, ...]
    also: tuple[str, ...] = ()
    newest: str = "created_at"
    admin_filters: tuple[str, ...] = ()
    conditions: Mapping[str, Condition] = field(default_factory=dict)
    refuses_since: int | None = 31
    is_newest_first: bool = True

    def answer(
        self,
        tx: Transaction,
        call: Call[Any],
        show: Callable[[RowT], object],
        *only: ColumnElement[bool],
    ) -> Json:
        """Return the requested page of the rows that the caller can see.

        Raises:
            InvalidError: a filter or sort key is invalid.
            NotFoundError: the marker does not exist.
        """
        table, (query, page) = self.table, self._parse(tx, call)
        query = query.where(*only)
        if page.marker and not tx.find(table, page.marker):
            raise NotFoundError("Marker", page.marker[:64])
        ordered = narrowed(tx.connection, query, table, page)
        rows: list[Any] = tx.rows(ordered.offset(call.query.number("offset")).limit(page.limit))
        answer: Json = {self.plural: [show(row) for row in rows]}
        answer |= next_links(replace(call, page=page), self.plural, rows, offset=None)
        if call.at_least(45) and call.query.flag("with_count"):
            whole = narrowed(tx.connection, query, table, Page(page.filters)).subquery()
            answer["count"] = tx.connection.scalar(select(func.count()).select_from(whole))
        return answer

    def matching(self, tx: Transaction, call: Call[Any]) -> Select[Any]:
        """Return the query for all rows that the caller can see and the filters select."""
        query, page = self._parse(tx, call)
        return narrowed(tx.connection, query, self.table, Page(page.filters))

    def _parse(self, tx: Transaction, call: Call[Any]) -> tuple[Select[Any], Page]:
        """Return the page, and a query with the conditions that a page cannot express."""
        names = (*self.filters, *(self.admin_filters if tx.caller.is_admin else ()))
        columns = self._columns(names)
        query, params, unknown = select(self.table), [], []
        texts: dict[str, list[str]] = {}
        if "project_id" in self.table.c and not sees_all(tx, call):
            query = query.where(self.table.c.project_id == tx.caller.project_id)
        for name, value in call.query.multi_items():
            column = _column(name.removesuffix("~").partition("__")[0])
            if name in ("all_tenants", "offset", "with_count", *self.also):
                continue
            if name in _PAGING:
                params.append((name, value))
            elif name in names and name in self.conditions:
                query = query.where(self.conditions[name](tx, call))
            elif name in names and name in _DICTIONARIES:
                query = query.where(self._contains(tx, query, column, dictionary(call, name)))
            elif column not in columns or name in self.conditions:
                unknown.append(name)
            elif _column(name) in _TEXTS:  # a name such as "in:progress" is no comparison
                texts.setdefault(column, []).append(value)
            else:
                params += _standard_syntax(name, value)
        if "size" in call.query:
            call.query.number("size")
        page = self._listing(columns).read(params)
        query = query.where(self._for_unknown(tx, call, unknown))
        equal = (Filter(column, "eq", tuple(values)) for column, values in texts.items())
        return query, replace(page, filters=(*page.filters, *equal))

    def _columns(self, filters: tuple[str, ...]) -> tuple[str, ...]:
        """Return the columns to filter and sort by."""
        plain = [name for name in filters if name not in (*self.conditions, *_DICTIONARIES)]
        common = [name for name in ("id", "project_id", *_TIMES) if name in self.table.c]
        return tuple(dict.fromkeys(map(_column, plain + common)))

    def _listing(self, columns: tuple[str, ...]) -> Listing:
        return Listing(
            filters=columns,
            sort=(self.newest, *columns),
            aliases=_COLUMNS,
            descending=self.is_newest_first,
            zero_is_empty=True,
        )

    def _for_unknown(
        self, tx: Transaction, call: Call[Any], names: list[str]
    ) -> ColumnElement[bool]:
        if not names:
            return true()
        if tx.caller.is_admin or self.refuses_since is None:
            return false()
        if call.at_least(self.refuses_since):
            raise InvalidError(
                f"Invalid filters {','.join(names)[:200]} are in the query options. "
                f"Use {', '.join(self.filters)}."
            )
        return true()

    def _contains(
        self, tx: Transaction, query: Select[Any], column: str, required: dict[str, str]
    ) -> ColumnElement[bool]:
        """Select the rows whose dictionary has some items. A JSON path cannot express every key."""
        columns = self.table.c
        pairs = tx.connection.execute(query.with_only_columns(columns.id, columns[column]))
        return columns.id.in_([id_ for id_, stored in pairs if required.items() <= stored.items()])


def _column(name: str) -> str:
    return _COLUMNS.get(name, name)


def _standard_syntax(name: str, value: str) -> Iterator[tuple[str, str]]:
    """Yield a filter in `Listing`'s syntax. Cinder has `name~=x`, time ranges and `['a', 'b']`."""
    if name in _TIMES:
        yield from ((name, _comparison(part)) for part in value.split(","))
    elif name.endswith("~"):
        yield f"{name[:-1]}__contains", value
    elif value.startswith("[") and isinstance(values := _literal(name, value), list) and values:
        yield from ((name, str(item)) for item in values)
    else:
        yield name, value


def _comparison(text: str) -> str:
    """Return a comparison such as "gt:TIME", with the time in the stored format."""
    operator, _, time = text.partition(":") if text[:1].isalpha() else ("eq", "", text)
    try:
        utc = parse_datetime(time).astimezone(UTC).replace(tzinfo=None)
    except (ValueError, OverflowError) as error:
        raise InvalidError(f"Invalid time {text[:50]!r}.") from error
    return f"{operator}:{utc.isoformat(timespec='microseconds')}".removeprefix("eq:")


def _literal(name: str, text: str) -> object:
    """Parse a value in Python or JSON syntax; return None if it is invalid."""
    if len(text) > _FILTER_LENGTH_MAX:
        raise InvalidError(f"Invalid filter {name}: it has over {_FILTER_LENGTH_MAX} characters.")
    try:
        return ast.literal_eval(text)
    except (ValueError, SyntaxError, TypeError, MemoryError, RecursionError):
        return None


def dictionary(call: Call[Any], name: str) -> dict[str, str]:
    """Parse a query parameter that is a dictionary in Python or JSON syntax: {'key': 'value'}."""
    parsed = _literal(name, call.query.get(name) or "{}")
    if not isinstance(parsed, dict):
        raise InvalidError(f"Invalid filter {name}: it must be like {{'key': 'value'}}.")
    return {str(key): str(value) for key, value in parsed.items()}


def disk_conditions(host: ColumnElement[str]) -> dict[str, Condition]:
    """Return the conditions that volumes and snapshots share, for the column of their back end."""

    def on_host(tx: Transaction, call: Call[Any]) -> ColumnElement[bool]:
        requested, known = call.query.get("host"), backends.by_name(tx).items()
        return host.in_(
            [name for name, backend in known if requested in (backend.host, name, pool_name(name))]
        )

    def in_cluster(tx: Transaction, call: Call[Any]) -> ColumnElement[bool]:
        requested, known = call.query.get("cluster_name") or None, backends.by_name(tx).items()
        return host.in_([name for name, backend in known if requested == backend.cluster])

    def consumes_quota(_tx: Transaction, call: Call[Any]) -> ColumnElement[bool]:
        return true() if call.query.flag("consumes_quota") else false()  # all visible ones do

    return {"host": on_host, "cluster_name": in_cluster, "consumes_quota": consumes_quota}


def is_detailed(call: Call[Any]) -> bool:
    """Return whether a request is for the `/detail` form of a listing."""
    return bool(call.request.scope["path"].rstrip("/").endswith("/detail"))
