"""Parses listing queries as Glance does: newest first, and unknown names filter by property."""

from __future__ import annotations

import csv
import re
from dataclasses import replace
from datetime import UTC
from typing import Final

from starlette.datastructures import QueryParams

from atoll.failures import InvalidError
from atoll.listing import VALUES_MAX, Filter, Listing, Page
from atoll.times import parse_datetime
from image.service.images import Query
from image.service.members import STATUSES

_WITH_IN: Final = ("id", "name", "status", "disk_format", "container_format")
_TIMES: Final = ("created_at", "updated_at")
_NUMBERS: Final = ("size", "virtual_size", "min_disk", "min_ram")
_PLAIN: Final = ("owner", "protected", "os_hidden", "checksum", "os_hash_algo", "os_hash_value")
_BOUNDS: Final = {"size_min": "gte", "size_max": "lte"}
_PAGING: Final = ("limit", "marker", "sort", "sort_key", "sort_dir")
_VISIBILITIES: Final = ("", "all", "public", "community", "shared", "private")


def read_page(query: QueryParams, *keys: str) -> Page:
    """Parse the order, limit and marker. `keys` are the sort keys besides the timestamps."""
    listing = Listing(
        sort=(*_TIMES, *keys),
        columns={"namespace": "id"},
        descending=True,
        strict_sort=True,
        then_by=("created_at",),
    )
    return listing.read(pair for pair in query.multi_items() if pair[0] in _PAGING)


def read_query(query: QueryParams) -> tuple[Page, Query]:
    """Parse the query of an image listing; raises InvalidError."""
    filters = [] if "os_hidden" in query else [Filter("os_hidden", "eq", ("false",))]
    properties = {}
    for name, value in query.multi_items():
        if column_filter := _filter(name, value):
            filters.append(column_filter)
        elif name not in (*_PAGING, "tag"):
            properties[name] = value
    visibility = properties.pop("visibility", "")
    if visibility not in _VISIBILITIES:
        raise InvalidError(f"Invalid visibility value: {visibility[:64]!r}.")
    status = properties.pop("member_status", "accepted")
    if status not in ("all", *STATUSES):
        raise InvalidError(f"Invalid member_status value: {status[:64]!r}.")
    if any(re.search(r'^$|["\\]', name) for name in properties):
        raise InvalidError("The name of a filter is empty, or has a quote or a backslash.")
    page = read_page(query, *_WITH_IN, *_NUMBERS, "owner", "visibility")
    tags = query.getlist("tag")
    image_query = Query(
        visibility=visibility, member_status=status, tags=tags, properties=properties
    )
    return replace(page, filters=tuple(filters)), image_query


def _filter(name: str, value: str) -> Filter | None:
    if name in _BOUNDS or name in _NUMBERS:
        if not re.fullmatch(r"-?[0-9]{1,18}", value):
            raise InvalidError(f"Invalid value {value[:50]!r} for {name}: it must be a number.")
        return Filter("size" if name in _BOUNDS else name, _BOUNDS.get(name, "eq"), (value,))
    if name in _TIMES:
        return _time_filter(name, value)
    if name in _WITH_IN and value.startswith("in:"):
        try:
            (values,) = csv.reader([value[3:]], strict=True, escapechar="\\")
        except csv.Error as error:
            raise InvalidError(f"Invalid list for {name}: {error}.") from error
        if len(values) > VALUES_MAX:
            raise InvalidError(f"A filter has at most {VALUES_MAX} values.")
        return Filter(name, "in", tuple(values))
    if name in _WITH_IN:
        return Filter(name, "eq", (value.removeprefix("eq:"),))
    return Filter(name, "eq", (value,)) if name in _PLAIN else None


def _time_filter(name: str, value: str) -> Filter:
    operator, _, text = value.partition(":")
    if operator not in ("eq", "neq", "gt", "gte", "lt", "lte"):
        operator, text = "eq", value
    try:
        time = parse_datetime(text).astimezone(UTC)
    except (ValueError, OverflowError) as error:
        raise InvalidError(f"Invalid {name}: write it like gte:2026-12-24T05:00:00Z.") from error
    return Filter(name, operator, (f"{time.isoformat()[:19]}Z",))
