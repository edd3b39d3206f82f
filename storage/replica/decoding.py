"""Gives values their types back after msgpack, which sends a NamedTuple as an array."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from storage.model.tuples import tuple_of

Decode = Callable[[Any], Any]


def plain(value: Any) -> Any:
    """Return a value that needs no decoding."""
    return value


def maybe(decode: Decode) -> Decode:
    """Decode a value that may be None."""

    def read(value: Any) -> Any:
        return None if value is None else decode(value)

    return read


def many(decode: Decode) -> Decode:
    """Decode a list."""

    def read(value: Any) -> Any:
        return [decode(one) for one in value]

    return read


def both(first: Decode, second: Decode) -> Decode:
    """Decode a pair."""

    def read(value: Any) -> Any:
        return first(value[0]), second(value[1])

    return read


def named(kind: Any, **fields: Decode) -> Decode:
    """Decode a NamedTuple; fields without a decoder in `fields` need no decoding."""
    if not fields:
        return lambda value: tuple_of(kind, value)
    places = [(kind._fields.index(name), decode) for name, decode in fields.items()]

    def read(value: Any) -> Any:
        values = list(value)
        for place, decode in places:
            values[place] = decode(values[place])
        return tuple_of(kind, values)

    return read
