"""Columns that many tables use."""

from __future__ import annotations

from sqlalchemy import Column, ForeignKey, MetaData, String

METADATA = MetaData(
    naming_convention={
        "ix": "ix_%(table_name)s_%(column_0_N_name)s",
        "uq": "uq_%(table_name)s_%(column_0_N_name)s",
        "fk": "fk_%(table_name)s_%(column_0_N_name)s",
        "pk": "pk_%(table_name)s",
    }
)

ID_LENGTH_MAX = 64
NAME_LENGTH_MAX = 255


def id_column(name: str = "id") -> Column[str]:
    """Return a column for a row's id."""
    return Column(name, String(ID_LENGTH_MAX), primary_key=True)


def reference(name: str, to: str, *, is_key: bool = False) -> Column[str]:
    """Return a foreign key. The row is deleted together with the row that it refers to.

    Args:
        to: "table.column".
        is_key: whether it is part of the primary key.
    """
    return Column(
        name,
        String(ID_LENGTH_MAX),
        ForeignKey(to, ondelete="CASCADE"),
        primary_key=is_key,
        nullable=False,
        index=not is_key,
    )
