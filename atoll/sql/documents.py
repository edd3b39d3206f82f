"""A project's small records as JSON documents, for a service that always needs all of them.

They are the values of a pydantic model's fields, each of which maps ids to one kind of record.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any, Generic, TypeAlias, TypeVar

from pydantic import BaseModel
from sqlalchemy import JSON, Column, Connection, MetaData, String, Table, delete, insert, select

from atoll.locks import Locks, NamedLocks
from atoll.sql import Database

M = TypeVar("M", bound=BaseModel)
_Dump: TypeAlias = dict[str, dict[str, Any]]


def document_table(name: str, metadata: MetaData) -> Table:
    """Return the definition of a table for `Documents`."""
    return Table(
        name,
        metadata,
        Column("project_id", String(64), primary_key=True),
        Column("kind", String(32), primary_key=True),
        Column("id", String(255), primary_key=True),
        Column("document", JSON, nullable=False),
    )


class Documents(Generic[M]):
    """The records of all projects. A service passes `locks` from its context."""

    def __init__(
        self, database: Database, table: Table, model: type[M], locks: NamedLocks | None = None
    ) -> None:
        self.database = database
        self.table = table
        self._model = model
        self._locks = locks or Locks()

    async def projects(self) -> list[str]:
        """Return the ids of the projects that have records."""
        query = select(self.table.c.project_id).distinct()
        return await self.database.read(lambda connection: list(connection.scalars(query)))

    async def read(self, project_id: str) -> M:
        """Return a project's records."""

        def load(connection: Connection) -> M:
            dump: _Dump = {}
            query = select(self.table).filter_by(project_id=project_id).order_by(self.table.c.id)
            for _, kind, id_, document in connection.execute(query):
                dump.setdefault(kind, {})[id_] = document
            return self._model.model_validate(dump)

        return await self.database.read(load)

    @asynccontextmanager
    async def editing(self, project_id: str) -> AsyncIterator[Draft[M]]:
        """Lock a project's records, and save them if the block ends without an error."""
        async with self._locks[project_id]:
            draft = Draft(self, project_id, await self.read(project_id))
            yield draft
            await draft.save()

    async def purge(self, project_id: str) -> None:
        """Delete a project's records."""
        async with self.editing(project_id) as draft:
            draft.records = self._model()


class Draft(Generic[M]):
    """A project's `records` while they are locked."""

    def __init__(self, documents: Documents[M], project_id: str, records: M) -> None:
        self.records = records
        self._documents = documents
        self._project_id = project_id
        self._first = self._stored = self._dump()

    def _dump(self) -> _Dump:
        return self.records.model_dump(mode="json", by_alias=True)

    async def save(self) -> None:
        """Store the records that have changed, in one transaction."""
        table, old, new = self._documents.table, self._stored, self._dump()

        def store(connection: Connection) -> None:
            for kind, documents in new.items():
                for id_ in documents.keys() | old[kind].keys():
                    key = {"project_id": self._project_id, "kind": kind, "id": id_}
                    if documents.get(id_) != old[kind].get(id_):
                        connection.execute(delete(table).filter_by(**key))
                        if id_ in documents:
                            connection.execute(insert(table).values(**key, document=documents[id_]))

        if new != old:
            await self._documents.database.write(store)
            self._stored = new

    async def revert(self) -> None:
        """Restore the records as they were when they were locked."""
        self.records = self.records.model_validate(self._first)
        await self.save()
