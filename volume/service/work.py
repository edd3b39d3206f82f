"""One transaction of the volumes: who asks, when, and whether hosts must hear of it."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import cache
from typing import Any, TypeAlias
from uuid import UUID

from sqlalchemy import Connection, Select, Table, Update, bindparam, delete, insert, select, update

from atoll.sql import notify
from atoll.world import Random
from volume.errors import MissingError
from volume.wanted import CHANGED

Ref: TypeAlias = dict[str, Any]


@dataclass(frozen=True, slots=True, kw_only=True)
class Caller:
    """For whom something is done.

    Attributes:
        user_id: empty for the cloud itself.
        project_id: empty for the cloud itself.
        is_admin: whether they see and change what belongs to others.
        quotas: how much the project may have; what is missing, or -1, is no limit.
        request_id: of what they ask.
    """

    user_id: str = ""
    project_id: str = ""
    is_admin: bool = True
    quotas: Mapping[str, int] = field(default_factory=dict)
    request_id: str = ""


ITSELF = Caller()
"""The cloud, which may do everything."""


def timestamp(time_ms: int) -> str:
    """Return a time since 1970 as it is kept and shown."""
    return f"{datetime.fromtimestamp(time_ms / 1000, UTC):%Y-%m-%dT%H:%M:%S.%f}"


@dataclass(slots=True, kw_only=True)
class Work:
    """A transaction.

    Attributes:
        connection: to the tables.
        random: new ids.
        now_ms: when this happens, since 1970.
        client_deadline_ms: when a state ends that begins now and waits for a client.
        caller: who asks.
        woken: the back ends whose orders changed.
    """

    connection: Connection
    random: Random
    now_ms: int
    client_deadline_ms: int
    caller: Caller = ITSELF
    woken: set[str] = field(default_factory=set)

    def new_id(self) -> str:
        """Return an id that nothing has."""
        return str(UUID(bytes=self.random.randbytes(16), version=4))

    def now(self, later_ms: int = 0) -> str:
        """Return the time as it is kept and shown."""
        return timestamp(self.now_ms + later_ms)

    def rows(self, statement: Select[Any]) -> list[Ref]:
        """Return what a query finds."""
        return [dict(row) for row in self.connection.execute(statement).mappings()]

    def row(self, statement: Select[Any]) -> Ref | None:
        """Return the first thing that a query finds."""
        found = self.connection.execute(statement).mappings().first()
        return None if found is None else dict(found)

    def where(self, table: Table, /, **values: Any) -> list[Ref]:
        """Return the rows that have some values, whoever they belong to."""
        if None in values.values():  # SQL has other words for that
            return self.rows(select(table).filter_by(**values))
        found = self.connection.execute(_having(table, *values), values)
        return [dict(row) for row in found.mappings()]

    def late(self, table: Table) -> list[Ref]:
        """Return the rows that have a deadline, and are past it."""
        return self.rows(select(table).where(table.c.deadline_ms.between(1, self.now_ms)))

    def find(self, table: Table, id_: str) -> Ref | None:
        """Return the row of an id, whoever it belongs to."""
        return next(iter(self.where(table, id=id_)), None) if id_ else None

    def get(self, table: Table, id_: str, kind: str) -> Ref:
        """Return the row of an id that the caller sees.

        Raises:
            MissingError: there is none.
        """
        found = self.find(table, id_)
        if found is None or not self.sees(found):
            raise MissingError(kind, id_)
        return found

    def sees(self, row: Mapping[str, Any]) -> bool:
        """Return whether the caller sees what may belong to a project."""
        owner = row.get("project_id", self.caller.project_id)
        return self.caller.is_admin or owner == self.caller.project_id

    def add(self, table: Table, **values: Any) -> None:
        """Keep a new row."""
        self.connection.execute(insert(table), values)

    def create(self, table: Table, /, **values: Any) -> Ref:
        """Keep a new row, by default with a new id, the time and the caller; return it."""
        usual = {"project_id": self.caller.project_id, "user_id": self.caller.user_id}
        usual |= {"id": self.new_id(), "created_at": self.now(), "updated_at": self.now()}
        values = {name: usual[name] for name in usual if name in table.c} | values
        self.add(table, **values)
        return self.where(table, id=values["id"])[0]

    def change(self, table: Table, id_: str, **values: Any) -> None:
        """Change the row of an id."""
        if "updated_at" in table.c:
            values.setdefault("updated_at", self.now())
        self.connection.execute(_changing(table), {**values, "row_id": id_})

    def remove(self, table: Table, *ids: str) -> None:
        """Delete the rows of some ids."""
        if ids:
            self.connection.execute(delete(table).where(table.c.id.in_(ids)))

    def finish(self) -> None:
        """Wake the hosts if something changed for them, once this is committed."""
        if self.woken:
            notify(self.connection, CHANGED, {"hosts": sorted(self.woken)})


@cache
def _having(table: Table, *names: str) -> Select[Any]:
    """Return a query by some columns. To build one takes longer than to run it."""
    return select(table).where(*(table.c[name] == bindparam(name) for name in names))


@cache
def _changing(table: Table) -> Update:
    return update(table).where(table.c.id == bindparam("row_id"))
