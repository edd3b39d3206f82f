"""The tables of the administrators' API."""

from __future__ import annotations

from sqlalchemy import JSON, BigInteger, Boolean, Column, Integer, MetaData, String, Table

from atoll.sql import Schema

METADATA = MetaData()

records = Table(
    "records",
    METADATA,
    Column("id", String(40), primary_key=True),
    Column("time", String(40), nullable=False, index=True),
    Column("project_id", String(64), nullable=False, index=True),
    Column("user_id", String(64), nullable=False),
    Column("refused", Boolean, nullable=False),
    Column("record", JSON, nullable=False),
)
"""The latest audit records by request id."""

samples = Table(
    "samples",
    METADATA,
    Column("hour", Integer, primary_key=True, autoincrement=False),
    Column("device", Integer, primary_key=True, autoincrement=False),
    Column("free_bytes", BigInteger, nullable=False),
)
"""Each device's free space, by hours since the Unix epoch."""

SCHEMA = Schema("admin", METADATA, "dashboard.admin.migrations")
