"""Appends entries, one at a time. Changes that arrive meanwhile share the next entry."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace

import trio

from atoll.control.commit_log.entry import LogCheckpoint, LogEntry
from atoll.control.commit_log.slots import LogSlots
from atoll.sql import DatabaseError
from atoll.sql.changes import LogPosition

LARGE_ENTRY_BYTES = 4096
"""Larger entries are truncated after checkpoints. The others take at most 64 MiB together."""


@dataclass(slots=True, eq=False)
class _Append:
    """One file's changes on their way into the log; or none, to obtain an entry."""

    name: str
    data: bytes
    position: LogPosition | None = None
    is_committed: bool = False
    is_answered: trio.Event = field(default_factory=trio.Event)
    is_over: trio.Event = field(default_factory=trio.Event)


class LogWriter:
    """Writes the entries that follow a fence.

    Attributes:
        head: the newest entry that is both in the store and committed to the files.
        pause: while somebody holds it, the files stay exactly at `head`.
        changed: file name → the number of the last entry of this term that changed it.
        large: sequence number → size in bytes, of large entries that are not truncated.
    """

    def __init__(self, slots: LogSlots, fence: LogEntry) -> None:
        self.head = fence
        self.pause = trio.Lock()
        self.changed: dict[str, int] = {}
        self.large: dict[int, int] = {}
        self.slots = slots
        self._checkpoint: LogCheckpoint | None = None
        self._waiting: list[_Append] = []
        self._wakeup = trio.Event()
        self._is_over = False

    @property
    def backlog(self) -> int:
        """The number of entries after the checkpoint; 0 without one."""
        checkpoint = self.head.checkpoint
        return self.head.sequence - checkpoint.sequence if checkpoint else 0

    @property
    def changed_at(self) -> int:
        """The number of the last entry that may have changed a file."""
        return max(self.changed.values(), default=self.head.term)

    @asynccontextmanager
    async def append(self, name: str, data: bytes) -> AsyncIterator[LogPosition]:
        """Do what `atoll.sql.journal.Journal.append` does."""
        append = _Append(name, data)
        try:
            if not self._is_over:
                self._waiting.append(append)
                self._wakeup.set()
                await append.is_answered.wait()
            if append.position is None:
                await trio.lowlevel.checkpoint_if_cancelled()
                raise DatabaseError("the commit log has ended; the commit may still take effect")
            yield append.position
            append.is_committed = True
        finally:
            if append in self._waiting:
                self._waiting.remove(append)
            append.is_over.set()

    async def confirm(self, checkpoint: LogCheckpoint | None = None) -> None:
        """Write an entry, which proves that nobody had taken over when this was called.

        Args:
            checkpoint: a new one to publish with it.
        """
        self._checkpoint = checkpoint or self._checkpoint
        async with self.append("", b""):
            pass

    async def run(self) -> None:
        """Write entries until cancelled.

        Raises:
            FencedError: another process has taken over.
            DatabaseError: a file is behind the log; it catches up at the next takeover.
        """
        group: list[_Append] = []
        try:
            while True:
                await self._wakeup.wait()
                async with self.pause:
                    self._wakeup = trio.Event()
                    # A sixteenth of the slots is kept for checkpoints and fences.
                    is_full = self.backlog >= self.slots.count * 15 // 16
                    group = [append for append in self._waiting if not (is_full and append.name)]
                    if group:
                        self._waiting = [append for append in self._waiting if append not in group]
                        await self._write(group)
                        if self._waiting:
                            self._wakeup.set()
        finally:
            self._is_over = True
            for append in (*group, *self._waiting):
                append.is_answered.set()

    async def _write(self, group: list[_Append]) -> None:
        changes = {append.name: append.data for append in group if append.name}
        entry = self.head.successor(self.slots.count, self._checkpoint)
        size_bytes = await self.slots.write(replace(entry, changes=changes), is_patient=True)
        commits = [append for append in group if append.name]
        for append in commits:
            append.position = entry.position
            append.is_answered.set()
        for append in commits:
            await append.is_over.wait()
            if not append.is_committed:
                await trio.lowlevel.checkpoint_if_cancelled()
                raise DatabaseError(f"{append.name} did not commit entry {entry.sequence}")
        self.head = entry
        self.changed |= dict.fromkeys(changes, entry.sequence)
        if size_bytes > LARGE_ENTRY_BYTES:
            self.large[entry.sequence] = size_bytes
        for append in group:
            append.position = entry.position
            append.is_answered.set()
