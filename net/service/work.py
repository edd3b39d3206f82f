"""One transaction of the networks: who asks, what they may see, and what hosts must hear of."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import cache
from typing import Any, TypeAlias
from uuid import UUID

from sqlalchemy import (
    ColumnElement,
    Connection,
    CursorResult,
    Executable,
    Select,
    Table,
    bindparam,
    func,
    literal,
    select,
    update,
)

from atoll.sealer import Sealer
from atoll.world import Random
from net import model
from net.errors import NotYours, OverQuota

Ref: TypeAlias = dict[str, Any]


@dataclass(frozen=True, slots=True, kw_only=True)
class Work:
    """A transaction.

    Attributes:
        connection: to the tables.
        random: ids, and addresses of interfaces.
        now_s: when this happens, in seconds since 1970.
        epoch: of the tables, which is higher after each restore.
        project_id: of whoever asks; empty where the cloud itself does.
        is_admin: whether they see and change what belongs to others.
        quotas: how much of each resource the project may have; what is missing has no limit.
        sealer: encrypts the private keys of load balancers.
        touched: ids of networks, routers and load balancers that changed for hosts → which it is.
        woken: hosts that are to ask again.
        gone_ports: guests' ports that were deleted → their network.
    """

    connection: Connection
    random: Random
    now_s: float
    epoch: int
    project_id: str = ""
    is_admin: bool = True
    quotas: Mapping[str, int] = field(default_factory=dict)
    sealer: Sealer
    touched: dict[str, str] = field(default_factory=dict)
    woken: set[str] = field(default_factory=set)
    gone_ports: dict[str, str] = field(default_factory=dict)

    def new_id(self) -> str:
        """Return an id that nobody has."""
        return str(UUID(bytes=self.random.randbytes(16), version=4))

    def now(self) -> str:
        """Return the time as the API shows it."""
        return f"{datetime.fromtimestamp(self.now_s, UTC):%Y-%m-%dT%H:%M:%SZ}"

    def touch(self, kind: str, *ids: str | None) -> None:
        """Have hosts look at some networks, routers or load balancers again."""
        self.touched.update(dict.fromkeys(filter(None, ids), kind))

    def check_admin(self, what: str) -> None:
        """Refuse what is for administrators alone.

        Raises:
            NotYours: this is none.
        """
        if not self.is_admin:
            raise NotYours(what)

    def reserve(self, action: str, old: Ref, new: Ref, *names: str) -> None:
        """Refuse changes of attributes that only administrators may change."""
        for name in names:
            if name in new and (new[name] or None) != (old.get(name) or None):
                self.check_admin(f"{action}:{model.ALIASES.get(name, name)}")

    def owns(self, row: Ref) -> bool:
        """Return whether the caller may change a resource."""
        return self.is_admin or row["project_id"] == self.project_id

    def check_quota(self, resource: str, table: Table, project_id: str) -> None:
        """See that a project may have one more of something.

        Raises:
            OverQuota: it may not.
        """
        limit = self.quotas.get(resource, -1)
        if limit >= 0 and self.count(table, project_id=project_id) >= limit:
            raise OverQuota([resource])

    def next_revision(self) -> int:
        """Return the revision from which on documents include this transaction; at first 1."""
        return int(self.connection.scalar(select(model.progress.c.revision)) or 0) + 1

    def count(self, table: Table, **values: object) -> int:
        """Return how many rows have some values."""
        return (
            self.connection.scalar(select(func.count()).select_from(table).filter_by(**values)) or 0
        )

    def exists(self, *conditions: ColumnElement[bool]) -> bool:
        """Return whether any row meets some conditions."""
        return bool(self.column(select(literal(1)).where(*conditions).limit(1)))

    def where(
        self, table: Table, *conditions: ColumnElement[bool], **values: str | int
    ) -> list[Ref]:
        """Return the rows that meet conditions and have some values, oldest first."""
        statement = _selection(table, *values)
        found = self.connection.execute(
            statement.where(*conditions) if conditions else statement, values
        )
        return [dict(row) for row in found.mappings()]

    def by_id(self, table: Table, ids: Iterable[str | None]) -> dict[str, Ref]:
        """Return the rows with some ids."""
        wanted = set(filter(None, ids))
        return (
            {row["id"]: row for row in self.where(table, table.c.id.in_(wanted))} if wanted else {}
        )

    def revise(self, table: Table, which: ColumnElement[bool], **values: object) -> None:
        """Change resources, which gives each a new revision."""
        revision = {"updated_at": self.now(), "revision_number": table.c.revision_number + 1}
        self.execute(update(table).where(which).values(**values, **revision))

    def execute(
        self, statement: Executable, rows: Sequence[Ref] | None = None
    ) -> CursorResult[*tuple[Any, ...]]:
        """Run a statement, maybe for each of some rows."""
        return self.connection.execute(statement, rows)

    def rows(self, statement: Any) -> list[Ref]:
        """Return what a statement selects, row by row."""
        return [dict(row) for row in self.connection.execute(statement).mappings()]

    def column(self, statement: Any) -> list[Any]:
        """Return the first column of what a statement selects."""
        return list(self.connection.execute(statement).scalars())


@cache
def _selection(table: Table, *names: str) -> Select[Any]:
    """Return a statement with a parameter for each name; to build costs more than to run."""
    statement = select(table).where(*(table.c[name] == bindparam(name) for name in names))
    return (
        statement.order_by(table.c.created_at, table.c.id) if "created_at" in table.c else statement
    )
