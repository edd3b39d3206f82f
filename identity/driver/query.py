"""Applies `atoll.listing` to resources in memory instead of rows of a table, without I/O."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any, TypeVar

from atoll import listing
from atoll.failures import InvalidError
from atoll.listing import Filter, Page

ALL = listing.ALL
where = listing.where

T = TypeVar("T")
MappingT = TypeVar("MappingT", bound=Mapping[str, Any])


class Truncated(list[T]):
    """An incomplete listing: the directory returns only a limited number of entries at once."""


_OPERATORS: Mapping[str, Callable[[str, str], bool]] = {
    "eq": str.__eq__,
    "in": str.__eq__,
    "neq": str.__ne__,
    "gt": str.__gt__,
    "gte": str.__ge__,
    "lt": str.__lt__,
    "lte": str.__le__,
    "contains": str.__contains__,
    "icontains": lambda value, part: part.lower() in value.lower(),
    "startswith": str.startswith,
    "endswith": str.endswith,
}
_FALSE = frozenset(("0", "false", "no", "off", "n", "f"))


def is_true(text: str) -> bool:
    """Return the meaning of a flag in a query string. A flag without a value is set."""
    return text.lower() not in _FALSE


def matches(ref: Mapping[str, Any], filters: Iterable[Filter]) -> bool:
    """Return whether a resource matches all filters."""
    return all(_holds(ref.get(one.name), one) for one in filters)


def select(refs: Iterable[MappingT], page: Page) -> list[MappingT]:
    """Return the requested page of resources. The default order is by name.

    Raises:
        InvalidError: no resource has the marker's id.
    """
    ordered = sorted(refs, key=lambda ref: str(ref["id"]))
    for name, descends in reversed(page.sort or (("name", False),)):
        _sort(ordered, name, descends=descends)
    if page.marker:
        positions = {ref["id"]: position for position, ref in enumerate(ordered)}
        if page.marker not in positions:
            raise InvalidError(f"Invalid marker: there is no {page.marker[:64]!r}.")
        ordered = ordered[positions[page.marker] + 1 :]
    return [ref for ref in ordered if matches(ref, page.filters)][: page.limit]


def _sort(refs: list[MappingT], name: str, *, descends: bool) -> None:
    """Sort by an attribute. Resources without it come last."""
    refs.sort(key=lambda ref: str(ref.get(name)), reverse=descends)
    refs.sort(key=lambda ref: ref.get(name) is None)


def _holds(actual: object, filter_: Filter) -> bool:
    if actual is None:
        return False
    values = filter_.values
    if isinstance(actual, bool):
        values = tuple(str(is_true(value)) for value in values)
    results = [_OPERATORS[filter_.operator](str(actual), value) for value in values]
    return all(results) if filter_.operator == "neq" else any(results)
