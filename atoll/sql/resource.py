"""Operations on resources that are rows of a table: list, create, show, change, delete.

    IMAGES = TableResource("image", images)

    IMAGES.create(connection, {"id": image_id, "name": "debian", "project_id": project_id})
    IMAGES.list(connection, where(project_id=project_id))

`atoll.web.Resource` uses these methods. If a service's transactions carry more than a connection,
it derives a class from `TableOperations`.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Generic, TypeAlias, cast

from sqlalchemy import Column, ColumnElement, Connection, Table, delete, insert, select, update
from sqlalchemy.exc import IntegrityError
from sqlalchemy.sql.schema import ScalarElementColumnDefault
from typing_extensions import TypeVar

from atoll.failures import ConflictError, Failure, InvalidError, NotFoundError
from atoll.json_types import Json
from atoll.listing import ALL, Page
from atoll.sql.integrity import is_duplicate, is_reference
from atoll.sql.paging import by_name, read_page

W = TypeVar("W")
Ref: TypeAlias = Json
"""A resource as clients see it."""
R = TypeVar("R", bound=Mapping[str, Any], default=Ref)
"""The type of the returned resources, such as a `TypedDict`."""


@dataclass(frozen=True, slots=True)
class TableOperations(ABC, Generic[W, R]):
    """Resources of one kind. Every method runs within a transaction, which is its first argument.

    Attributes:
        name: what messages call such a resource.
        table: has a column `id`. Attributes without a column are stored in the column `extra`, if
            there is one.
        unset: columns that are empty when the API returns null.
    """

    name: str
    table: Table
    unset: tuple[str, ...] = ()

    @abstractmethod
    def connection(self, work: W) -> Connection:
        """Return the connection of a transaction."""

    def new_id(self, work: W) -> str:
        """Return an id for a new resource that was created without one."""
        raise KeyError("id")

    def missing(self, resource_id: str) -> NotFoundError:
        """Return the error for an id that does not exist."""
        return NotFoundError(self.name, resource_id)

    def taken(self, ref: Ref) -> ConflictError:
        """Return the error for an id or name that another resource has."""
        return ConflictError(f"There is a {self.name} {ref.get('name') or ref['id']} already.")

    def in_use(self, resource_id: str) -> ConflictError:
        """Return the error for a resource that cannot be deleted because others refer to it."""
        return ConflictError(f"The {self.name} {resource_id} is in use.")

    def touch(self, work: W, resource_id: str) -> None:
        """Called when a resource was created, changed or deleted."""

    def ref(self, row: Mapping[str, Any]) -> R:
        """Return a row as the API shows it."""
        ref = dict(row)
        extra = ref.pop("extra", {})
        for name in self.unset:
            ref[name] = ref[name] or None
        return cast(R, {**extra, **ref})

    def find(self, work: W, resource_id: str) -> R | None:
        """Return the resource with an id, or None."""
        statement = select(self.table).where(self.table.c.id == resource_id)
        row = self.connection(work).execute(statement).first()
        return None if row is None else self.ref(row._asdict())

    def get(self, work: W, resource_id: str) -> R:
        """Return a resource.

        Raises:
            NotFoundError: there is none.
        """
        found = self.find(work, resource_id)
        if found is None:
            raise self.missing(resource_id)
        return found

    def list(self, work: W, page: Page = ALL, *conditions: ColumnElement[bool]) -> list[R]:
        """Return the resources on a page."""
        statement = select(self.table).where(*conditions)
        rows = read_page(self.connection(work), statement, self.table, by_name(page, self.table))
        return [self.ref(dict(row)) for row in rows.entries]

    def create(self, work: W, ref: Ref) -> R:
        """Create a resource and return it.

        Args:
            work: the transaction.
            ref: its attributes, including the id.

        Raises:
            ConflictError: its id or name is taken.
            InvalidError: a value is missing, or refers to something that does not exist.
        """
        ref = ref if "id" in ref else {"id": self.new_id(work), **ref}
        self.insert(work, ref)
        self.touch(work, ref["id"])
        return self.get(work, ref["id"])

    def insert(self, work: W, ref: Ref) -> None:
        """Insert a resource that has an id, without reading it back; raises like `create`."""
        self._execute(work, insert(self.table).values(self.column_values(ref)), ref)

    def change(self, work: W, old: R, new: Ref) -> R:
        """Change attributes of a resource and return it.

        Raises:
            ConflictError: its new name is taken.
            InvalidError: a value is missing, or refers to something that does not exist.
        """
        ref = {**old, **new}
        is_it = self.table.c.id == old["id"]
        self._execute(work, update(self.table).where(is_it).values(self.column_values(ref)), ref)
        self.touch(work, old["id"])
        return self.get(work, old["id"])

    def update(self, work: W, resource_id: str, changes: Ref) -> R:
        """Change the resource with an id; raises the errors of `get` and `change`."""
        return self.change(work, self.get(work, resource_id), changes)

    def delete(self, work: W, resource_id: str) -> None:
        """Delete a resource.

        Raises:
            NotFoundError: there is none.
            ConflictError: something refers to it.
        """
        statement = delete(self.table).where(self.table.c.id == resource_id)
        try:
            found = self.connection(work).execute(statement).rowcount
        except IntegrityError as error:
            raise self.in_use(resource_id) from error
        if not found:
            raise self.missing(resource_id)
        self.touch(work, resource_id)

    def _execute(self, work: W, statement: Any, ref: Ref) -> None:
        try:
            self.connection(work).execute(statement)
        except IntegrityError as error:
            raise self._refusal(error, ref) from error

    def _refusal(self, error: IntegrityError, ref: Ref) -> Failure:
        if is_duplicate(error):
            return self.taken(ref)
        if is_reference(error):
            return InvalidError(f"The {self.name} refers to something that is not there.")
        return InvalidError(f"The {self.name} lacks a value that it needs.")

    def column_values(self, ref: Ref) -> dict[str, Any]:
        """Return the column values to store.

        Null stands for the column's value when nothing was given.
        """
        emptied = {name: ref.get(name) or "" for name in self.unset}
        kept = {**ref, **emptied}
        values = {
            name: _unsaid(self.table.c[name]) if value is None else value
            for name, value in kept.items()
            if name in self.table.c
        }
        if "extra" in self.table.c:
            values["extra"] = {name: kept[name] for name in kept if name not in values}
        return values


def _unsaid(column: Column[Any]) -> object:
    """Return a column's value when nothing was given: null, unless the column forbids it."""
    default = column.default
    if column.nullable or not isinstance(default, ScalarElementColumnDefault):
        return None
    return default.arg


class TableResource(TableOperations[Connection]):
    """Resources of one kind, for services whose transactions are plain connections."""

    __slots__ = ()

    def connection(self, work: Connection) -> Connection:
        """Return the transaction itself."""
        return work
