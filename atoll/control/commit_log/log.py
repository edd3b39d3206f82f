"""What a node does with the commit log: follow it, take it over, or replace its tables."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from functools import cached_property
from itertools import count
from pathlib import Path

import trio

from atoll.config import Config
from atoll.control.backups.repository import Repository, time_of
from atoll.control.commit_log.active import ActiveLog
from atoll.control.commit_log.entry import SLOTS, LogCheckpoint, LogEntry
from atoll.control.commit_log.errors import DamagedLogError, FencedError, NotReadyError
from atoll.control.commit_log.follower import LogFollower
from atoll.control.commit_log.lineage import read_lineage
from atoll.control.commit_log.salvage import LogSalvage
from atoll.control.commit_log.slots import LogSlots
from atoll.control.commit_log.writer import LogWriter
from atoll.control.location import SERVICE, read_node
from atoll.crypto.cluster_secret import ClusterSecret
from atoll.failures import UnavailableError
from atoll.log import get_logger
from atoll.object_store import ObjectStore
from atoll.sql import DatabaseSettings
from atoll.sql.journal import AHEAD_NAME, find_incomplete_file, read_mark, remove_mark, write_mark
from atoll.sql.opening import FOLDER
from atoll.sql.snapshot import staging, take_snapshot
from atoll.world import World

RETRY_S = 0.5

log = get_logger()


class CommitLog:
    """One node's access to the log. A lone node's methods do not open the store.

    Methods raise UnavailableError if the store does not respond, and DamagedLogError. They may be
    cancelled and called again.
    """

    def __init__(
        self, store: ObjectStore, config: Config, data: Path, world: World, *, slots: int = SLOTS
    ) -> None:
        self._store = store
        self._settings = config[DatabaseSettings]
        self._data = data
        self._folder = data / FOLDER
        self._world = world
        self._slot_count = slots
        self._fence: LogEntry | None = None

    @cached_property
    def _slots(self) -> LogSlots:
        secret = ClusterSecret(self._data, self._world)
        return LogSlots(self._store.service(SERVICE), secret, self._world, self._slot_count)

    @cached_property
    def _follower(self) -> LogFollower:
        return LogFollower(self._slots, self._copies(), self._folder, self._world)

    def _copies(self) -> Repository:
        secret = ClusterSecret(self._data, self._world)
        return Repository(self._store.service(SERVICE), secret, self._world)

    async def is_ready(self) -> bool:
        """Return whether the store has all commits, so that any node can take over."""
        head = await self._slots.last() if await self._may_exist() else None
        return head is not None and head.checkpoint is not None

    async def follow(self) -> bool:
        """Bring this node's tables up to date; return whether it could take over a log.

        The services must not run on this node meanwhile.
        """
        self._fence = None
        if not await self._may_exist():
            return False
        if not self._is_marked():
            if (head := await self._slots.last()) is None:
                return False
            if await self._newer_epoch(head):
                return True
        with suppress(NotReadyError):
            await self._follower.catch_up()
            return True
        return False

    async def take_over(self) -> int:
        """Fence the log's writer and complete this node's tables; return the term, or 0 if no log.

        Raises:
            NotReadyError: the tables are on another node, and not complete in the store.
        """
        self._fence = None
        if not await self._may_exist():
            return 0
        if not self._is_marked():
            if (head := await self._slots.last()) is None:
                lineage = await self._world.threads.run(read_lineage, self._folder)
                if lineage is None and await self._copies().names():
                    raise NotReadyError(
                        "the services' tables are on another node, which has not started the "
                        "commit log; if that node is lost, run: atoll control restore"
                    )
                return 0
            if epoch := await self._newer_epoch(head):
                entry = await self._publish(self._folder, epoch)
                write_mark(self._world.disk, self._folder, entry.position)
        elif AHEAD_NAME in self._world.disk.entries(self._folder):
            await self._publish_offline_changes()
        self._fence = await self._follower.fence()
        return self._fence.term

    @asynccontextmanager
    async def activate(self) -> AsyncIterator[ActiveLog]:
        """Write the log. Takes it over first unless that was just done, and waits for the store.

        Raises:
            FencedError: in an exception group, once another process has taken over.
            DatabaseError: in an exception group, if a file cannot take a commit.
            NotReadyError: see `take_over`.
        """
        for attempt in count(1):
            try:
                if self._fence is None:
                    await self.take_over()
                break
            except UnavailableError as error:
                if attempt.bit_count() == 1:
                    log.warning("services are waiting for the store", reason=str(error))
                await trio.sleep(RETRY_S)
        fence, self._fence = self._fence, None
        active = ActiveLog(self._copies, self._folder, self._settings, self._world, self._start)
        async with active.open(LogWriter(self._slots, fence) if fence else None):
            yield active

    async def rebuild(self, folder: Path) -> None:
        """Fence the log's writer, and write the newest tables into an empty folder.

        Without a complete log, these are the tables of the newest copy.

        Raises:
            NotReadyError: there is no copy either.
        """
        copies = self._copies()
        if await self.is_ready():
            await LogFollower(self._slots, copies, folder, self._world).fence()
            remove_mark(self._world.disk, folder)
        elif names := await copies.names():
            self._world.disk.make_folder(folder)
            await copies.bring(await copies.read(max(names, key=time_of)), folder)
        else:
            raise NotReadyError("the store has no copy of the services' tables")

    async def salvage(self, folder: Path, warn: Callable[[str], None]) -> None:
        """Write the newest tables that survived the loss of a majority; `publish` must follow."""
        await LogSalvage(self._slots, self._copies(), self._folder, folder, self._world).run(warn)

    async def publish(self, folder: Path, epoch: int) -> bool:
        """Make a folder's tables the newest ones, atomically; every node then discards its own.

        Returns:
            False if the cluster has no log and needs none. The caller installs the folder then.

        Raises:
            UnavailableError: also if another process took over meanwhile.
        """
        if not await self._is_needed() and not await self._slots.last_sequence():
            return False
        await self._publish(folder, epoch)
        return True

    async def _publish(self, folder: Path, epoch: int) -> LogEntry:
        try:
            head = await self._slots.last()
        except DamagedLogError:  # a restore is the way out of that
            head = None
            sequence = await self._slots.last_sequence()
        else:
            sequence = head.sequence if head else 0
        try:
            # The fence comes first, because the old writer deletes pieces that it does not know.
            fence = head.fence(self._slots.count) if head else self._first_entry(sequence, epoch)
            await self._slots.write(fence)
            with staging(self._world.disk, folder) as staged:
                files = sorted(folder.glob("*.sqlite"))
                await self._world.threads.run(take_snapshot, files, staged)
                copy = await self._copies().add(staged, epoch, None)
            checkpoint = LogCheckpoint(copy.name, fence.sequence)
            entry = replace(self._first_entry(fence.sequence, epoch), checkpoint=checkpoint)
            await self._slots.write(entry)
        except FencedError as error:
            raise UnavailableError("Another node is writing the services' commit log.") from error
        return entry

    async def _publish_offline_changes(self) -> None:
        """Publish what commands committed while the cloud was stopped; see `atoll.sql.commands`."""
        disk, folder = self._world.disk, self._folder
        head, mark = await self._slots.last(), read_mark(disk, folder)
        if head is None or mark is None or head.history != mark.position.history:
            return  # they were published before a crash, or other tables have replaced them
        if await self._world.threads.run(find_incomplete_file, folder, mark) is None:
            entry = await self._publish(folder, head.epoch)
            remove_mark(disk, folder)
            write_mark(disk, folder, entry.position)

    async def _start(self) -> LogWriter | None:
        """Start a history from the running services' tables, if the cluster needs a log now."""
        if not await self._is_needed():
            return None
        lineage = await self._world.threads.run(read_lineage, self._folder)
        head = await self._slots.last()
        if lineage is None:
            return None
        if head is None and not lineage.outranks_copies(await self._copies().names()):
            return None  # `BackupDuty` reports that
        if head is not None and not lineage.outranks_log(head):
            raise FencedError("another node has started the commit log")
        entry = self._first_entry(head.sequence if head else 0, lineage.epoch)
        await self._slots.write(entry, is_patient=True)
        return LogWriter(self._slots, entry)

    def _first_entry(self, after: int, epoch: int) -> LogEntry:
        history = self._world.random.randbytes(8).hex()
        return LogEntry(sequence=after + 1, term=after + 1, history=history, epoch=epoch)

    async def _newer_epoch(self, head: LogEntry) -> int:
        """Return the epoch of this node's unmarked tables if they outrank the log, or else 0."""
        lineage = await self._world.threads.run(read_lineage, self._folder)
        return lineage.epoch if lineage is not None and lineage.outranks_log(head) else 0

    def _is_marked(self) -> bool:
        return read_mark(self._world.disk, self._folder) is not None

    async def _may_exist(self) -> bool:
        await trio.lowlevel.checkpoint()
        if self._settings.url:
            return False
        if self._is_marked() or await self._store.has_several_nodes():
            return True
        return read_node(self._world.disk, self._data) is not None  # it may be the last of several

    async def _is_needed(self) -> bool:
        if self._settings.url or not self._settings.copy_interval_s:
            return False
        return await self._store.has_several_nodes()
