"""Template values beyond JSON: secrets, unknown values, and decimals that keep their spelling."""

from __future__ import annotations

import json
from typing import Any, Final, TypeVar, cast

T = TypeVar("T")


class DecimalNumber(float):
    """A decimal number that keeps its spelling, because as a string 1.30 differs from 1.3."""

    text: str

    def __new__(cls, text: str) -> DecimalNumber:
        """Parse a decimal number."""
        number = super().__new__(cls, text)
        number.text = text
        return number


class Secret:
    """Marks the value of a hidden parameter, and every value computed from one.

    A marked text or number works like any other, so only code that shows a value needs to know
    about it: see `secrecy`. Lists and mappings are marked by marking all that they contain.
    """

    __slots__ = ()


class _SecretText(Secret, str):
    __slots__ = ()


class _SecretInteger(Secret, int):
    pass


class _SecretDecimal(Secret, DecimalNumber):
    pass


def conceal(value: Any) -> Any:
    """Return a value marked as secret. Python allows no mark on a boolean or None."""
    if isinstance(value, Secret | bool):
        return value
    if isinstance(value, str):
        return _SecretText(value)
    if isinstance(value, int):
        return _SecretInteger(value)
    if isinstance(value, float):
        return _SecretDecimal(as_text(value))
    if isinstance(value, dict):
        return {conceal(key): conceal(one) for key, one in value.items()}
    return [conceal(one) for one in value] if isinstance(value, list) else value


def has_secret(value: object) -> bool:
    """Return whether any part of a value is secret."""
    if isinstance(value, dict):
        return any(map(has_secret, value)) or any(map(has_secret, value.values()))
    if isinstance(value, list):
        return any(map(has_secret, value))
    return isinstance(value, Secret)


def derived(result: T, *sources: object) -> T:
    """Return a result, which is secret if anything that it was computed from is."""
    return cast("T", conceal(result)) if any(map(has_secret, sources)) else result


class _Sentinel:
    """A named sentinel value."""

    def __init__(self, name: str) -> None:
        self._name = name

    def __repr__(self) -> str:
        return self._name


UNKNOWN: Final = _Sentinel("(known later)")
"""A value that depends on a resource that does not exist yet."""
ABSENT: Final = _Sentinel("(absent)")
"""`AWS::NoValue`: the key or list entry is omitted."""


def has_unknown(value: object) -> bool:
    """Return whether a part of a value is not known yet."""
    if isinstance(value, dict):
        return any(map(has_unknown, value.values()))
    if isinstance(value, list):
        return any(map(has_unknown, value))
    return value is UNKNOWN


def as_text(value: object) -> str:
    """Convert a value to a string for substitution; lists and mappings become JSON."""
    if isinstance(value, str):
        return value
    if isinstance(value, DecimalNumber):
        return derived(value.text, value)
    if isinstance(value, dict | list):
        return derived(json.dumps(value, default=repr), value)
    return "" if value is None else derived(str(value), value)


def as_json(value: Any) -> Any:
    """Replace UNKNOWN and ABSENT by placeholder strings, so that a value can be serialized."""
    if isinstance(value, dict):
        return {name: as_json(one) for name, one in value.items()}
    if isinstance(value, list):
        return [as_json(one) for one in value]
    return repr(value) if isinstance(value, _Sentinel) else value
