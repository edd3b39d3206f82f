"""Tables that carry the type of their rows, so that mypy checks `row["name"]`.

    class KeyPairRow(TypedDict):
        id: str
        name: str

    key_pairs = TypedTable[KeyPairRow]("key_pair", METADATA, Column("id", ...), Column("name", ...))

`tests/project/test_row_types.py` compares each row type with its table's columns.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Generic, TypeVar

from sqlalchemy import Table

RowT = TypeVar("RowT", bound=Mapping[str, object])


class TypedTable(Table, Generic[RowT]):
    """A table whose rows a `Transaction` returns as a `TypedDict`."""

    inherit_cache = True
