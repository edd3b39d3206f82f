"""Decides whether tables without a mark are newer than what the store has."""

from __future__ import annotations

import sqlite3
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path
from typing import NamedTuple

from atoll.control.commit_log.entry import LogEntry
from atoll.saga.model import SCHEMA, epochs
from atoll.sql.errors import translated_errors


class TableLineage(NamedTuple):
    """Where a folder's tables come from.

    Attributes:
        epoch: see `atoll.control.epoch`.
        is_first: whether they were never restored. Such tables may be those of a stray node, so
            their epoch does not outrank another.
    """

    epoch: int
    is_first: bool

    def outranks_log(self, head: LogEntry) -> bool:
        """Return whether these tables, which have no mark, are newer than the log."""
        if self.epoch == head.epoch:
            return head.checkpoint is None  # their own start of the log was interrupted
        return self.epoch > head.epoch and not self.is_first

    def outranks_copies(self, names: Sequence[str]) -> bool:
        """Return whether these tables are the cluster's, judging by the names of its copies."""
        others = {int(name.partition("-")[0]) for name in names} - {self.epoch}
        return not others or (not self.is_first and max(others) < self.epoch)


def read_lineage(folder: Path) -> TableLineage | None:
    """Return the lineage of a folder's tables; None if the services never ran on them. Blocks."""
    file = folder / f"{SCHEMA.name}.sqlite"
    if not file.exists():
        return None
    with translated_errors(), closing(sqlite3.connect(file)) as driver:
        if not driver.execute("SELECT 1 FROM pragma_table_info(?)", (epochs.name,)).fetchall():
            return None
        query = f"SELECT max(number), count(*) FROM {epochs.name}"  # noqa: S608
        epoch, count = driver.execute(query).fetchone()
    return TableLineage(epoch, count == 1) if count else None
