"""The tables that all services share: the log of all sagas, the epochs, and locks."""

from __future__ import annotations

from sqlalchemy import JSON, BigInteger, Column, Integer, MetaData, String, Table

from atoll.sql import Schema

METADATA = MetaData()
sagas = Table(
    "sagas",
    METADATA,
    Column("id", String(32), primary_key=True),
    Column("name", String(64), nullable=False),
    Column("course", String(8), nullable=False, index=True),
    Column("position", Integer, nullable=False),
    Column("facts", JSON, nullable=False),
    Column("holder", String(255), nullable=False),
    Column("held_until_ms", BigInteger, nullable=False),
)
epochs = Table(
    "epochs",
    METADATA,
    Column("number", BigInteger, primary_key=True, autoincrement=False),
    Column("reason", String(255), nullable=False),
)
"""See `atoll.control.epoch`."""
locks = Table(
    "locks",
    METADATA,
    Column("name", String(255), primary_key=True),
    Column("holder", String(255), nullable=False),
    Column("held_until_ms", BigInteger, nullable=False),
)
"""See `atoll.saga.locks`."""

SCHEMA = Schema("sagas", METADATA, "atoll.saga.migrations")
