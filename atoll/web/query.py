"""The query parameters of a request, read in the way of the service's API."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any, Final
from urllib.parse import urlencode

from starlette.datastructures import QueryParams

from atoll.booleans import STRICT, Spellings, parse_boolean
from atoll.failures import InvalidError
from atoll.listing import TAG_FILTERS, TagFilter

_ECHO_LENGTH_MAX: Final = 50


@dataclass(frozen=True, slots=True, kw_only=True)
class QueryStyle:
    """The points in which OpenStack's APIs read query values differently.

    Attributes:
        empty_flag: the value of `?name` and `?name=`. None treats them like an unknown spelling.
        unknown_flag: the value of a text that is not among `booleans`. None refuses it.
        invalid_flag: the error message, a template with `name` and `value`.
        invalid_number: likewise, for a value that is not a non-negative integer.
        tag_filters: the API's names for `atoll.listing.TAG_FILTERS`, in that order.
        joins_tags: whether all values of a repeated tag filter count, instead of the last one.
        skips_empty_tags: whether `?tags=` is ignored, instead of requiring an empty tag.
    """

    booleans: Spellings = field(default_factory=lambda: STRICT)
    empty_flag: bool | None = None
    unknown_flag: bool | None = None
    invalid_flag: str = "Invalid value {value!r} for {name}: use true or false."
    invalid_number: str = "Invalid value {value!r} for {name}: use a non-negative integer."
    digits_max: int = 10
    tag_filters: tuple[str, ...] = TAG_FILTERS
    joins_tags: bool = True
    skips_empty_tags: bool = False

    def parse_flag(self, name: str, text: str) -> bool:
        """Return the boolean value of a parameter, or raise InvalidError."""
        value = parse_boolean(text, self.booleans, empty=self.empty_flag)
        if value is not None:
            return value
        if self.unknown_flag is None:
            raise InvalidError(self.invalid_flag.format(name=name, value=text[:_ECHO_LENGTH_MAX]))
        return self.unknown_flag


DEFAULT_STYLE: Final = QueryStyle()


class Query(QueryParams):
    """Query parameters with typed accessors. Of a repeated parameter, the last value counts."""

    def __init__(self, text: str | bytes, style: QueryStyle = DEFAULT_STYLE) -> None:
        super().__init__(text)
        self._style = style

    def flag(self, name: str) -> bool:
        """Return a boolean parameter, or False if it is absent. Raises InvalidError."""
        return name in self and self._style.parse_flag(name, self[name])

    def number(self, name: str) -> int:
        """Return a non-negative integer parameter, or 0 if it is absent. Raises InvalidError."""
        text, style = self.get(name, "0"), self._style
        if not (text.isascii() and text.isdigit() and len(text) <= style.digits_max):
            message = style.invalid_number.format(name=name, value=text[:_ECHO_LENGTH_MAX])
            raise InvalidError(message)
        return int(text)

    def tag_filters(self) -> list[TagFilter]:
        """Return the tag filters, all of which a resource must match."""
        style, filters = self._style, []
        for kind, name in zip(TAG_FILTERS, style.tag_filters, strict=True):
            values = self.getlist(name) if style.joins_tags else self.getlist(name)[-1:]
            tags = [tag for value in values for tag in value.split(",")]
            if tags := [tag for tag in tags if tag or not style.skips_empty_tags]:
                filters.append(TagFilter(kind, tuple(tags)))
        return filters

    def select_fields(self, view: dict[str, Any]) -> dict[str, Any]:
        """Return the attributes of a resource that `fields` names; by default all."""
        names = self.getlist("fields")
        return {name: view[name] for name in names if name in view} if any(names) else view

    def replacing(self, **values: str | None) -> str:
        """Return the query string with some parameters replaced. None removes a parameter."""
        kept = [(name, value) for name, value in self.multi_items() if name not in values]
        return urlencode([*kept, *(pair for pair in values.items() if pair[1] is not None)])
