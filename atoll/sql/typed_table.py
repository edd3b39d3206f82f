"""Tables that carry the type of their rows, so that mypy checks `row["name"]`.

    class KeyPairRow(TypedDict):
        id: str
        name: str

    key_pairs = TypedTable[KeyPairRow]("key_pair", METADATA, Column("id", ...), Column("name", ...))

`tests/project/test_row_types.py` compares each row type with its table's columns.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Generic, NewType, Protocol, TypeVar

from sqlalchemy import Table

RowT = TypeVar("RowT", bound=Mapping[str, object])
_TypedName = NewType("_TypedName", str)


class TypedTable(Table, Generic[RowT]):
    """A table whose rows a `Transaction` returns as a `TypedDict`."""

    inherit_cache = True
    fullname: _TypedName  # the narrower type keeps it from matching `PlainTable`


class PlainTable(Protocol):
    """Any `Table` but a `TypedTable`, for the overloads that return untyped rows.

    If a `TypedTable` matched those too, mypy would return `Any` for each row type with an `Any` or
    `Json` column, and check none of its keys.
    """

    fullname: str
