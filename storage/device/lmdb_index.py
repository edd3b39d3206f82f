"""Implements the index with LMDB.

Each process opens an environment once, after exec and never across fork. The disk process opens it
for writing, with a journal (`checkpoints.py`); all others open it for reading. A read transaction
lasts as long as its `with` block, which must not await; but see `keep_snapshots`. Keys and values
are copied out of the map. Almost all are a few hundred bytes long, for which views would cost more,
and views must not outlive their transaction.
"""

from __future__ import annotations

import os
import select
import threading
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from itertools import islice
from pathlib import Path
from typing import Any

import lmdb

from atoll.world import DiskError, DiskFullError, real_world
from native.store import SharedIndex
from storage.device import large_values, tails
from storage.device.index_environment import FLAG_OFFSET, MAP_MARGIN_BYTES, Environment, IndexUsage
from storage.device.index_pages import FreeList, Position, oldest_snapshot
from storage.device.journal import Change
from storage.device.recovery import DATA_FILE
from storage.model.index import IndexCorruptedError, IndexFailedError, IndexFullError

REMAP_WAIT_MS_MAX = 1000
HOLES_MAX = 256
"""How many holes are punched while one commit waits."""
COMMIT_SPACE_BYTES = 16 * 1024 * 1024
SHORT_WRITE_SPACE_BYTES = 1024 * 1024
KEPT_BYTES_MAX = 16 * 1024 * 1024
KEPT_PART = 8
PAGES_UNCOUNTED = 16  # two meta pages, the table of tables, the ends of the free list
AHEAD_SIZE_BYTES = 16 * 1024 * 1024
_AHEAD_STEP_BYTES = 128 * 1024
"""The kernel may read only the beginning of a longer piece."""
_FULL = (lmdb.MapFullError, DiskFullError)
_CORRUPTED = (
    lmdb.CorruptedError,
    lmdb.InvalidError,
    lmdb.NotFoundError,  # a table that was created is missing
    lmdb.PageNotFoundError,
    lmdb.VersionMismatchError,
)
_NO_ROOM_TEXTS = ("No space left", "quota exceeded")
Entries = Iterator[tuple[bytes, bytes]]


def _translate(error: Exception) -> IndexFullError | IndexFailedError:
    if isinstance(error, _CORRUPTED):
        return IndexCorruptedError(str(error))
    full = isinstance(error, _FULL) or any(text in str(error) for text in _NO_ROOM_TEXTS)
    return IndexFullError(str(error)) if full else IndexFailedError(str(error))


def _release(environment: Environment) -> None:
    environment.users.pop()
    if environment.is_retired and not environment.users:
        environment.close()


class LmdbSnapshot:
    """A read transaction. Its methods raise IndexFailedError if they meet an invalid page."""

    __slots__ = ("_dbs", "_environment", "_txn")

    def __init__(self, environment: Environment, txn: Any) -> None:
        """Use a transaction that returns copies, which the types of `lmdb` cannot express."""
        self._environment = environment
        self._dbs: dict[str, Any] = environment.dbs
        self._txn = txn

    def __enter__(self) -> LmdbSnapshot:
        return self

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        if self._environment.keeps_transactions and error is None:
            self._environment.kept.append(self._txn)
        else:
            self._txn.abort()
        _release(self._environment)

    def usage(self) -> IndexUsage:
        """Measure the index."""
        try:
            return self._environment.usage(self._txn)
        except (lmdb.Error, OSError) as error:
            raise _translate(error) from error

    def share(self) -> SharedIndex:
        """See `LmdbIndex.share`."""
        return self._environment.share()

    def count(self) -> dict[str, int]:
        """Return the number of entries in each table."""
        try:
            return {table: int(self._txn.stat(db)["entries"]) for table, db in self._dbs.items()}
        except lmdb.Error as error:
            raise _translate(error) from error

    def get(self, table: str, key: bytes) -> bytes | None:
        """Return the value stored under a key."""
        try:
            value: bytes | None = self._txn.get(key, None, self._dbs[table])
        except lmdb.Error as error:
            raise _translate(error) from error
        return self._whole(key, value) if value is not None and table == tails.TABLE else value

    def _whole(self, key: bytes, stored: bytes) -> bytes:
        if not tails.may_have_tail(stored):
            return stored
        try:
            tail: bytes = self._txn.get(key + tails.SUFFIX, b"", self._dbs[tails.TABLE])
        except lmdb.Error as error:
            raise _translate(error) from error
        return stored + tail

    def seek(self, table: str, key: bytes) -> tuple[bytes, bytes] | None:
        """Return the first key at or after the one given, with its value."""
        if table == tails.TABLE:
            return next(self.scan(table, key), None)
        try:
            cursor = self._txn.cursor(self._dbs[table])
            return cursor.item() if cursor.set_range(key) else None
        except lmdb.Error as error:
            raise _translate(error) from error

    def seek_before(self, table: str, key: bytes) -> tuple[bytes, bytes] | None:
        """Return the last key before the one given, with its value."""
        if table == tails.TABLE:
            return next(self.scan_back(table, key), None)
        try:
            cursor = self._txn.cursor(self._dbs[table])
            found = cursor.prev() if cursor.set_range(key) else cursor.last()
            return cursor.item() if found else None
        except lmdb.Error as error:
            raise _translate(error) from error

    def scan(self, table: str, start: bytes) -> Entries:
        """Walk keys and values upwards."""
        return self._shown(table, self.scan_stored(table, start))

    def scan_stored(self, table: str, start: bytes) -> Entries:
        """Walk upwards, with tails as entries of their own."""
        try:
            cursor = self._txn.cursor(self._dbs[table])
            if cursor.set_range(start):
                yield from cursor.iternext(keys=True, values=True)
        except lmdb.Error as error:
            raise _translate(error) from error

    def scan_back(self, table: str, end: bytes) -> Entries:
        """Walk keys and values downwards."""
        try:
            cursor = self._txn.cursor(self._dbs[table])
            if cursor.prev() if cursor.set_range(end) else cursor.last():
                yield from self._shown(table, cursor.iterprev(keys=True, values=True))
        except lmdb.Error as error:
            raise _translate(error) from error

    def _shown(self, table: str, stored: Entries) -> Entries:
        return self._joined(stored) if table == tails.TABLE else stored

    def _joined(self, stored: Entries) -> Entries:
        for key, value in stored:
            if not key.endswith(tails.SUFFIX):
                yield key, self._whole(key, value)


