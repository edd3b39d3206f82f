"""Rebuilds the tables from a log with gaps, as a minority of the store's replicas may have it."""

from __future__ import annotations

import sqlite3
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from atoll.control.backups.repository import Repository, time_of
from atoll.control.commit_log.entry import LogEntry, unpack_statements
from atoll.control.commit_log.errors import DamagedLogError, TrimmedError
from atoll.control.commit_log.lineage import read_lineage
from atoll.control.commit_log.slots import LogSlots
from atoll.errors import OperatorError
from atoll.failures import Failure
from atoll.sql import DatabaseError
from atoll.sql.changes import LogPosition, apply_changes
from atoll.sql.journal import find_incomplete_file, read_mark
from atoll.sql.snapshot import take_snapshot
from atoll.times import format_time_ms
from atoll.world import World

_ADVICE = "revoke access again if you did so recently"


class LogSalvage:
    """One salvage, while no node runs the services.

    Args:
        local: this node's tables, which may be ahead of what is left in the store.
        folder: receives the result.
    """

    def __init__(
        self, slots: LogSlots, copies: Repository, local: Path, folder: Path, world: World
    ) -> None:
        self._slots = slots
        self._copies = copies
        self._local = local
        self._folder = folder
        self._world = world

    async def run(self, warn: Callable[[str], None]) -> None:
        """Write the newest consistent tables, and leave a log that can take a new history.

        On cancel: a second salvage has the same result.

        Raises:
            OperatorError: nothing is left of the tables.
        """
        await self._copies.forget_lost()
        sequences = await self._slots.scan()
        last = max(sequences, default=0)
        head = await self._newest_entry(sequences)
        mark = read_mark(self._world.disk, self._local)
        own = None
        if mark is not None:
            incomplete = await self._world.threads.run(find_incomplete_file, self._local, mark)
            own = None if incomplete else mark.position
        if start := await self._start(head, own):
            end = await self._replay(start)
            if head and head.sequence > end:
                warn(
                    f"warning: the services' last {head.sequence - end} commits are lost; {_ADVICE}"
                )
        else:
            await self._without_log(warn)
        # The new history must start behind everything that this node has applied.
        await self._slots.fill_gaps(sequences, max(last, mark.position.sequence if mark else 0))

    async def _newest_entry(self, sequences: set[int]) -> LogEntry | None:
        """Return the newest entry that names a checkpoint; an interrupted restore's does not."""
        for sequence in sorted(sequences, reverse=True):
            if (entry := await self._read(sequence)) and entry.checkpoint:
                return entry
        return None

    async def _start(self, head: LogEntry | None, own: LogPosition | None) -> LogPosition | None:
        """Copy the checkpoint or this node's tables, whichever is newer; return its position."""
        if head and (checkpoint := head.checkpoint):
            is_newer = own is None or own.sequence < checkpoint.sequence
            if is_newer and await self._fetch(checkpoint.copy):
                return LogPosition(head.history, checkpoint.sequence)
        return own if own and await self._copy_local() else None

    async def _replay(self, start: LogPosition) -> int:
        """Apply entries up to the first gap; return the number of the last one."""
        sequence, previous = start.sequence, await self._read(start.sequence)
        while (entry := await self._read(sequence + 1)) and entry.history == start.history:
            if previous and entry.term not in (previous.term, entry.sequence):
                break  # a node has taken over at a gap, so what follows depends on lost commits
            for name, data in entry.changes.items():
                changes = [(entry.position, unpack_statements(data))]
                await self._world.threads.run(apply_changes, self._folder / name, changes)
            sequence, previous = entry.sequence, entry
        return sequence

    async def _without_log(self, warn: Callable[[str], None]) -> None:
        names = await self._copies.names()
        if read_mark(self._world.disk, self._local) is None:
            lineage = await self._world.threads.run(read_lineage, self._local)
            if lineage and lineage.outranks_copies(names) and await self._copy_local():
                return
        for name in sorted(names, key=time_of, reverse=True):
            if await self._fetch(name):
                moment = format_time_ms(time_of(name))
                warn(f"warning: the services' changes after {moment} are lost; {_ADVICE}")
                return
        raise OperatorError(
            f"neither this node nor the store has the services' tables; copy the folder "
            f"{self._local.name} of a standby to {self._local}, and repeat the command"
        )

    async def _read(self, sequence: int) -> LogEntry | None:
        with suppress(TrimmedError, DamagedLogError):
            return await self._slots.read(sequence)
        return None

    async def _fetch(self, name: str) -> bool:
        self._clear()
        with suppress(Failure):
            await self._copies.bring(await self._copies.read(name), self._folder)
            return True
        return False

    async def _copy_local(self) -> bool:
        self._clear()
        with suppress(DatabaseError, sqlite3.Error):
            files = sorted(self._local.glob("*.sqlite"))
            await self._world.threads.run(take_snapshot, files, self._folder)
            return True
        return False

    def _clear(self) -> None:
        self._world.disk.make_folder(self._folder)
        for name in self._world.disk.entries(self._folder):
            self._world.disk.unlink(self._folder / name)
