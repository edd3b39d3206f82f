"""The row type of each `TypedTable` lists the table's columns, with their types."""

import importlib
from types import NoneType, UnionType
from typing import (
    Any,
    Literal,
    TypedDict,
    Union,
    get_args,
    get_origin,
    get_type_hints,
    is_typeddict,
)

from sqlalchemy import JSON, Column, Integer, MetaData, String

from atoll.sql.typed_table import TypedTable
from tests.project.source_tree import sources


def typed_tables():
    names = (source.name for source in sources() if "= TypedTable[" in source.text)
    for name in names:
        module = importlib.import_module(name.removesuffix(".py").replace("/", "."))
        yield from (value for value in vars(module).values() if isinstance(value, TypedTable))


def differences(table):
    (row_type,) = get_args(table.__orig_class__)
    assert is_typeddict(row_type)
    hints = get_type_hints(row_type)
    for name in sorted(hints.keys() ^ set(table.c.keys())):
        yield f"{table.name}.{name} is only in {'the row type' if name in hints else 'the table'}"
    for column in table.c:
        if column.name in hints and not describes(hints[column.name], column):
            yield f"{table.name}.{column.name} is not {hints[column.name]}"


def describes(hint, column):
    if hint is Any:
        return isinstance(column.type, JSON)
    options = set(get_args(hint)) if get_origin(hint) in (Union, UnionType) else {hint}
    if (NoneType in options) != column.nullable:
        return False
    return isinstance(column.type, JSON) or all(
        actual is column.type.python_type
        for option in options - {NoneType}
        for actual in (map(type, get_args(option)) if get_origin(option) is Literal else [option])
    )


def test_row_types_match_their_tables():
    tables = set(typed_tables())
    assert tables
    assert [difference for table in tables for difference in differences(table)] == []


def test_each_kind_of_difference_is_reported():
    class Row(TypedDict):
        id: int
        name: str
        state: Literal["on", "off"] | None
        size: str
        gone: str

    table = TypedTable[Row](
        "t",
        MetaData(),
        Column("id", Integer, primary_key=True),
        Column("name", String),
        Column("state", String),
        Column("size", Integer, nullable=False),
        Column("new", String),
    )
    reported = [difference.split()[0] for difference in differences(table)]
    assert reported == ["t.gone", "t.new", "t.name", "t.size"]
