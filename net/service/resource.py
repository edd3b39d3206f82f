"""What all kinds of resources have in common: who sees them, times, revisions and tags."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

from sqlalchemy import ColumnElement, Connection, Table, delete, insert, or_, select, true

from atoll.failures import FormattedFailure
from atoll.json_types import Json
from atoll.listing import ALL, Page
from atoll.sql import TableOperations
from atoll.sql.paging import read_page
from net import model
from net.errors import NotYours
from net.service.sharing import SHARED, follow_flags, granted
from net.service.transaction import Transaction


@dataclass(frozen=True, slots=True)
class Kind(TableOperations[Transaction]):
    """A kind of resource; a row is what its functions pass around, `show` makes it Neutron's.

    Attributes:
        lost: what is said of an id that nothing has, or nothing that the caller sees.
        object_type: what RBAC policies call it; empty if it cannot be shared.
        also: condition of what else the caller sees.
    """

    lost: type[FormattedFailure] = FormattedFailure
    object_type: str = ""
    also: Callable[[Transaction], ColumnElement[bool]] | None = None

    def connection(self, tx: Transaction) -> Connection:
        """Return the connection of a transaction."""
        return tx.connection

    def missing(self, resource_id: str) -> FormattedFailure:  # type: ignore[override]
        """Return the error for an id that nothing has."""
        return self.lost(resource_id)

    def find(self, tx: Transaction, resource_id: str) -> Json | None:
        """Return the resource with an id, whoever asks."""
        return next(iter(tx.where(self.table, id=resource_id)), None)

    def shared(self, tx: Transaction) -> set[str]:
        """Return the ids of what is shared with the caller."""
        return set(tx.column(granted(tx.project_id, self.object_type, SHARED)))

    def show(self, tx: Transaction, rows: Sequence[Json]) -> list[Json]:
        """Return resources with all their columns."""
        shown = standard(tx, rows, *self.table.c.keys())
        if not self.object_type:
            return shown
        shared = self.shared(tx)
        return [{**one, "shared": one["id"] in shared} for one in shown]

    def remove(self, tx: Transaction, row: Json) -> None:
        """Delete a resource that nothing depends on."""
        self.delete(tx, row["id"])

    def seen(self, tx: Transaction) -> ColumnElement[bool]:
        """Return the condition of what the caller sees."""
        if tx.is_admin:
            return true()
        ways = [self.also(tx)] if self.also else []
        if self.object_type:
            ways.append(self.table.c.id.in_(granted(tx.project_id, self.object_type)))
        return or_(self.table.c.project_id == tx.project_id, *ways)

    def see(self, tx: Transaction, resource_id: str) -> Json:
        """Return a resource that the caller sees.

        Raises:
            Failure: there is none.
        """
        row = self.get(tx, resource_id)
        if not tx.owns(row) and not tx.exists(self.table.c.id == resource_id, self.seen(tx)):
            raise self.missing(resource_id)
        return row

    def own(self, tx: Transaction, resource_id: str) -> Json:
        """Return a resource that the caller may change.

        Raises:
            Failure: there is none, or it is only shared with them.
        """
        row = self.see(tx, resource_id)
        if not tx.owns(row):
            raise NotYours(f"A change of {self.name} {resource_id}")
        return row

    def list(
        self, tx: Transaction, page: Page = ALL, *conditions: ColumnElement[bool]
    ) -> list[Json]:
        """Return what a query asks for, of what the caller sees."""
        statement = select(self.table).where(self.seen(tx), *conditions)
        rows = read_page(tx.connection, statement, self.table, page)
        return [dict(row) for row in rows.entries]

    def create(self, tx: Transaction, ref: Json) -> Json:
        """Keep a new resource and return it."""
        now = tx.now()
        times = {"created_at": now, "updated_at": now, "revision_number": 1}
        row = TableOperations.create(self, tx, {"id": tx.new_id(), **ref, **times})
        follow_flags(tx, self.object_type, {}, row)
        if ref.get("tags"):
            set_tags(tx, row["id"], ref["tags"])
        return row

    def change(self, tx: Transaction, old: Json, new: Json) -> Json:
        """Change attributes of a resource and return it."""
        values = {name: value for name, value in self._values(new).items() if value != old[name]}
        tx.revise(self.table, self.table.c.id == old["id"], **values)
        follow_flags(tx, self.object_type, old, old | values)
        if "tags" in new:
            set_tags(tx, old["id"], new["tags"] or ())
        return self.get(tx, old["id"])

    def delete(self, tx: Transaction, resource_id: str) -> None:
        """Delete a resource, its tags, and the policies that share it."""
        TableOperations.delete(self, tx, resource_id)
        set_tags(tx, resource_id, ())
        if self.object_type:
            tx.execute(delete(model.rbac_policies).filter_by(object_id=resource_id))


def drop_parts(tx: Transaction, table: Table, **values: str) -> None:
    """Delete resources that go with another, and their tags."""
    ids = select(table.c.id).filter_by(**values)
    tx.execute(delete(model.tags).where(model.tags.c.resource_id.in_(ids)))
    tx.execute(delete(table).filter_by(**values))


def picked(row: Json, *names: str) -> Json:
    """Return some attributes."""
    return {name: row[name] for name in names}


def standard(tx: Transaction, rows: Sequence[Json], *names: str) -> list[Json]:
    """Return what all resources show, and some columns as they are; tags come in one query."""
    tags = tags_of(tx, [row["id"] for row in rows])
    always = ("id", "name", "description", "created_at", "updated_at", "revision_number")
    return [
        picked(row, *always, *names)
        | {"project_id": row["project_id"], "tenant_id": row["project_id"], "tags": tags[row["id"]]}
        for row in rows
    ]


def tags_of(tx: Transaction, ids: Iterable[str]) -> dict[str, list[str]]:
    """Return the tags of some resources."""
    found: dict[str, list[str]] = {id_: [] for id_ in ids}
    table = model.tags
    statement = (
        select(table)
        .where(table.c.resource_id.in_(found))
        .order_by(table.c.resource_id, table.c.tag)
    )
    for row in tx.rows(statement):
        found[row["resource_id"]].append(row["tag"])
    return found


def set_tags(tx: Transaction, resource_id: str, tags: Iterable[str]) -> list[str]:
    """Replace the tags of a resource and return them."""
    tx.execute(delete(model.tags).where(model.tags.c.resource_id == resource_id))
    rows = [{"resource_id": resource_id, "tag": tag} for tag in sorted(set(tags))]
    if rows:
        tx.execute(insert(model.tags), rows)
    return [row["tag"] for row in rows]


def grouped(rows: Iterable[Json], key: str, *, keeps_key: bool = True) -> dict[str, list[Json]]:
    """Return rows by what they have in a column; any other value has no rows."""
    found: dict[str, list[Json]] = defaultdict(list)
    for row in rows:
        found[row[key] if keeps_key else row.pop(key)].append(row)
    return found
