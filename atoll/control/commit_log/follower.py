"""Brings a folder of SQLite files up to the end of the log. A crash at any point is harmless."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from atoll.control.backups.repository import Repository
from atoll.control.commit_log.entry import LogEntry, unpack_statements
from atoll.control.commit_log.errors import (
    DamagedLogError,
    FencedError,
    NotReadyError,
    TrimmedError,
)
from atoll.control.commit_log.lineage import read_lineage
from atoll.control.commit_log.slots import LogSlots
from atoll.crypto.sealer import UnsealError
from atoll.data_folder import DataFolder
from atoll.failures import NotFoundError, UnavailableError
from atoll.log import get_logger
from atoll.sql import DatabaseError
from atoll.sql.changes import LogPosition, SqlStatement, apply_changes
from atoll.sql.journal import find_incomplete_file, read_mark, write_mark
from atoll.together import together
from atoll.world import World

READS_MAX = 32
"""How many entries are read at once."""
CHECKPOINT_ATTEMPTS_MAX = 3
FENCE_ATTEMPTS_MAX = 100

log = get_logger()


class LogFollower:
    """Applies the log to a folder that no process writes to.

    Methods raise UnavailableError, NotReadyError, DamagedLogError, and DatabaseError if a file
    cannot be written. On cancel: the next call continues.
    """

    def __init__(self, slots: LogSlots, copies: Repository, folder: Path, world: World) -> None:
        self._slots = slots
        self._copies = copies
        self._folder = folder
        self._new = DataFolder(folder.parent).run / f"{folder.name}.new"
        self._world = world
        self._last: LogEntry | None = None

    async def catch_up(self) -> LogEntry:
        """Apply all entries, starting from the checkpoint if necessary; return the last one."""
        if self._last is None:
            await self._replace_incomplete_files()
        for _ in range(CHECKPOINT_ATTEMPTS_MAX):
            if (mark := self._mark()) is not None:
                try:
                    return await self._replay(mark)
                except TrimmedError:
                    pass
                except (DamagedLogError, DatabaseError) as error:
                    if not await self._has_later_checkpoint():
                        raise
                    log.warning("replacing the tables with a checkpoint", reason=str(error))
            await self._install_checkpoint(mark)
        raise UnavailableError("The commit log grows faster than this node reads it.")

    async def fence(self) -> LogEntry:
        """Catch up and start a term. After that, the previous writer can commit nothing."""
        self._last = None  # a file or the log's end may have been lost since the last catch-up
        for _ in range(FENCE_ATTEMPTS_MAX):
            fence = (await self.catch_up()).fence(self._slots.count)
            with suppress(FencedError):
                await self._slots.write(fence)
                return fence
        raise UnavailableError("Another process keeps writing the commit log.")

    def _mark(self) -> LogPosition | None:
        mark = read_mark(self._world.disk, self._folder)
        return mark.position if mark else None

    async def _replace_incomplete_files(self) -> None:
        """Undo the loss of a file, which the next checkpoint would spread to all nodes."""
        mark = read_mark(self._world.disk, self._folder)
        if mark and (
            name := await self._world.threads.run(find_incomplete_file, self._folder, mark)
        ):
            log.warning("a file lacks commits, so the tables are rebuilt from the store", file=name)
            await self._install_checkpoint(None)

    async def _has_later_checkpoint(self) -> bool:
        head, mark = await self._slots.last(), self._mark()
        if not (head and mark and head.checkpoint):
            return False
        return head.checkpoint.sequence > mark.sequence or head.epoch > await self._epoch()

    async def _epoch(self) -> int:
        lineage = await self._world.threads.run(read_lineage, self._folder)
        return lineage.epoch if lineage else 0

    async def _replay(self, mark: LogPosition) -> LogEntry:
        last = self._last if self._last and self._last.position == mark else None
        count = 2
        while entries := await self._read(mark.sequence + 1, count):
            for entry in entries:
                if entry.history != mark.history:
                    raise TrimmedError("the tables were replaced")
                if last is not None and entry.term not in (last.term, entry.sequence):
                    raise DamagedLogError(f"entry {entry.sequence} belongs to another term")
                last = entry
            await self._world.threads.run(self._apply, entries)
            self._last, mark = last, entries[-1].position
            if len(entries) < count - 1:  # a gap in the last place would not have been noticed
                break
            count = min(4 * count, READS_MAX)
        last = self._last = last or await self._slots.read(mark.sequence)
        if last is None or last.history != mark.history:
            raise DamagedLogError(
                f"the store lacks entry {mark.sequence}, which {self._folder} has"
            )
        return last

    async def _read(self, start: int, count: int) -> list[LogEntry]:
        """Return consecutive entries; fewer than `count` at the end of the log."""
        entries: list[LogEntry | None] = [None] * count

        async def read(offset: int) -> None:
            entries[offset] = await self._slots.read(start + offset)

        async with together() as nursery:
            for offset in range(count):
                nursery.start_soon(read, offset)
        # A gap is an entry that was written while it was read, unless it stays.
        for offset in range(count):
            if entries[offset] is None and any(entries[offset:]):
                await read(offset)
                if entries[offset] is None:
                    raise DamagedLogError(f"entry {start + offset} is missing")
        return [entry for entry in entries if entry is not None]

    def _apply(self, entries: Sequence[LogEntry]) -> None:
        by_file: dict[str, list[tuple[LogPosition, list[SqlStatement]]]] = defaultdict(list)
        for entry in entries:
            for name, data in entry.changes.items():
                by_file[name].append((entry.position, unpack_statements(data)))
        for name, changes in by_file.items():
            apply_changes(self._folder / name, changes)
        changed = {name: changes[-1][0].sequence for name, changes in by_file.items()}
        write_mark(self._world.disk, self._folder, entries[-1].position, changed)

    async def _install_checkpoint(self, old: LogPosition | None) -> None:
        head = await self._slots.last()
        if head is None or head.checkpoint is None:
            raise NotReadyError("the store does not have a checkpoint of the services' tables yet")
        mark = LogPosition(head.history, head.checkpoint.sequence)
        await self._world.threads.run(self._empty, self._new)
        self._world.disk.make_folder(self._new)
        try:
            copy = await self._copies.read(head.checkpoint.copy)
            await self._copies.bring(copy, self._new)
        except (NotFoundError, UnsealError, ValueError) as error:
            newer = await self._slots.last()
            if newer is not None and newer.checkpoint != head.checkpoint:
                raise UnavailableError("The checkpoint was replaced while it was read.") from error
            raise DamagedLogError(f"copy {head.checkpoint.copy} cannot be read: {error}") from error
        is_outdated = old is not None and old.history == mark.history
        await self._world.threads.run(self._swap, mark, is_outdated)
        log.info("installed a checkpoint of the tables", copy=copy.name, sequence=mark.sequence)

    def _swap(self, mark: LogPosition, is_outdated: bool) -> None:
        """Replace the folder. Tables of another history are kept for the operator."""
        disk, folder = self._world.disk, self._folder
        write_mark(disk, self._new, mark)
        before, trash = folder.with_name(f"{folder.name}.before"), self._new.with_suffix(".old")
        if disk.entries(folder):
            aside = trash if is_outdated else before
            self._empty(aside)
            disk.rename(folder, aside)
        disk.rename(self._new, folder)
        disk.sync_folder(folder.parent)
        self._empty(trash)

    def _empty(self, folder: Path) -> None:
        for name in self._world.disk.entries(folder):
            self._world.disk.unlink(folder / name)
