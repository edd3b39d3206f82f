"""The transaction of the image service."""

from __future__ import annotations

from typing import Any

from sqlalchemy import ColumnElement, select

from atoll.listing import Page
from atoll.sql import transaction
from atoll.sql.paging import by_name, narrowed
from atoll.sql.typed_table import RowT, TypedTable


class Transaction(transaction.Transaction):
    """A transaction that can read a page of a table."""

    ORDER = ("id",)

    def page(
        self, table: TypedTable[RowT], page: Page, *conditions: ColumnElement[bool]
    ) -> list[RowT]:
        """Return a page of the rows that meet the conditions; raises InvalidError."""
        query = narrowed(
            self.connection, select(table).where(*conditions), table, by_name(page, table)
        )
        rows: list[Any] = self.rows(query.limit(page.limit))
        return rows