class _ColdSnapshot(LmdbSnapshot):
    """A read transaction that expects to wait for the disk."""

    __slots__ = ()

    def get(self, table: str, key: bytes) -> bytes | None:
        if table == tails.TABLE:
            environment = self._environment
            large_values.prefetch(environment.env, self._dbs[table], environment.file, key)
        return super().get(table, key)


class LmdbBatch(LmdbSnapshot):
    """The write transaction. It commits if its block ends without an error."""

    __slots__ = ("_changes", "_index")

    def __init__(self, environment: Environment, txn: Any, index: LmdbIndex) -> None:
        super().__init__(environment, txn)
        self._index = index
        self._changes: list[Change] = []

    def __enter__(self) -> LmdbBatch:
        return self

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        try:
            if error is None and self._changes:
                self._commit()
            else:
                self._txn.abort()
        finally:
            _release(self._environment)
            self._index.write_lock.release()

    def _commit(self) -> None:
        checkpoints, on_commit = self._environment.checkpoints, self._index.on_commit
        try:
            if checkpoints is None:
                self._txn.commit()
            else:
                checkpoints.commit(self._txn, self._changes)
        except _CORRUPTED as error:
            raise _translate(error) from error
        except lmdb.Error as error:
            if self._index.free_bytes() < SHORT_WRITE_SPACE_BYTES:  # LMDB reports that as EIO
                raise IndexFullError(str(error)) from error
            raise _translate(error) from error
        if on_commit is not None:
            on_commit(self._changes)

    def put(self, table: str, key: bytes, value: bytes) -> None:
        """Store a value."""
        entries = [(table, key, value)]
        if table == tails.TABLE:
            front, tail = tails.split(value)
            if tail:
                entries = [(table, key, front), (table, key + tails.SUFFIX, tail)]
            else:
                self._delete(table, key + tails.SUFFIX)
        for entry in entries:
            try:
                self._txn.put(entry[1], entry[2], db=self._dbs[table])
            except lmdb.Error as error:
                raise _translate(error) from error
            self._changes.append(entry)

    def delete(self, table: str, key: bytes) -> bool:
        """Remove a key."""
        if table == tails.TABLE:
            self._delete(table, key + tails.SUFFIX)
        return self._delete(table, key)

    def _delete(self, table: str, key: bytes) -> bool:
        try:
            was_there = bool(self._txn.delete(key, db=self._dbs[table]))
        except lmdb.Error as error:
            raise _translate(error) from error
        if was_there:
            self._changes.append((table, key, None))
        return was_there


