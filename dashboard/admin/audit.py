"""A searchable index of the latest audit records.

The log stays the complete record. The index is written in batches, so that a change costs no second
commit, and so it lacks the last seconds before a crash.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final

import trio
from sqlalchemy import Connection, delete, insert, select

from atoll.bus import Message
from atoll.listing import Page
from atoll.reconciler import Report
from atoll.sql import Database
from atoll.sql.paging import Rows, read_page
from dashboard.admin.model import records

KEPT_MAX: Final = 100_000
BATCH_MAX: Final = 500
TARGET_LENGTH_MAX: Final = 500
LOGIN: Final = "identity:authenticate"


class AuditIndex:
    """Indexes the audit records that arrive on the bus."""

    def __init__(self, database: Database) -> None:
        self._database = database
        self._waiting: dict[str, Mapping[str, Any]] = {}
        self._lock = trio.Lock()

    async def handle_record(self, message: Message) -> None:
        """Queue a record. Successful logins are skipped because they would crowd out the rest."""
        record: Mapping[str, Any] = message.body
        if record["operation"] == LOGIN and record["status"] < 400:
            return
        if len(self._waiting) >= BATCH_MAX:
            await self.flush()
        target = record["target"][:TARGET_LENGTH_MAX]
        self._waiting[record["request_id"]] = {**record, "target": target}

    async def flush(self) -> Report:
        """Write the queued records. On cancel: they stay queued."""
        async with self._lock:
            if batch := dict(self._waiting):
                await self._database.write(_store, batch)
            for id_ in batch:
                del self._waiting[id_]
        return {"written": len(batch)}

    async def trim(self) -> Report:
        """Delete all but the newest `KEPT_MAX` records."""
        return {"forgotten": await self._database.write(_trim)}

    async def find(self, page: Page, project_id: str = "") -> Rows:
        """Return a page of records, newest first, optionally limited to one project."""
        await self.flush()
        query = select(records)
        if project_id:
            query = query.where(records.c.project_id == project_id)
        page = replace(page, sort=(("time", True),))
        return await self._database.read(read_page, query, records, page)


def _store(connection: Connection, batch: Mapping[str, Mapping[str, Any]]) -> None:
    connection.execute(delete(records).where(records.c.id.in_(batch)))  # may be redelivered
    rows = [
        {name: one[name] for name in ("time", "project_id", "user_id")}
        | {"id": id_, "refused": one["status"] >= 400, "record": one}
        for id_, one in batch.items()
    ]
    connection.execute(insert(records), rows)


def _trim(connection: Connection) -> int:
    latest_first = select(records.c.time).order_by(records.c.time.desc())
    edge = connection.scalar(latest_first.offset(KEPT_MAX).limit(1))
    if edge is None:
        return 0
    return connection.execute(delete(records).where(records.c.time <= edge)).rowcount
