"""The column types that services' tables are made of. None of these columns is nullable.

Migrations must not use them: a migration has to create the same tables in every later release.
"""

from __future__ import annotations

from typing import Any, Final

from sqlalchemy import JSON, BigInteger, Boolean, Column, Integer, MetaData, String, Text

ID_LENGTH: Final = 36
"""The length of a UUID with its dashes."""


def new_metadata() -> MetaData:
    """Return metadata that names all constraints and indexes, so that migrations can drop them."""
    return MetaData(
        naming_convention={
            "ix": "ix_%(column_0_N_label)s",
            "uq": "uq_%(table_name)s_%(column_0_N_name)s",
            "fk": "fk_%(table_name)s_%(column_0_N_name)s_%(referred_table_name)s",
            "pk": "pk_%(table_name)s",
        }
    )


def key() -> Column[str]:
    """Return the primary key `id`, for a UUID."""
    return Column("id", String(ID_LENGTH), primary_key=True)


def serial() -> Column[int]:
    """Return the auto-incrementing primary key `number`."""
    # SQLite increments only a key whose type is exactly INTEGER.
    return Column("number", BigInteger().with_variant(Integer, "sqlite"), primary_key=True)


def text(name: str, length: int = 255, **options: Any) -> Column[str]:
    """Return a string column that is empty by default."""
    return Column(name, String(length), nullable=False, default="", **options)


def long_text(name: str) -> Column[str]:
    """Return a string column of unlimited length that is empty by default."""
    return Column(name, Text, nullable=False, default="")


def number(name: str, default: int = 0, **options: Any) -> Column[int]:
    """Return a 64-bit integer column."""
    return Column(name, BigInteger, nullable=False, default=default, **options)


def flag(name: str, *, default: bool = False) -> Column[bool]:
    """Return a boolean column."""
    return Column(name, Boolean, nullable=False, default=default)


def json_value(name: str, default: object) -> Column[Any]:
    """Return a JSON column."""
    return Column(name, JSON, nullable=False, default=default)
