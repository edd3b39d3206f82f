"""Filters, order and pages of a listing, as given in the query of a request.

`?name=a&name=b` selects both names. `name__contains=x` (or `startswith`, `endswith`; with an `i`
in front they ignore case) and `size=gte:5` (or `gt`, `lt`, `lte`, `neq`, `in:a,b`) compare.
`sort_key=name&sort_dir=desc` or `sort=name:desc,id` sets the order. `limit` and `marker` select the
page. Unknown filters are refused, because ignoring one would return entries that the client did not
request.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace
from operator import eq, ge, gt, le, lt, ne
from typing import Any, TypeVar
from urllib.parse import urlencode

from atoll.failures import InvalidError
from atoll.times import TimeFormat, format_time, parse_time

OPERATORS = ("contains", "icontains", "startswith", "istartswith", "endswith", "iendswith")
COMPARISONS = ("gte", "gt", "lte", "lt", "neq", "in")
TAG_FILTERS = ("tags", "tags-any", "not-tags", "not-tags-any")
VALUES_MAX = 1000
_RESERVED = frozenset(("limit", "marker", "sort_key", "sort_dir", "sort", "page_reverse"))
_FALSE = frozenset(("0", "false", "no", "off", "n", "f"))
_NUMBER = re.compile(r"-?[0-9]{1,18}")
_PREDICATES: Mapping[str, Callable[[Any, Any], bool]] = {
    "eq": eq,
    "in": eq,
    "neq": ne,
    "gt": gt,
    "gte": ge,
    "lt": lt,
    "lte": le,
    "contains": str.__contains__,
    "icontains": lambda value, part: part.lower() in value.lower(),
    "startswith": str.startswith,
    "istartswith": lambda value, part: value.lower().startswith(part.lower()),
    "endswith": str.endswith,
    "iendswith": lambda value, part: value.lower().endswith(part.lower()),
}

EntryT = TypeVar("EntryT", bound=Mapping[str, Any])


@dataclass(frozen=True, slots=True)
class Filter:
    """One condition.

    Attributes:
        operator: "eq", or one of `OPERATORS` or `COMPARISONS`.
        values: at least one of them must match.
    """

    name: str
    operator: str
    values: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class TagFilter:
    """Requires all or any of some tags, or the opposite. `kind` is one of `TAG_FILTERS`."""

    kind: str
    tags: tuple[str, ...]

    @property
    def count_min(self) -> int:
        """How many of the tags a resource needs."""
        return 1 if self.kind.endswith("-any") else len(set(self.tags))

    @property
    def is_negated(self) -> bool:
        """Whether the filter selects the resources that have fewer."""
        return self.kind.startswith("not-")

    def matches(self, tags: Collection[str]) -> bool:
        """Return whether the filter selects a resource with these tags."""
        return (len(set(self.tags).intersection(tags)) >= self.count_min) != self.is_negated


@dataclass(frozen=True, slots=True)
class Page:
    """Which part of a listing is requested.

    Attributes:
        filters: conditions, all of which must hold.
        sort: (column, whether it descends); the first is the primary key.
        limit: the maximum number of entries.
        marker: id of the entry after which to begin; empty for the first page.
    """

    filters: tuple[Filter, ...] = ()
    sort: tuple[tuple[str, bool], ...] = ()
    limit: int = 1000
    marker: str = ""


FIRST = Page()
"""The first page of a listing without filters."""
ALL = Page(limit=2**31)
"""All entries, for use within a service."""


def where(page: Page = ALL, /, **values: str) -> Page:
    """Return a page with more attributes that must equal the given values."""
    more = tuple(Filter(name, "eq", (value,)) for name, value in values.items())
    return replace(page, filters=(*page.filters, *more))


@dataclass(frozen=True, slots=True, kw_only=True)
class Listing:
    """The filters, sort keys and page size that an operation's listing supports.

    Attributes:
        filters: names of the columns to filter by.
        also: other allowed parameters of the query, which the handler reads.
        sort: names of the columns to sort by; the first one is the default.
        limit_max: the maximum number of entries of a page, and the default limit.
        aliases: another accepted name → the filter or sort key that it stands for.
        columns: filter or sort key → its column, where the names differ.
        descending: whether the order descends if the client gives no direction.
        strict_sort: whether `sort` excludes `sort_key` and `sort_dir`, and there must be either
            one `sort_dir` for all keys or one for each. Otherwise the remaining keys ascend.
        zero_is_empty: whether `limit=0` requests no entries, instead of the default limit.
        repeats_direction: whether the remaining keys take the first `sort_dir` instead.
        then_by: columns that break ties, in the direction of the first sort key.
        times: filter → the format of its stored values, to which ISO 8601 times are converted.
        is_paged: whether the API has a limit, a marker and sort keys for this listing.
    """

    filters: tuple[str, ...] = ()
    also: tuple[str, ...] = ()
    sort: tuple[str, ...] = ("id",)
    limit_max: int = 1000
    aliases: Mapping[str, str] = field(default_factory=dict, hash=False)
    columns: Mapping[str, str] = field(default_factory=dict, hash=False)
    descending: bool = False
    strict_sort: bool = False
    zero_is_empty: bool = False
    repeats_direction: bool = False
    then_by: tuple[str, ...] = ()
    times: Mapping[str, TimeFormat] = field(default_factory=dict, hash=False)
    is_paged: bool = True

    def read(self, query: Iterable[tuple[str, str]]) -> Page:
        """Return the page that a query asks for.

        Raises:
            InvalidError: a filter is unknown, or a limit or order is invalid.
        """
        filters: dict[tuple[str, str], list[str]] = {}
        plain: dict[str, list[str]] = {}
        for name, value in query:
            if name in _RESERVED and self.is_paged:
                plain.setdefault(name, []).append(value)
            elif name not in self.also:
                key, operator = self._filter(name)
                if not operator:
                    operator, value = _comparison(value)
                if key in self.times:
                    value = _stored_time(name, value, self.times[key])
                filters.setdefault((key, operator), []).append(value)
        return Page(
            filters=tuple(
                Filter(self.columns.get(key, key), operator, _values(operator, values))
                for (key, operator), values in filters.items()
            ),
            sort=self._sort(plain),
            limit=self._limit(plain.get("limit", [""])[-1]),
            marker=plain.get("marker", [""])[-1],
        )

    def _filter(self, name: str) -> tuple[str, str]:
        """Return the filter and the operator that a parameter names."""
        key, _, operator = name.partition("__")
        key = self.aliases.get(key, key)
        if key not in self.filters or (operator and operator not in OPERATORS):
            known = ", ".join((*self.filters, *self.also)) or "none"
            raise InvalidError(f"Invalid filter {name[:50]!r}: there are {known}.")
        return key, operator

    def _limit(self, text: str) -> int:
        if not text:
            return self.limit_max
        if not (text.isascii() and text.isdigit()):
            raise InvalidError(f"Invalid limit {text[:20]!r}: it must be a number from 0 on.")
        limit = min(int(text[:10]), self.limit_max)
        return limit if limit or self.zero_is_empty else self.limit_max

    def _sort(self, plain: dict[str, list[str]]) -> tuple[tuple[str, bool], ...]:
        names, directions = self._sort_parameters(plain)
        keys = [self.aliases.get(name, name) for name in names]
        for key in keys:
            if key not in self.sort:
                raise InvalidError(f"Invalid sort key {key[:50]!r}: use {', '.join(self.sort)}.")
        for direction in directions:
            if direction not in ("asc", "desc"):
                raise InvalidError(f"Invalid sort direction {direction[:20]!r}: use asc or desc.")
        order = [
            (self.columns.get(key, key), direction == "desc")
            for key, direction in zip(keys, directions, strict=False)
        ]
        return (*order, *((name, order[0][1]) for name in self.then_by if name not in dict(order)))

    def _sort_parameters(self, plain: dict[str, list[str]]) -> tuple[list[str], list[str]]:
        """Return the requested sort keys, and a direction for each."""
        default = "desc" if self.descending else "asc"
        keys, directions = plain.get("sort_key", [self.sort[0]]), plain.get("sort_dir", [])
        if "sort" in plain:
            if self.strict_sort and ("sort_key" in plain or directions):
                raise InvalidError("Use either sort, or sort_key and sort_dir.")
            parts = [part.partition(":") for part in plain["sort"][-1].replace(" ", "").split(",")]
            return [part[0] for part in parts], [part[2] or default for part in parts]
        if not directions:
            return keys, [default] * len(keys)
        if not self.strict_sort:
            rest = directions[0] if self.repeats_direction else "asc"
            return keys, directions + [rest] * (len(keys) - len(directions))
        if len(directions) not in (1, len(keys)):
            raise InvalidError("Give one sort_dir, or one for each sort_key.")
        directions = [direction or "asc" for direction in directions]  # `sort_dir=` in Glance
        return keys, directions * (len(keys) // len(directions))


def is_true(text: str) -> bool:
    """Return the meaning of a flag in a query string. A flag without a value is set."""
    return text.lower() not in _FALSE


def matches(entry: Mapping[str, Any], filters: Iterable[Filter]) -> bool:
    """Return whether an entry matches all filters. All but integers are compared as text."""
    return all(_holds(entry.get(one.name), one) for one in filters)


def select(entries: Iterable[EntryT], page: Page, key: str = "id") -> list[EntryT]:
    """Return a page of entries that are in memory; `atoll.sql.paging` does this for a table.

    Args:
        key: the attribute that markers refer to, and the last sort key.

    Raises:
        InvalidError: no entry has the marker.
    """
    ordered = sorted(entries, key=lambda entry: str(entry[key]))
    for name, descends in reversed(page.sort):
        _sort(ordered, name, descends=descends)
    if page.marker:
        positions = {entry[key]: position for position, entry in enumerate(ordered)}
        if page.marker not in positions:
            raise InvalidError(f"Invalid marker: there is no {page.marker[:64]!r}.")
        ordered = ordered[positions[page.marker] + 1 :]
    return [entry for entry in ordered if matches(entry, page.filters)][: page.limit]


def next_query(query: Iterable[tuple[str, str]], marker: str) -> str:
    """Return the query for the page that follows an entry."""
    return urlencode([*((k, v) for k, v in query if k != "marker"), ("marker", marker)])


def _sort(entries: list[EntryT], name: str, *, descends: bool) -> None:
    """Sort by an attribute. Entries without it come last."""
    is_numeric = all(isinstance(entry.get(name), int | float | None) for entry in entries)
    convert: Callable[[Any], Any] = (lambda value: value or 0) if is_numeric else str
    entries.sort(key=lambda entry: convert(entry.get(name)), reverse=descends)
    entries.sort(key=lambda entry: entry.get(name) is None)


def _holds(actual: object, filter_: Filter) -> bool:
    if actual is None:
        return False
    predicate, results = _PREDICATES[filter_.operator], []
    for value in filter_.values:
        if isinstance(actual, bool):
            results.append(predicate(str(actual), str(is_true(value))))
        elif (
            isinstance(actual, int)
            and filter_.operator not in OPERATORS
            and _NUMBER.fullmatch(value)
        ):
            results.append(predicate(actual, int(value)))
        else:
            results.append(predicate(str(actual), value))
    return all(results) if filter_.operator == "neq" else any(results)


def _stored_time(name: str, text: str, time_format: TimeFormat) -> str:
    try:
        return format_time(parse_time(text.removeprefix("eq:")), time_format)
    except (ValueError, OverflowError, OSError) as error:
        raise InvalidError(
            f"Invalid value {text[:50]!r} for {name}: write it like lt:2026-12-24T05:00:00Z."
        ) from error


def _comparison(value: str) -> tuple[str, str]:
    operator, colon, rest = value.partition(":")
    return (operator, rest) if colon and operator in COMPARISONS else ("eq", value)


def _values(operator: str, values: list[str]) -> tuple[str, ...]:
    found = [one for value in values for one in value.split(",")] if operator == "in" else values
    if len(found) > VALUES_MAX:
        raise InvalidError(f"A filter has at most {VALUES_MAX} values.")
    return tuple(found)
