"""Implements the index with LMDB.

Each process opens an environment once, after exec and never across fork. The disk process opens it
for writing, with a journal (`checkpoints.py`); all others open it for reading. A read transaction
lasts as long as its `with` block, which must not await. Keys and values are copied out of the map.
Almost all are a few hundred bytes long, for which views would cost more, and views must not outlive
their transaction.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, suppress
from functools import partial
from pathlib import Path
from typing import Any

import lmdb

from atoll.world import DiskError, real_world
from storage.device import large_values, tails
from storage.device.checkpoints import Checkpoints
from storage.device.journal import Change
from storage.device.recovery import DATA_FILE, enter, has_anchor
from storage.model.index import (
    LATER_TABLES,
    TABLES,
    IndexCorruptedError,
    IndexFailedError,
    IndexFullError,
)

READERS_MAX = 4094
KEPT_BYTES_MAX = 16 * 1024 * 1024
KEPT_PART = 8
PAGES_UNCOUNTED = 16  # two meta pages, the table of tables, the ends of the free list
AHEAD_SIZE_BYTES = 16 * 1024 * 1024
_AHEAD_STEP_BYTES = 128 * 1024
"""The kernel may read only the beginning of a longer piece."""
_FULL = (lmdb.MapFullError,)
_CORRUPTED = (
    lmdb.CorruptedError,
    lmdb.InvalidError,
    lmdb.NotFoundError,  # a table that was created is missing
    lmdb.PageNotFoundError,
    lmdb.VersionMismatchError,
)
_NO_ROOM_TEXTS = ("No space left", "quota exceeded")
Entries = Iterator[tuple[bytes, bytes]]


def _translate(error: lmdb.Error) -> IndexFullError | IndexFailedError:
    if isinstance(error, _CORRUPTED):
        return IndexCorruptedError(str(error))
    full = isinstance(error, _FULL) or any(text in str(error) for text in _NO_ROOM_TEXTS)
    return IndexFullError(str(error)) if full else IndexFailedError(str(error))


class LmdbSnapshot:
    """A read transaction. Its methods raise IndexFailedError if they meet an invalid page."""

    __slots__ = ("_dbs", "_txn")

    def __init__(self, dbs: dict[str, Any], txn: Any) -> None:
        """Use a transaction that returns copies, which the types of `lmdb` cannot express."""
        self._dbs = dbs
        self._txn = txn

    def __enter__(self) -> LmdbSnapshot:
        return self

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        self._txn.abort()

    def get(self, table: str, key: bytes) -> bytes | None:
        """Return the value stored under a key."""
        value = self._get(table, key)
        return self._whole(key, value) if value is not None and table == tails.TABLE else value

    def _whole(self, key: bytes, stored: bytes) -> bytes:
        if not tails.may_have_tail(stored):
            return stored
        return stored + (self._get(tails.TABLE, key + tails.SUFFIX) or b"")

    def _get(self, table: str, key: bytes) -> bytes | None:
        try:
            value: bytes | None = self._txn.get(key, None, self._dbs[table])
        except lmdb.Error as error:
            raise _translate(error) from error
        return value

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
        try:
            cursor = self._txn.cursor(self._dbs[table])
            if cursor.set_range(start):
                yield from self._shown(table, cursor.iternext(keys=True, values=True))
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

    __slots__ = ("_env", "_file")

    def __init__(self, dbs: dict[str, Any], env: Any, file: Path) -> None:
        super().__init__(dbs, env.begin())
        self._env = env
        self._file = file

    def get(self, table: str, key: bytes) -> bytes | None:
        if table == tails.TABLE:
            large_values.prefetch(self._env, self._dbs[table], self._file, key)
        return super().get(table, key)


class LmdbBatch(LmdbSnapshot):
    """The write transaction. It commits if its block ends without an error."""

    __slots__ = ("_changes", "_checkpoints")

    def __init__(self, dbs: dict[str, Any], txn: Any, checkpoints: Checkpoints | None) -> None:
        super().__init__(dbs, txn)
        self._checkpoints = checkpoints
        self._changes: list[Change] = []

    def __enter__(self) -> LmdbBatch:
        return self

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        if error is not None or not self._changes:
            self._txn.abort()
            return
        try:
            if self._checkpoints is None:
                self._txn.commit()
            else:
                self._checkpoints.commit(self._txn, self._changes)
        except lmdb.Error as failure:
            raise _translate(failure) from failure

    def put(self, table: str, key: bytes, value: bytes) -> None:
        """Store a value."""
        if table != tails.TABLE:
            self._put(table, key, value)
            return
        front, tail = tails.split(value)
        self._put(table, key, front)
        if tail:
            self._put(table, key + tails.SUFFIX, tail)
        else:
            self._delete(table, key + tails.SUFFIX)

    def delete(self, table: str, key: bytes) -> bool:
        """Remove a key."""
        if table == tails.TABLE:
            self._delete(table, key + tails.SUFFIX)
        return self._delete(table, key)

    def _put(self, table: str, key: bytes, value: bytes) -> None:
        try:
            self._txn.put(key, value, db=self._dbs[table])
        except lmdb.Error as error:
            raise _translate(error) from error
        self._changes.append((table, key, value))

    def _delete(self, table: str, key: bytes) -> bool:
        try:
            was_there = bool(self._txn.delete(key, db=self._dbs[table]))
        except lmdb.Error as error:
            raise _translate(error) from error
        if was_there:
            self._changes.append((table, key, None))
        return was_there


def _open_env(
    folder: Path,
    map_size_bytes: int,
    *,
    readonly: bool = False,
    create: bool = False,
    sync: bool = True,
) -> Any:
    return lmdb.open(
        str(folder),
        map_size=map_size_bytes,
        max_dbs=len(TABLES),
        max_readers=READERS_MAX,
        readonly=readonly,
        create=create,
        sync=sync,
        readahead=False,
        max_spare_txns=16,
        mode=0o600,
    )


def _add_tables(env: Any, tables: Sequence[str]) -> None:
    """Create those that are missing, and close the environment; the journal cannot say this."""
    with env:
        with env.begin(write=True) as txn:
            for table in tables:
                env.open_db(table.encode(), txn=txn)
        env.sync(True)


class LmdbIndex:
    """An LMDB environment with all tables.

    Args:
        folder: the folder of the environment; `create` creates it.
        map_size_bytes: from the device's description; the same for every process.
        writable: only for the disk process.
        create: whether to create missing tables.

    Raises:
        IndexFailedError: it cannot be opened.
    """

    def __init__(
        self, folder: Path, *, map_size_bytes: int, writable: bool = False, create: bool = False
    ) -> None:
        world = real_world()  # LMDB does its own I/O, so no other world would do
        open_env = partial(_open_env, folder, map_size_bytes)
        self._file = folder / DATA_FILE
        self._ahead_bytes = 0
        self._checkpoints: Checkpoints | None = None
        self._opened = stack = ExitStack()
        try:
            if create and not self._file.exists():
                open_env(create=True).close()
            unsynced = partial(open_env, sync=False)
            stack.enter_context(enter(world, folder, unsynced, writable=writable))
            if writable:
                _add_tables(open_env(), TABLES if create else LATER_TABLES)
            is_journaled = writable and has_anchor(world, folder)
            self._env = stack.enter_context(open_env(readonly=not writable, sync=not is_journaled))
            self._dbs: dict[str, Any] = {
                table: self._env.open_db(table.encode(), create=False) for table in TABLES
            }
            if is_journaled:
                self._checkpoints = Checkpoints(world, folder, self._env)
                stack.callback(self._checkpoints.close)
        except BaseException as error:
            stack.close()
            if isinstance(error, lmdb.Error):
                raise _translate(error) from error
            if isinstance(error, (OSError, DiskError)):
                raise IndexFailedError(str(error)) from error
            raise

    def snapshot(self, is_cold: bool = False) -> AbstractContextManager[LmdbSnapshot]:
        """Open a view."""
        try:
            if is_cold:
                return _ColdSnapshot(self._dbs, self._env, self._file)
            return LmdbSnapshot(self._dbs, self._env.begin())
        except lmdb.Error as error:
            raise _translate(error) from error

    def batch(self) -> AbstractContextManager[LmdbBatch]:
        """Open the write transaction."""
        if self._checkpoints is not None:
            self._checkpoints.prepare()
        try:
            return LmdbBatch(self._dbs, self._env.begin(write=True), self._checkpoints)
        except lmdb.Error as error:
            raise _translate(error) from error

    def is_nearly_full(self) -> bool:
        """Tell whether so few pages are free that deletions may need all of them.

        LMDB does not say how many are free. They are the pages that no table uses, except those of
        the free list itself, which needs less than one page for 256 free ones.
        """
        try:
            info, page_size_bytes = self._env.info(), self._env.stat()["psize"]
            kept = min(KEPT_BYTES_MAX, info["map_size"] // KEPT_PART) // page_size_bytes
            end = info["last_pgno"] + 1
            beyond = info["map_size"] // page_size_bytes - end
            if beyond > kept:
                return False
            with self._env.begin() as txn:
                tables = [txn.stat(db) for db in self._dbs.values()]
        except lmdb.Error as error:
            raise _translate(error) from error
        used = sum(
            one["branch_pages"] + one["leaf_pages"] + one["overflow_pages"] for one in tables
        )
        unused = end - used
        return bool(beyond + unused - unused // 256 - kept < PAGES_UNCOUNTED)

    def is_half_full(self) -> bool:
        """Tell whether the file has grown to half the size of the map."""
        try:
            info, page_size_bytes = self._env.info(), self._env.stat()["psize"]
        except lmdb.Error as error:
            raise _translate(error) from error
        return bool(info["last_pgno"] * page_size_bytes * 2 > info["map_size"])

    def commits(self) -> int:
        """Return the number of the last write transaction."""
        try:
            return int(self._env.info()["last_txnid"])
        except lmdb.Error as error:
            raise _translate(error) from error

    def measure(self) -> dict[str, int]:
        """Return the number of entries per table, and how many pages of the map are used."""
        try:
            with self._env.begin() as txn:
                facts = {table: int(txn.stat(db)["entries"]) for table, db in self._dbs.items()}
            info = self._env.info()
        except lmdb.Error as error:
            raise _translate(error) from error
        facts["pages"] = int(info["last_pgno"]) + 1
        facts["transaction"] = int(info["last_txnid"])
        return facts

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
        return int(self._env.reader_check())

    def close(self) -> None:
        """Close the environment."""
        self._opened.close()
