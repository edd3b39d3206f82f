"""One transaction of the servers: who asks, and what hosts must hear of."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any, TypeAlias
from uuid import UUID

from sqlalchemy import (
    ColumnElement,
    Connection,
    Select,
    Table,
    delete,
    func,
    insert,
    select,
    update,
)

from atoll.sql import notify
from atoll.world import Random
from compute import model
from compute.errors import QuotaError
from compute.wanted import CHANGED

Ref: TypeAlias = dict[str, Any]


@dataclass(frozen=True, slots=True, kw_only=True)
class Caller:
    """For whom something is done.

    Attributes:
        user_id: empty for the cloud itself.
        project_id: empty for the cloud itself.
        is_admin: whether they see and change what belongs to others.
        quotas: how much of each thing the project may have; -1, and what is missing, is no limit.
        request_id: of what they ask.
    """

    user_id: str = ""
    project_id: str = ""
    is_admin: bool = True
    quotas: Mapping[str, int] = field(default_factory=dict)
    request_id: str = ""


ITSELF = Caller()
"""The cloud, which may do everything."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Work:
    """A transaction.

    Attributes:
        connection: to the tables.
        random: new ids.
        now_ms: when this happens, since 1970.
        caller: who asks.
        hosts: those for which something changed.
        changed: ids of the servers that changed.
        begun: ids of the servers for which a saga begins.
    """

    connection: Connection
    random: Random
    now_ms: int
    caller: Caller = ITSELF
    hosts: set[str] = field(default_factory=set)
    changed: set[str] = field(default_factory=set)
    begun: set[str] = field(default_factory=set)

    def new_id(self) -> str:
        """Return an id that nothing has."""
        return str(UUID(bytes=self.random.randbytes(16), version=4))

    def now(self) -> str:
        """Return the time as it is kept: "2026-12-24T08:00:00Z"."""
        return time_of(self.now_ms)

    def rows(self, statement: Select[Any]) -> list[Ref]:
        """Return what a query finds."""
        result = self.connection.execute(statement)
        names = tuple(result.keys())  # a row's own mapping costs a call for each column
        return [dict(zip(names, row, strict=True)) for row in result.all()]

    def row(self, statement: Select[Any]) -> Ref | None:
        """Return the first thing that a query finds."""
        result = self.connection.execute(statement)
        names, found = result.keys(), result.first()
        return None if found is None else dict(zip(names, found, strict=True))

    def column(self, statement: Select[Any]) -> list[Any]:
        """Return the first column of what a query finds."""
        return list(self.connection.scalars(statement))

    def insert(self, table: Table, /, **values: object) -> Any:
        """Add a row; return the first column of its key."""
        key = self.connection.execute(insert(table), values).inserted_primary_key
        return key and key[0]

    def update(self, table: Table, /, *conditions: ColumnElement[bool], **values: object) -> int:
        """Change rows; return how many."""
        return self.connection.execute(update(table).where(*conditions).values(values)).rowcount

    def delete(self, table: Table, *conditions: ColumnElement[bool]) -> int:
        """Delete rows; return how many."""
        return self.connection.execute(delete(table).where(*conditions)).rowcount

    def next_revision(self) -> int:
        """Return the revision of a change that hosts are to hear of."""
        table = model.progress
        counted = update(table).values(revision=table.c.revision + 1)
        if not self.connection.execute(counted).rowcount:
            self.connection.execute(insert(table).values(id=1, revision=1))
        return int(self.connection.scalar(select(table.c.revision)) or 0)

    def check_quota(self, name: str, wanted: int, used: int) -> None:
        """See that the caller's project may have more of something.

        Raises:
            QuotaError: it may not.
        """
        limit = self.caller.quotas.get(name, -1)
        if limit >= 0 and used + wanted > limit:
            raise QuotaError(name, wanted, used, limit)

    def finish(self) -> None:
        """Wake the hosts for which something changed, once this is committed."""
        if self.hosts:
            notify(self.connection, CHANGED, {"hosts": sorted(self.hosts)})


def time_of(now_ms: int) -> str:
    """Return a time as it is kept and shown."""
    return f"{datetime.fromtimestamp(now_ms / 1000, UTC):%Y-%m-%dT%H:%M:%SZ}"


def count(work: Work, statement: Select[Any]) -> int:
    """Return how many rows a query finds."""
    return int(work.connection.scalar(select(func.count()).select_from(statement.subquery())) or 0)
