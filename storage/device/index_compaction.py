"""Replaces an index by a copy without free pages, while it is being read and written.

1. The tables are copied into the spare folder, in short snapshots. Commits that change what was
   copied already are repeated there.
2. Writes pause. The last commits are repeated, and both indexes are synced; they are equal now.
3. The original is flagged; see `storage.device.index_environment`.
4. The two folders are exchanged in one step, and their parent is synced. Writes continue.
5. The original is deleted.

After a crash the index is complete, whichever of the two it is, and the spare folder is garbage.
"""

from __future__ import annotations

from collections import deque
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import Any, Final

from atoll.linux import exchange_paths
from atoll.world import DiskError, World
from atoll.world.file_lock import lock_folder, try_lock
from storage.device.index_environment import (
    MAP_MARGIN_BYTES,
    allocate_lock_file,
    delete_index,
    open_lmdb,
    spare_folder,
)
from storage.device.index_pages import raise_commit_number
from storage.device.journal import Change, Journal
from storage.device.lmdb_index import LmdbIndex
from storage.device.recovery import DATA_FILE, JOURNAL_FILE
from storage.model.index import TABLES, IndexFailedError

STEP_ENTRIES_MAX: Final = 2048
STEP_BYTES_MAX: Final = 1024 * 1024
UNSYNCED_BYTES_MAX: Final = 8 * 1024 * 1024
"""Limits how long the writer's syncs wait behind those of the copy."""
BACKLOG_BYTES_MAX: Final = 64 * 1024 * 1024
LOCK_WAIT_MS: Final = 10_000
_CHANGE_OVERHEAD_BYTES: Final = 160


class CompactionError(Exception):
    """The copy cannot be completed; the index is unchanged."""


class Compaction:
    """One compaction. Call `step` until it returns True, then `finish`, and in any case `close`.

    All methods block. They raise CompactionError, lmdb.Error, OSError and DiskError if the index
    remains usable, and otherwise IndexFailedError.

    Args:
        target: for a copy that ends with `complete`, and does not replace the index.
    """

    def __init__(self, world: World, index: LmdbIndex, target: Path | None = None) -> None:
        self._world = world
        self._index = index
        self._spare = target or spare_folder(index.folder)
        self._tables = deque(TABLES)  # not completely copied yet
        self._next_key = b""  # in the first of them
        self._backlog: deque[tuple[list[Change], int]] = deque()
        self._queued_bytes = 0  # only the writer's thread changes this,
        self._repeated_bytes = 0  # and only the copying thread this
        self._has_overflowed = False
        self._unsynced_bytes = 0
        delete_index(world.disk, self._spare)
        world.disk.make_folder(self._spare)
        Journal(world.disk, self._spare / JOURNAL_FILE, world.random).close()
        map_size_bytes = 2 * index.usage().file_bytes + MAP_MARGIN_BYTES
        allocate_lock_file(self._spare)
        with ExitStack() as on_error:
            self._env = on_error.enter_context(open_lmdb(self._spare, map_size_bytes, sync=False))
            with self._env.begin(write=True) as txn:
                self._dbs = {table: self._env.open_db(table.encode(), txn=txn) for table in TABLES}
            world.disk.sync_folder(self._spare)
            on_error.pop_all()
        with index.write_lock:
            index.on_commit = self._queue

    def _queue(self, changes: list[Change]) -> None:
        size_bytes = sum(
            len(key) + len(value or b"") + _CHANGE_OVERHEAD_BYTES for _, key, value in changes
        )
        self._queued_bytes += size_bytes
        if self._queued_bytes - self._repeated_bytes > BACKLOG_BYTES_MAX:
            self._has_overflowed = True
        else:
            self._backlog.append((changes, size_bytes))

    def step(self) -> bool:
        """Copy some more; return whether all tables are copied."""
        with self._env.begin(write=True) as txn:
            self._catch_up(txn)
            if self._tables:
                self._copy(txn)
        if self._unsynced_bytes > UNSYNCED_BYTES_MAX or not self._tables:
            self._env.sync(True)
            self._unsynced_bytes = 0
        return not self._tables

    def _catch_up(self, txn: Any) -> None:
        """Repeat commits. A later snapshot includes their changes to what is not copied yet."""
        if self._has_overflowed:
            raise CompactionError("writes arrive faster than they can be copied")
        tables = self._tables
        for _ in range(len(self._backlog)):
            changes, size_bytes = self._backlog.popleft()
            self._repeated_bytes += size_bytes
            self._unsynced_bytes += size_bytes
            for table, key, value in changes:
                if table in tables and (table != tables[0] or key >= self._next_key):
                    continue
                if value is None:
                    txn.delete(key, db=self._dbs[table])
                else:
                    txn.put(key, value, db=self._dbs[table])

    def _copy(self, txn: Any) -> None:
        table, size_bytes = self._tables[0], 0
        entries: list[tuple[bytes, bytes]] = []
        with self._index.snapshot() as snapshot:
            for key, value in snapshot.scan_stored(table, self._next_key):
                if len(entries) >= STEP_ENTRIES_MAX or size_bytes >= STEP_BYTES_MAX:
                    self._next_key = key
                    break
                entries.append((key, value))
                size_bytes += len(key) + len(value)
            else:
                self._tables.popleft()
                self._next_key = b""
        self._unsynced_bytes += size_bytes
        if txn.cursor(self._dbs[table]).putmulti(entries, append=True)[1] != len(entries):
            raise CompactionError(f"the keys of table {table} are out of order")

    def finish(self) -> None:
        """Put the copy in the place of the index."""
        index, disk = self._index, self._world.disk
        with lock_folder(index.folder, LOCK_WAIT_MS), lock_folder(self._spare, LOCK_WAIT_MS):
            self.step()  # leaves little for the pause
            with index.write_lock:
                self.complete()
                original = index.checkpoint()
                original.set_flag(True)
                try:
                    exchange_paths(index.folder, self._spare)
                except OSError:
                    original.set_flag(False)
                    raise
                try:
                    disk.sync_folder(index.folder.parent)
                except DiskError as error:
                    index.close()  # a power cut could undo the exchange, and any further commit
                    raise IndexFailedError(str(error)) from error
        index.commits()  # opens the copy

    def complete(self) -> None:
        """Make the copy equal to the index, durably, and close it. No commit may run."""
        expected = self._index.measure()
        with self._env.begin(write=True) as txn:
            self._catch_up(txn)
            for table, db in self._dbs.items():
                if (count := txn.stat(db)["entries"]) != expected[table]:
                    raise CompactionError(f"table {table} has {count} of {expected[table]} entries")
        with closing(self._world.disk.open_blocks(self._spare / DATA_FILE)) as data:
            self.close()
            # With fewer commits than before, the device would look restored from a backup.
            raise_commit_number(data, expected["transaction"])
            data.sync()

    def close(self) -> None:
        """Stop following the index; idempotent."""
        self._index.on_commit = None
        self._env.close()


def is_open(folder: Path) -> bool:
    """Return whether any process has the index in a folder open."""
    with suppress(FileNotFoundError), (folder / DATA_FILE).open("rb") as file:
        return not try_lock(file.fileno())
    return False
