"""The kinds of columns that the tables of networks are made of."""

from __future__ import annotations

from typing import Any

from sqlalchemy import (
    JSON,
    BigInteger,
    Boolean,
    Column,
    ForeignKey,
    Integer,
    MetaData,
    String,
)

ID_LENGTH = 36
METADATA = MetaData(
    naming_convention={
        "ix": "ix_%(column_0_N_label)s",
        "uq": "uq_%(table_name)s_%(column_0_N_name)s",
        "fk": "fk_%(table_name)s_%(column_0_N_name)s_%(referred_table_name)s",
        "pk": "pk_%(table_name)s",
    }
)


def key() -> Column[str]:
    """Return the id of a row."""
    return Column("id", String(ID_LENGTH), primary_key=True)


def text(name: str, length: int = 255, *, index: bool = False) -> Column[str]:
    """Return a column of text, empty by default."""
    return Column(name, String(length), nullable=False, default="", index=index)


def flag(name: str, *, default: bool) -> Column[bool]:
    """Return a column that is true or false."""
    return Column(name, Boolean, nullable=False, default=default)


def array(name: str) -> Column[Any]:
    """Return a column with a JSON list."""
    return Column(name, JSON, nullable=False, default=[])


def reference(
    target: str, *, name: str = "", dies_with: bool = True, is_key: bool = False
) -> Column[str]:
    """Return a column that names a row of another table."""
    return Column(
        name or f"{target}_id",
        String(ID_LENGTH),
        ForeignKey(f"{target}.id", ondelete="CASCADE" if dies_with else None),
        nullable=False,
        primary_key=is_key,
        index=not is_key,
    )


def standard() -> tuple[Column[Any], ...]:
    """Return what all resources have."""
    return (
        key(),
        Column("project_id", String(64), nullable=False, default="", index=True),
        text("name"),
        text("description"),
        Column("revision_number", Integer, nullable=False, default=0),
        text("created_at", 20),
        text("updated_at", 20),
    )


def number(name: str, default: int = 0) -> Column[int]:
    """Return a column that always has a number."""
    return Column(name, BigInteger, nullable=False, default=default)


def mapping(name: str) -> Column[Any]:
    """Return a column with a JSON object."""
    return Column(name, JSON, nullable=False, default={})


def link(name: str) -> Column[str]:
    """Return a column that may name a row of another table."""
    return Column(name, String(ID_LENGTH), index=True)
