"""Compares distinguished names, which can be written in several ways (RFC 4514)."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import TypeAlias

Name: TypeAlias = tuple[frozenset[tuple[str, str]], ...]
"""The parts of a name, from the entry up. Each part is a set of attributes with values."""

_SHORT: Mapping[str, str] = {
    **dict.fromkeys(("commonname", "2.5.4.3"), "cn"),
    **dict.fromkeys(("surname", "2.5.4.4"), "sn"),
    **dict.fromkeys(("countryname", "2.5.4.6"), "c"),
    **dict.fromkeys(("localityname", "2.5.4.7"), "l"),
    **dict.fromkeys(("stateorprovincename", "2.5.4.8"), "st"),
    **dict.fromkeys(("organizationname", "2.5.4.10"), "o"),
    **dict.fromkeys(("organizationalunitname", "2.5.4.11"), "ou"),
    **dict.fromkeys(("userid", "0.9.2342.19200300.100.1.1"), "uid"),
    **dict.fromkeys(("domaincomponent", "0.9.2342.19200300.100.1.25"), "dc"),
}
_PAIR = re.compile(r"\s*([a-zA-Z0-9.-]+)\s*=((?:\\.|[^\\,;+])*)([,;+]|$)", re.DOTALL)
_ESCAPED = re.compile(r"((?:\\[0-9a-fA-F]{2})+)|\\(.)", re.DOTALL)


def is_name(dn: str) -> bool:
    """Return whether a text is a distinguished name. An empty one names the root."""
    return all(kind for kind, _, _ in _pairs(dn))


def read_name(dn: str) -> Name:
    """Return a name in a normal form that is the same for all of its spellings."""
    parts: list[set[tuple[str, str]]] = [set()]
    for kind, value, separator in _pairs(dn):
        parts[-1].add((kind, _folded(value)))
        if separator != "+":
            parts.append(set())
    return tuple(frozenset(part) for part in parts if part)


def own_attribute(dn: str) -> tuple[str, str]:
    """Return an attribute, with its value, that distinguishes an entry from its siblings."""
    kind, value, _ = next(_pairs(dn))
    return kind, value


def _pairs(dn: str) -> Iterator[tuple[str, str, str]]:
    """Yield attributes, values and the separators after them.

    Invalid text has an empty attribute.
    """
    position = 0
    while position < len(dn):
        match = _PAIR.match(dn, position)
        if match is None:
            yield "", dn[position:], ""
            return
        kind, value, separator = match.groups()
        yield _SHORT.get(kind.lower(), kind.lower()), _ESCAPED.sub(_plain, value).strip(), separator
        position = match.end()


def _plain(escaped: re.Match[str]) -> str:
    """Return what an escaped character or a sequence of escaped bytes stands for."""
    if escaped[1]:
        return bytes.fromhex(escaped[1].replace("\\", "")).decode("utf-8", "replace")
    return str(escaped[2])


def _folded(value: str) -> str:
    """Return a value in the form used for comparing names (a simple version of RFC 4518)."""
    return " ".join(value.casefold().split())
