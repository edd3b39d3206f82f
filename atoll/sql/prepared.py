"""Queries that run so often that SQLAlchemy's work for each execution matters.

On SQLite, that work is several times the query's own. So SQLAlchemy compiles the query and provides
the conversions of its types once, and the driver runs it.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from sqlalchemy import Connection, Dialect, Select

_Converter = Callable[[Any], Any]


class _Compiled(NamedTuple):
    sql: str
    constants: Mapping[str, object]
    parameters: list[tuple[str, _Converter | None]]
    names: list[str]
    converters: list[tuple[str, _Converter]]


class PreparedQuery:
    """A query whose values are `bindparam`s. It cannot have `IN` with a list."""

    def __init__(self, query: Select[*tuple[Any, ...]]) -> None:
        self.query = query
        self._compiled: _Compiled | None = None

    def rows(self, connection: Connection, /, **values: object) -> list[Any]:
        """Return the rows, each as a dict."""
        if connection.dialect.name != "sqlite" or not connection.in_transaction():
            result = connection.execute(self.query, values)
            keys = tuple(result.keys())
            return [dict(zip(keys, row, strict=True)) for row in result.all()]
        self._compiled = self._compiled or self._compile(connection.dialect)
        sql, constants, parameters, names, converters = self._compiled
        values = {**constants, **values}
        bound = [bind(values[name]) if bind else values[name] for name, bind in parameters]
        driver: Any = connection.connection.dbapi_connection
        rows = [dict(zip(names, row, strict=True)) for row in driver.execute(sql, bound).fetchall()]
        for row in rows:
            for name, convert in converters:
                row[name] = convert(row[name])
        return rows

    def _compile(self, dialect: Dialect) -> _Compiled:
        compiled: Any = self.query.compile(dialect=dialect)
        binds = [(name, compiled.binds[name]) for name in compiled.positiontup]
        columns = {str(name): column for name, column in self.query.selected_columns.items()}
        return _Compiled(
            compiled.string,
            {name: bind.value for name, bind in binds if not bind.required},
            [
                (name, bind.type.dialect_impl(dialect).bind_processor(dialect))
                for name, bind in binds
            ],
            list(columns),
            [
                (name, convert)
                for name, column in columns.items()
                if (convert := column.type.dialect_impl(dialect).result_processor(dialect, None))
            ],
        )
