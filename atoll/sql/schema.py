"""The declaration of a service's tables."""

from __future__ import annotations

import importlib
from dataclasses import dataclass
from pathlib import Path

from sqlalchemy import MetaData

from atoll.sql.outbox import outbox


@dataclass(frozen=True, slots=True)
class Schema:
    """A service's tables, and the migrations that lead to them.

    Attributes:
        name: the service's name, such as "identity"; also the name of the SQLite file or PostgreSQL
            schema.
        metadata: the current tables; the outbox is added to them.
        migrations: package of the migrations, `v0001_first.py` and so on. Each has
            ``revision = "0001"``, ``down_revision = None`` (or the one before), ``upgrade()`` and
            ``downgrade()``, in Alembic's operations.
        restored: dotted path of a function ``def work(connection)`` that is called on tables
            restored from a copy, if any.
        recovered: the same, after `atoll cluster recover` has given up nodes.
    """

    name: str
    metadata: MetaData
    migrations: str
    restored: str = ""
    recovered: str = ""

    def __post_init__(self) -> None:
        """Add the table that every service has."""
        if outbox.name not in self.metadata.tables:
            outbox.to_metadata(self.metadata)

    @property
    def folder(self) -> Path:
        """The folder of the migrations."""
        return Path(importlib.import_module(self.migrations).__path__[0])

    @property
    def revisions(self) -> list[str]:
        """The names of all revisions, oldest first, taken from the names of the files."""
        return sorted(path.name[1:5] for path in self.folder.glob("v[0-9][0-9][0-9][0-9]_*.py"))