class LmdbIndex:
    """An LMDB environment with all tables.

    Args:
        folder: the folder of the environment; `create` creates it.
        map_size_bytes: the initial size of the writer's map.
        writable: only for the disk process.
        create: whether to create missing tables.

    Attributes:
        size_bytes_max: how far the writer lets the map grow; at first, not at all.
        floor_bytes: with less free space in its file system, the index is nearly full.
        write_lock: held by the write transaction, and by whatever must exclude it.
        on_commit: receives the changes of each commit.

    Raises:
        IndexFailedError: it cannot be opened.
    """

    def __init__(
        self, folder: Path, *, map_size_bytes: int, writable: bool = False, create: bool = False
    ) -> None:
        self.folder = folder.resolve()
        self.size_bytes_max = map_size_bytes
        self.floor_bytes = 0
        self.write_lock = threading.Lock()
        self.on_commit: Callable[[list[Change]], None] | None = None
        self._world = real_world()  # LMDB does its own I/O, so no other world would do
        self._map_size_bytes = map_size_bytes
        self._writable = writable
        self._file = folder / DATA_FILE
        self._ahead_bytes = 0
        self._punched: Position = (0, 0)
        self._is_closed = False
        self._lock = threading.Lock()  # keeps new users out while the environment changes
        self._environment = self._open(create)

    def _open(self, create: bool) -> Environment:
        size_bytes, writable = self._map_size_bytes, self._writable
        try:
            return Environment(
                self._world, self.folder, size_bytes, writable=writable, create=create
            )
        except (lmdb.Error, DiskFullError) as error:
            raise _translate(error) from error
        except (OSError, DiskError) as error:
            raise IndexFailedError(str(error)) from error

    def _acquire(self) -> Environment:
        """Return the current environment, which the caller has to `_release`."""
        with self._lock:
            if self._environment.header[FLAG_OFFSET]:
                self._follow_compaction()
            if self._is_closed:
                raise IndexFailedError("it is closed")
            self._environment.users.append(None)
            return self._environment

    def _follow_compaction(self) -> None:
        old = self._environment
        try:
            if not old.is_replaced():
                return
        except OSError as error:
            raise IndexFailedError(str(error)) from error
        self._environment, self._punched = self._open(False), (0, 0)
        old.is_retired = True
        if not old.users:
            old.close()

    def snapshot(self, is_cold: bool = False) -> LmdbSnapshot:
        """Open a view."""
        environment = self._acquire()
        try:
            txn = environment.take_kept() if environment.kept else None
            if txn is None:
                txn = environment.env.begin()
        except lmdb.Error as error:
            _release(environment)
            if isinstance(error, lmdb.MapResizedError) and self._grow(REMAP_WAIT_MS_MAX):
                return self.snapshot(is_cold)
            raise _translate(error) from error
        return _ColdSnapshot(environment, txn) if is_cold else LmdbSnapshot(environment, txn)

    def keep_snapshots(self, *, wanted: bool) -> None:
        """Reuse read transactions until the next commit, or stop doing so; call it regularly.

        Beginning and ending one both change the mapped lock file, which the kernel then writes to
        the disk. But a kept one prevents the reuse of pages, so this is only for an idle node.
        """
        with self._lock, suppress(lmdb.Error):  # the next snapshot reports the error
            self._environment.keep_transactions(wanted)

    def share(self) -> SharedIndex:
        """Return the current environment for native reads. Compaction and growth revoke it."""
        with self.snapshot() as snapshot:
            return snapshot.share()

    def _grow(self, wait_ms: int) -> bool:
        """Enlarge the map if the file is near its end; return False if snapshots prevent that."""
        info = self._info()
        file_bytes = (info["last_pgno"] + 1) * self._environment.page_bytes
        size_bytes = 2 * (file_bytes + MAP_MARGIN_BYTES)
        if self._writable and file_bytes <= self.size_bytes_max:  # a lowered limit allows deletions
            size_bytes = min(size_bytes, self.size_bytes_max)
        if info["map_size"] >= min(size_bytes, file_bytes * 5 // 4 + MAP_MARGIN_BYTES):
            return True
        with self._lock:
            for _ in range(wait_ms):
                if self._environment.users:
                    select.poll().poll(1)
            if self._environment.users:
                return False
            try:
                self._environment.remap(size_bytes)
            except lmdb.Error as error:
                raise IndexFailedError(f"cannot enlarge its map: {error}") from error
        return True

    def _info(self) -> dict[str, int]:
        environment = self._acquire()
        try:
            info: dict[str, int] = environment.env.info()
        except lmdb.Error as error:
            raise _translate(error) from error
        finally:
            _release(environment)
        return info

    def batch(self) -> LmdbBatch:
        """Open the write transaction."""
        # Deletions fill holes too, and must not run out of space while other pages are free.
        while self._environment.has_holes and self.free_bytes() < COMMIT_SPACE_BYTES:
            if not self.punch_holes():
                break
        self.write_lock.acquire()
        try:
            self._grow(1)
            environment = self._environment
            if environment.checkpoints is not None:
                environment.checkpoints.prepare()
            txn = environment.env.begin(write=True)
        except BaseException as error:
            self.write_lock.release()
            if isinstance(error, lmdb.Error):
                raise _translate(error) from error
            raise
        environment.users.append(None)
        return LmdbBatch(environment, txn, self)

    @property
    def can_shrink(self) -> bool:
        """Whether this is the writer, and the file has the layout that `index_pages` knows."""
        return self._environment.checkpoints is not None

    def checkpoint(self) -> Environment:
        """Sync all commits into the data file, and return its environment; needs `write_lock`."""
        environment = self._acquire()
        _release(environment)
        if environment.checkpoints is not None:
            environment.checkpoints.make()
        return environment

    def punch_holes(self) -> bool:
        """Return some free pages to the file system, and whether there may be more. Blocks.

        After a checkpoint, only snapshots older than a commit need the pages that it freed.
        """
        if not self.can_shrink:
            return False
        with self.write_lock, suppress(DiskFullError):  # splitting an extent can need a block
            environment = self.checkpoint()
            environment.has_holes, page_bytes = True, environment.page_bytes
            self.reader_check()
            with closing(self._world.disk.open_blocks(self._file)) as data:
                free = FreeList(data).runs(self._punched, oldest_snapshot(environment.env))
                runs = list(islice(free, HOLES_MAX))
                for position, count in runs:
                    data.free(position[1] * page_bytes, count * page_bytes)
                    self._punched = position
            return len(runs) == HOLES_MAX
        return False

    def free_bytes(self) -> int:
        """Return the free space in the index's file system."""
        try:
            return self._world.disk.free_bytes(self.folder)
        except DiskError as error:
            raise IndexFailedError(str(error)) from error

    def usage(self) -> IndexUsage:
        """Measure the index."""
        with self.snapshot() as snapshot:
            return snapshot.usage()

    def is_nearly_full(self) -> bool:
        """Tell whether so little space is left that deletions may need all of it.

        LMDB does not say how many pages are free. They are those that no table uses, except for
        the free list itself, which needs less than one page for 256 free ones.
        """
        if self.floor_bytes and self.free_bytes() < self.floor_bytes:
            return True
        page_bytes = self._environment.page_bytes
        kept = min(KEPT_BYTES_MAX, self.size_bytes_max // KEPT_PART) // page_bytes
        end = self._info()["last_pgno"] + 1
        beyond = self.size_bytes_max // page_bytes - end
        if beyond > kept:
            return False
        unused = end - self.usage().used_bytes // page_bytes
        return beyond + unused - unused // 256 - kept < PAGES_UNCOUNTED

    def is_half_full(self) -> bool:
        """Tell whether the file has grown to half the initial size of the map."""
        if not self._writable:
            self._grow(0)  # readers poll this; later, a request would wait for all other snapshots
        return self._info()["last_pgno"] * self._environment.page_bytes * 2 > self._map_size_bytes

    def is_detached(self) -> bool:
        """Return whether anything but compaction, which sets the flag first, replaced the file."""
        with self._lock:
            try:
                return self._environment.is_replaced() and not self._environment.header[FLAG_OFFSET]
            except OSError:
                return False  # no other file is there yet

    def commits(self) -> int:
        """Return the number of the last write transaction."""
        return self._info()["last_txnid"]

    def measure(self) -> dict[str, int]:
        """Return the number of entries per table, and how many pages of the map are used."""
        with self.snapshot() as snapshot:
            counts = snapshot.count()
        info = self._info()
        return {**counts, "pages": info["last_pgno"] + 1, "transaction": info["last_txnid"]}

    def read_ahead(self) -> None:
        """Ask the disk for the next part of the file; start again at the beginning after its end.

        Parts that are in memory already cost almost nothing. If the index is larger than half of
        the memory, do nothing: much of it would be evicted before anybody reads it.
        """
        with suppress(OSError), self._file.open("rb") as file:  # the next read reports the error
            size_bytes = os.fstat(file.fileno()).st_size
            if size_bytes > os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") // 2:
                return
            start = self._ahead_bytes if self._ahead_bytes < size_bytes else 0
            self._ahead_bytes = start + AHEAD_SIZE_BYTES
            for at in range(start, self._ahead_bytes, _AHEAD_STEP_BYTES):
                os.posix_fadvise(file.fileno(), at, _AHEAD_STEP_BYTES, os.POSIX_FADV_WILLNEED)

    def reader_check(self) -> int:
        """Free the slots of dead readers; return how many."""
        with self._lock:
            return int(self._environment.env.reader_check())

    def close(self) -> None:
        """Close the environment."""
        self._is_closed = True
        self._environment.close()
