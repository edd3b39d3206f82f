"""What all kinds of resources have in common: who sees them, times, revisions and tags."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

from sqlalchemy import ColumnElement, Connection, Table, delete, insert, or_, select, true

from atoll.failures import FormattedFailure
from atoll.listing import ALL, Page
from atoll.sql import TableOperations
from atoll.sql.paging import read_page
from net import model
from net.errors import NotYours
from net.service.sharing import SHARED, follow_flags, granted
from net.service.work import Ref, Work


@dataclass(frozen=True, slots=True)
class Kind(TableOperations[Work]):
    """A kind of resource; a row is what its functions pass around, `show` makes it Neutron's.

    Attributes:
        lost: what is said of an id that nothing has, or nothing that the caller sees.
        object_type: what RBAC policies call it; empty if it cannot be shared.
        also: condition of what else the caller sees.
    """

    lost: type[FormattedFailure] = FormattedFailure
    object_type: str = ""
    also: Callable[[Work], ColumnElement[bool]] | None = None

    def connection(self, work: Work) -> Connection:
        """Return the connection of a transaction."""
        return work.connection

    def missing(self, resource_id: str) -> FormattedFailure:  # type: ignore[override]
        """Return the error for an id that nothing has."""
        return self.lost(resource_id)

    def find(self, work: Work, resource_id: str) -> Ref | None:
        """Return the resource with an id, whoever asks."""
        return next(iter(work.where(self.table, id=resource_id)), None)

    def shared(self, work: Work) -> set[str]:
        """Return the ids of what is shared with the caller."""
        return set(work.column(granted(work.project_id, self.object_type, SHARED)))

    def show(self, work: Work, rows: Sequence[Ref]) -> list[Ref]:
        """Return resources with all their columns."""
        shown = standard(work, rows, *self.table.c.keys())
        if not self.object_type:
            return shown
        shared = self.shared(work)
        return [{**one, "shared": one["id"] in shared} for one in shown]

    def remove(self, work: Work, row: Ref) -> None:
        """Delete a resource that nothing depends on."""
        self.delete(work, row["id"])

    def seen(self, work: Work) -> ColumnElement[bool]:
        """Return the condition of what the caller sees."""
        if work.is_admin:
            return true()
        ways = [self.also(work)] if self.also else []
        if self.object_type:
            ways.append(self.table.c.id.in_(granted(work.project_id, self.object_type)))
        return or_(self.table.c.project_id == work.project_id, *ways)

    def see(self, work: Work, resource_id: str) -> Ref:
        """Return a resource that the caller sees.

        Raises:
            Failure: there is none.
        """
        row = self.get(work, resource_id)
        if not work.owns(row) and not work.exists(self.table.c.id == resource_id, self.seen(work)):
            raise self.missing(resource_id)
        return row

    def own(self, work: Work, resource_id: str) -> Ref:
        """Return a resource that the caller may change.

        Raises:
            Failure: there is none, or it is only shared with them.
        """
        row = self.see(work, resource_id)
        if not work.owns(row):
            raise NotYours(f"A change of {self.name} {resource_id}")
        return row

    def list(self, work: Work, page: Page = ALL, *conditions: ColumnElement[bool]) -> list[Ref]:
        """Return what a query asks for, of what the caller sees."""
        statement = select(self.table).where(self.seen(work), *conditions)
        rows = read_page(work.connection, statement, self.table, page)
        return [dict(row) for row in rows.entries]

    def create(self, work: Work, ref: Ref) -> Ref:
        """Keep a new resource and return it."""
        now = work.now()
        times = {"created_at": now, "updated_at": now, "revision_number": 1}
        row = TableOperations.create(self, work, {"id": work.new_id(), **ref, **times})
        follow_flags(work, self.object_type, {}, row)
        if ref.get("tags"):
            set_tags(work, row["id"], ref["tags"])
        return row

    def change(self, work: Work, old: Ref, new: Ref) -> Ref:
        """Change attributes of a resource and return it."""
        values = {name: value for name, value in self._values(new).items() if value != old[name]}
        work.revise(self.table, self.table.c.id == old["id"], **values)
        follow_flags(work, self.object_type, old, old | values)
        if "tags" in new:
            set_tags(work, old["id"], new["tags"] or ())
        return self.get(work, old["id"])

    def delete(self, work: Work, resource_id: str) -> None:
        """Delete a resource, its tags, and the policies that share it."""
        TableOperations.delete(self, work, resource_id)
        set_tags(work, resource_id, ())
        if self.object_type:
            work.execute(delete(model.rbac_policies).filter_by(object_id=resource_id))


def drop_parts(work: Work, table: Table, **values: str) -> None:
    """Delete resources that go with another, and their tags."""
    ids = select(table.c.id).filter_by(**values)
    work.execute(delete(model.tags).where(model.tags.c.resource_id.in_(ids)))
    work.execute(delete(table).filter_by(**values))


def picked(row: Ref, *names: str) -> Ref:
    """Return some attributes."""
    return {name: row[name] for name in names}


def standard(work: Work, rows: Sequence[Ref], *names: str) -> list[Ref]:
    """Return what all resources show, and some columns as they are; tags come in one query."""
    tags = tags_of(work, [row["id"] for row in rows])
    always = ("id", "name", "description", "created_at", "updated_at", "revision_number")
    return [
        picked(row, *always, *names)
        | {"project_id": row["project_id"], "tenant_id": row["project_id"], "tags": tags[row["id"]]}
        for row in rows
    ]


def tags_of(work: Work, ids: Iterable[str]) -> dict[str, list[str]]:
    """Return the tags of some resources."""
    found: dict[str, list[str]] = {id_: [] for id_ in ids}
    table = model.tags
    statement = (
        select(table)
        .where(table.c.resource_id.in_(found))
        .order_by(table.c.resource_id, table.c.tag)
    )
    for row in work.rows(statement):
        found[row["resource_id"]].append(row["tag"])
    return found


def set_tags(work: Work, resource_id: str, tags: Iterable[str]) -> list[str]:
    """Replace the tags of a resource and return them."""
    work.execute(delete(model.tags).where(model.tags.c.resource_id == resource_id))
    rows = [{"resource_id": resource_id, "tag": tag} for tag in sorted(set(tags))]
    if rows:
        work.execute(insert(model.tags), rows)
    return [row["tag"] for row in rows]


def grouped(rows: Iterable[Ref], key: str, *, keeps_key: bool = True) -> dict[str, list[Ref]]:
    """Return rows by what they have in a column; any other value has no rows."""
    found: dict[str, list[Ref]] = defaultdict(list)
    for row in rows:
        found[row[key] if keeps_key else row.pop(key)].append(row)
    return found
