"""Parses the query parameters that select resource providers. No I/O."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Any, Final

from atoll.failures import InvalidError
from atoll.web import Call
from compute.placement.providers import RESOURCE_CLASSES, TRAITS, Provider

_UUID: Final = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", re.IGNORECASE)
_AMOUNT: Final = re.compile(r"(\w+):(0*[1-9][0-9]{0,9})", re.ASCII)


@dataclass(frozen=True, slots=True, kw_only=True)
class ProviderFilter:
    """The conditions of a query, all of which a provider must meet.

    Attributes:
        name: None for any.
        uuids: from `uuid` and `in_tree`, which mean the same because no provider is nested.
        member_of: the provider must be in one of these aggregates; empty for any.
        resources: resource class → the amount that must be free.
    """

    name: str | None
    uuids: frozenset[str]
    member_of: frozenset[str]
    resources: Mapping[str, int]
    required: frozenset[str]
    forbidden: frozenset[str]

    def matches(self, provider: Provider) -> bool:
        """Return whether the query selects a provider."""
        return (
            self.name in (None, provider.name)
            and self.uuids <= {provider.uuid}
            and (not self.member_of or not self.member_of.isdisjoint(provider.aggregates))
            and all(provider.has_capacity(*item) for item in self.resources.items())
            and self.required <= provider.traits
            and self.forbidden.isdisjoint(provider.traits)
        )


def parse_filter(call: Call[Any]) -> ProviderFilter:
    """Return the filter of a request; raises `InvalidError`."""
    query = call.query
    traits = _parts(query["required"]) if "required" in query else []
    forbidden = {name for name in traits if name.startswith("!") and call.at_least(22)}
    return ProviderFilter(
        name=query.get("name"),
        uuids=frozenset(_uuid(name, query[name]) for name in ("uuid", "in_tree") if name in query),
        member_of=_aggregates(query.getlist("member_of")),
        resources=_amounts(query["resources"]) if "resources" in query else {},
        required=_known("trait", set(traits) - forbidden, TRAITS),
        forbidden=_known("trait", {name[1:] for name in forbidden}, TRAITS),
    )


def _parts(text: str) -> list[str]:
    return [part.strip() for part in text.split(",")]


def _uuid(parameter: str, text: str) -> str:
    if not _UUID.fullmatch(text):
        raise InvalidError(f"Invalid value {text[:50]!r} for {parameter}: it must be a UUID.")
    return text.lower()


def _aggregates(values: list[str]) -> frozenset[str]:
    if len(values) > 1:
        raise InvalidError("Multiple member_of parameters are not supported; use in:UUID,UUID.")
    return frozenset(
        _uuid("member_of", part)
        for text in values
        for part in (_parts(text[3:]) if text.startswith("in:") else [text])
    )


def _amounts(text: str) -> dict[str, int]:
    amounts = {}
    for part in _parts(text):
        if not (match := _AMOUNT.fullmatch(part)):
            raise InvalidError(
                f"Invalid value {part[:50]!r} for resources: write a class and a positive amount, "
                "as in VCPU:2,MEMORY_MB:1024."
            )
        amounts[match[1]] = int(match[2].lstrip("0"))
    _known("resource class", amounts, RESOURCE_CLASSES)
    return amounts


def _known(kind: str, names: Collection[str], known: Collection[str]) -> frozenset[str]:
    if unknown := sorted(set(names) - set(known)):
        raise InvalidError(f"No such {kind}: {unknown[0][:255]!r}.")
    return frozenset(names)
