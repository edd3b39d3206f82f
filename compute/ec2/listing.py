"""Filters and pages of EC2's listings, as pure functions on what is shown.

Most filters have the name of an attribute: `private-ip-address` is `privateIpAddress`. For the
others, the listing says which attribute is meant.
"""

from __future__ import annotations

import re
from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, TypeAlias

from atoll.failures import InvalidError
from atoll.patterns import Pattern
from compute.ec2.errors import wrong_value
from compute.ec2.forms import Filter, Listed
from compute.ec2.ids import Kind, check_form, missing

Shown: TypeAlias = Mapping[str, Any]
"""A resource as EC2 shows it."""

WILDCARD_FILTERS_MAX: Final = 10
_SEPARATOR: Final = "\n"
_PART: Final = re.compile(r"\\[*?\\]|.", re.DOTALL)
_WILDCARDS: Final = {"*": ".*", "?": "."}


@dataclass(frozen=True, slots=True, kw_only=True)
class Listing:
    """What can be asked of the resources of a kind.

    Attributes:
        id: the attribute that names a resource.
        time: the attribute by which they are sorted, besides the id. It must never change.
        kind: of the ids; None if the names are no ids.
        filters: filters that are called like their attribute.
        others: other filters → path of their attribute, such as `groupSet.groupId`.
        has_tags: whether the resources have tags.
    """

    id: str
    time: str = ""
    kind: Kind | None = None
    filters: tuple[str, ...] = ()
    others: Mapping[str, str] = field(default_factory=dict)
    has_tags: bool = True

    def path(self, name: str) -> str:
        """Return the path of the attribute that a filter is about.

        Raises:
            Refusal: there is no such filter.
        """
        if name in self.filters:
            first, *rest = name.split("-")
            return first + "".join(part.capitalize() for part in rest)
        if name not in self.others:
            known = ", ".join((*self.filters, *self.others))
            raise wrong_value(name, "Filter.Name", f"There are: {known}.")
        return self.others[name]


def pick(shown: Sequence[Shown], names: Sequence[str], listing: Listing) -> list[Shown]:
    """Return the resources with some names; without names, all of them.

    Raises:
        Refusal: one of them does not exist.
    """
    if not names:
        return list(shown)
    by_name = {str(one[listing.id]): one for one in shown}
    for name in names:
        if listing.kind:
            check_form(listing.kind, name)
            if name not in by_name:
                raise missing(listing.kind, name)
        elif name not in by_name:
            raise wrong_value(name, listing.id[:1].upper() + listing.id[1:], "There is none.")
    return [by_name[name] for name in dict.fromkeys(names)]


def narrow(shown: Iterable[Shown], filters: Sequence[Filter], listing: Listing) -> list[Shown]:
    """Return the resources that fulfil all filters.

    Raises:
        Refusal: there is no such filter, or there are too many wildcards.
    """
    found, patterns = list(shown), 0
    texts: dict[str, dict[int, set[str]]] = {}
    for one in filters:
        exact, pattern = _split(one.value)
        patterns += pattern is not None
        if patterns > WILDCARD_FILTERS_MAX:
            reason = f"At most {WILDCARD_FILTERS_MAX} filters can have wildcards."
            raise wrong_value(one.name, "Filter.Name", reason)
        if one.name not in texts:
            texts[one.name] = _values(found, one.name, listing)
        own = texts[one.name]
        found = [
            each
            for each in found
            if not exact.isdisjoint(own[id(each)])
            or (pattern and any(map(pattern.fullmatch, own[id(each)])))
        ]
    return found


def _values(shown: Sequence[Shown], name: str, listing: Listing) -> dict[int, set[str]]:
    """Return the texts that a filter is compared with, by the `id()` of their resource."""
    if listing.has_tags and name.startswith("tag:"):
        return {id(each): set(_tag(each, name.removeprefix("tag:"))) for each in shown}
    path = "tagSet.key" if listing.has_tags and name == "tag-key" else listing.path(name)
    return {id(each): set(_texts(each, path.split("."))) for each in shown}


def page(shown: Iterable[Shown], asked: Listed, listing: Listing) -> tuple[list[Shown], str | None]:
    """Return a page of resources, and the token of the next one, if any.

    Resources may come and go between two pages. None is then repeated or left out.

    Raises:
        Refusal: the token is none.
    """

    def place(one: Shown) -> tuple[str, str]:
        return str(one.get(listing.time) or ""), str(one[listing.id])

    found = sorted(shown, key=place)
    if asked.next_token:
        after = _read_token(asked.next_token)
        found = [one for one in found if place(one) > after]
    here = found[: asked.max_results]
    is_last = len(found) <= asked.max_results
    return here, None if is_last else _write_token(place(here[-1]))


def _write_token(place: tuple[str, str]) -> str:
    return urlsafe_b64encode(_SEPARATOR.join(place).encode()).decode()


def _read_token(token: str) -> tuple[str, str]:
    try:
        time, separator, name = urlsafe_b64decode(token).decode().partition(_SEPARATOR)
    except ValueError:
        separator = ""
    if not separator:
        raise wrong_value(token, "NextToken")
    return time, name


def _tag(shown: Shown, key: str) -> list[str]:
    return [tag["value"] for tag in shown.get("tagSet") or () if tag["key"] == key]


def _texts(value: Any, path: Sequence[str]) -> Iterator[str]:
    """Yield the values at a path as text. A list stands for each of its members."""
    if isinstance(value, list | tuple):
        for one in value:
            yield from _texts(one, path)
    elif path:
        if isinstance(value, Mapping) and value.get(path[0]) is not None:
            yield from _texts(value[path[0]], path[1:])
    else:
        yield str(value).lower() if isinstance(value, bool) else str(value)


def _split(values: Sequence[str]) -> tuple[set[str], Pattern | None]:
    """Return a filter's plain values, and one pattern for those with an unescaped `*` or `?`.

    Raises:
        Refusal: the pattern exceeds a limit.
    """
    exact, wild = set(), []
    for value in values:
        parts = _PART.findall(value)
        if _WILDCARDS.keys().isdisjoint(parts):
            exact.add("".join(part[-1] for part in parts))
        else:
            wild.append("".join(_WILDCARDS.get(part) or re.escape(part[-1]) for part in parts))
    try:
        return exact, Pattern("(?s)" + "|".join(wild)) if wild else None
    except InvalidError as error:
        raise wrong_value(values[0], "Filter.Value", str(error)) from error
