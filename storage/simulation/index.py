"""The index of a simulated device: the real journal, checkpoints and recovery on a model of LMDB.

The model keeps what the journal relies on, and no more. Its file has LMDB's two meta pages, and a
few slots. A commit writes a token into a slot that is not in use, and then a meta page that names
both; it syncs nothing. The token stands for all pages of that state, whose tables stay in memory.
So a power cut can leave a meta page without its pages, and a checkpoint that nobody holds is
overwritten.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import NamedTuple, Self, cast

from atoll.world import Disk, DiskError, DiskFullError, World
from atoll.world.memory_disk import MemoryDisk
from storage.device.checkpoints import Checkpoints
from storage.device.journal import Change
from storage.device.memory_index import MemoryIndex, MemorySnapshot, Table
from storage.device.recovery import DATA_FILE, JOURNAL_FILE, LMDB_MAGIC, clean_journal, read_anchor
from storage.model.index import Index, IndexCorruptedError, IndexFailedError, IndexFullError
from storage.simulation.faults import Commit, FaultInjector, device_of
from storage.simulation.process import Process

MAP_SIZE_BYTES = 1 << 30
_PAGE_BYTES = 512
_SLOTS = range(2, 6)
"""Enough for the states of both meta pages, a checkpoint, and the next commit."""
_META = struct.Struct("=16xII16xI84xQQQ")
_TOKEN = struct.Struct("=Q")


class _Meta(NamedTuple):
    slot: int
    token: int
    commit: int

    def pack(self) -> bytes:
        return _META.pack(LMDB_MAGIC, 1, _PAGE_BYTES, *self)


class CachedIndex(MemoryIndex):
    """A device's index as the page cache has it: `tables` is the state of the last commit.

    Attributes:
        slots: the token and the tables that were last written to each slot.
        users: the processes that have it open; replaces the lock on its file.
        before_replay: the state before a recovery that has not finished. Meanwhile `tables` passes
            through earlier states, but the journal holds the rest.
    """

    def __init__(self) -> None:
        super().__init__()
        self.slots = {_SLOTS[0]: (0, dict(self.tables))}
        self.tokens = 0
        self.users: list[Process] = []
        self.before_replay: dict[str, Table] | None = None

    def durable(self) -> MemorySnapshot:
        """Return all that the index and its journal hold together."""
        return MemorySnapshot(self.before_replay or self.tables)

    def frozen(self) -> MemoryIndex:
        """Return the present state, for reading. This is cheap, as commits replace their tables."""
        other = MemoryIndex()
        other.tables, other.failed = dict(self.tables), self.failed
        return other

    def copy(self) -> CachedIndex:
        """Return a copy that no process has open."""
        other = CachedIndex()
        other.tables, other.transactions = _copied(self.tables), self.transactions
        other.slots = {slot: (token, _copied(one)) for slot, (token, one) in self.slots.items()}
        other.tokens = self.tokens
        other.before_replay = self.before_replay and _copied(self.before_replay)
        return other


def _copied(tables: dict[str, Table]) -> dict[str, Table]:
    return {name: table.copy() for name, table in tables.items()}


def create_index(disk: Disk, folder: Path) -> CachedIndex:
    """Create the file of an empty index, durably."""
    disk.unlink(folder / DATA_FILE)
    with closing(disk.create_blocks(folder, _SLOTS.stop * _PAGE_BYTES)) as file:
        file.write_at(2 * [_Meta(_SLOTS[0], 0, 0).pack().ljust(_PAGE_BYTES, b"\0")], 0)
        file.sync()
        file.link(folder / DATA_FILE)
    disk.sync_folder(folder)
    return CachedIndex()


def open_index(
    cached: CachedIndex, folder: Path, process: Process, faults: FaultInjector, *, writable: bool
) -> Index:
    """Open an index as `LmdbIndex` does: the first process to come recovers it.

    Raises:
        IndexFailedError: it cannot be opened.
        IndexFullError: there is no space to replay its journal.
    """
    world, device = process.world, device_of(folder)

    def open_environment() -> _Environment:
        return _Environment(
            cached, world.disk, folder, partial(faults.commit, process, device), faults.check_commit
        )

    cached.users = [one for one in cached.users if not one.is_dead]
    is_alone = not cached.users
    try:
        if (is_alone or writable) and JOURNAL_FILE in world.disk.entries(folder):
            cached.before_replay = cached.before_replay or dict(cached.tables)
            with closing(world.disk.open(folder / JOURNAL_FILE)) as journal:
                clean_journal(world, folder, journal, open_environment if is_alone else None)
        cached.before_replay = None
        if writable:
            return _Writer(cached, process, world, folder, open_environment())
        if is_alone:
            open_environment().close()
    except DiskFullError as error:
        raise IndexFullError(str(error)) from error
    except DiskError as error:
        raise IndexFailedError(str(error)) from error
    return _Reader(cached, process, folder, faults)


class _Environment:
    """The part of an LMDB environment that checkpoints and recovery use; it never syncs.

    Args:
        at_step: is called before a commit and after it, and may raise.
        check: is called with each commit.

    Raises:
        IndexCorruptedError: the pages of the last commit are not in the file.
    """

    def __init__(
        self,
        cached: CachedIndex,
        disk: Disk,
        folder: Path,
        at_step: Callable[[str], None],
        check: Callable[[Commit], None],
    ) -> None:
        self.cached = cached
        self.held: list[int] = []
        self._at_step = at_step
        self._check = check
        self._device = device_of(folder)
        self._file = disk.open_blocks(folder / DATA_FILE)
        try:
            self._metas = [_Meta(*one[3:]) for one in _META.iter_unpack(read_anchor(self._file))]
            self._load()
        except BaseException:
            self.close()
            raise

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *error: object) -> None:
        self.close()

    @property
    def last(self) -> _Meta:
        return max(self._metas, key=lambda meta: meta.commit)

    def _load(self) -> None:
        last, page = self.last, bytearray(_TOKEN.size)
        self._file.read_into(page, last.slot * _PAGE_BYTES)
        token, tables = self.cached.slots[last.slot]
        if not _TOKEN.unpack(page)[0] == token == last.token:
            raise IndexCorruptedError(f"the pages of commit {last.commit} are not in its file")
        self._show(tables, last.commit)

    def _show(self, tables: dict[str, Table], commit: int) -> None:
        self.cached.tables.update(tables)
        self.cached.transactions = commit

    def info(self) -> dict[str, int]:
        return {"map_size": MAP_SIZE_BYTES}

    def open_db(self, name: bytes, *, create: bool) -> str:
        return name.decode()

    def begin(self, *, write: bool = False) -> _Hold | _Transaction:
        return _Transaction(self) if write else _Hold(self)

    def commit(self, tables: dict[str, Table], changes: list[Change], *, is_replay: bool) -> None:
        self._at_step("commit")
        cached, used = self.cached, (*self.held, *(meta.slot for meta in self._metas))
        cached.tokens += 1
        slot = next(one for one in _SLOTS if one not in used)
        meta = _Meta(slot, cached.tokens, cached.transactions + 1)
        self._file.write_at([_TOKEN.pack(meta.token)], slot * _PAGE_BYTES)
        cached.slots[slot] = meta.token, tables
        self._file.write_at([meta.pack()], meta.commit % 2 * _PAGE_BYTES)
        self._metas[meta.commit % 2] = meta
        before = MemorySnapshot(dict(cached.tables))
        self._show(tables, meta.commit)
        if changes:
            self._check(Commit(self._device, changes, before, MemorySnapshot(tables), is_replay))
        self._at_step("committed")

    def close(self) -> None:
        self._file.close()


class _Hold:
    """A read transaction: it keeps the pages of its state from being used again."""

    def __init__(self, environment: _Environment) -> None:
        self._held, self._slot = environment.held, environment.last.slot
        self._held.append(self._slot)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *error: object) -> None:
        self.abort()

    def abort(self) -> None:
        self._held.remove(self._slot)


class _Transaction:
    """A write transaction. It copies a table before its first change, so older states remain."""

    def __init__(self, environment: _Environment) -> None:
        self._environment = environment
        self.tables = dict(environment.cached.tables)
        self.changes: list[Change] = []
        self._puts: list[Change] = []  # a replay uses no `_Batch`, which collects the changes

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        if error is None:
            self.commit()

    def _table(self, name: str) -> Table:
        if self.tables[name] is self._environment.cached.tables[name]:
            self.tables[name] = self.tables[name].copy()
        return self.tables[name]

    def put(self, key: bytes, value: bytes, *, db: str) -> None:
        self._table(db).put(key, value)
        self._puts.append((db, key, value))

    def delete(self, key: bytes, *, db: str) -> bool:
        return key in self.tables[db].values and self._table(db).delete(key)

    def id(self) -> int:
        return self._environment.cached.transactions + 1

    def commit(self) -> None:
        self._environment.commit(
            self.tables, self.changes or self._puts, is_replay=not self.changes
        )

    def abort(self) -> None:
        return


class _Batch(MemorySnapshot):
    """Collects the changes of a transaction for the journal, as `LmdbBatch` does."""

    def __init__(self, transaction: _Transaction, checkpoints: Checkpoints) -> None:
        super().__init__(transaction.tables)
        self._transaction = transaction
        self._checkpoints = checkpoints
        self._changes = transaction.changes

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        if error is None and self._changes:
            self._checkpoints.commit(self._transaction, self._changes)

    def put(self, table: str, key: bytes, value: bytes) -> None:
        self._transaction.put(key, value, db=table)
        self._changes.append((table, key, value))

    def delete(self, table: str, key: bytes) -> bool:
        was_there = self._transaction.delete(key, db=table)
        if was_there:
            self._changes.append((table, key, None))
        return was_there


class _Opened(MemoryIndex):
    """An index that a process has open."""

    def __init__(self, cached: CachedIndex, process: Process, folder: Path) -> None:
        super().__init__()
        self.tables = cached.tables
        self._cached = cached
        self._process = process
        self._files, self._path = cast(MemoryDisk, process.world.disk).files, folder / DATA_FILE
        self._file = self._files.get(self._path)
        cached.users.append(process)

    def is_detached(self) -> bool:
        return self._files.get(self._path, self._file) is not self._file

    def commits(self) -> int:
        return self._cached.transactions

    def close(self) -> None:
        if self._process in self._cached.users:
            self._cached.users.remove(self._process)


class _Writer(_Opened):
    """The index as its disk process has it."""

    def __init__(
        self,
        cached: CachedIndex,
        process: Process,
        world: World,
        folder: Path,
        environment: _Environment,
    ) -> None:
        super().__init__(cached, process, folder)
        self._environment = environment
        self._checkpoints = Checkpoints(world, folder, environment)

    def batch(self) -> _Batch:  # type: ignore[override]
        self._checkpoints.prepare()
        return _Batch(_Transaction(self._environment), self._checkpoints)

    def close(self) -> None:
        self._checkpoints.close()
        self._environment.close()
        super().close()


class _Reader(_Opened):
    """The index as the other processes have it; reads may fail."""

    def __init__(
        self, cached: CachedIndex, process: Process, folder: Path, faults: FaultInjector
    ) -> None:
        super().__init__(cached, process, folder)
        self._device = device_of(folder)
        self._faults = faults
        self._is_open = False

    def snapshot(self, is_cold: bool = False) -> MemorySnapshot:
        """Open a snapshot; the first never fails, as it decides whether the device is used."""
        is_open, self._is_open = self._is_open, True
        if is_open and self._faults.strikes(self._device, "index cannot be read", 0.95):
            raise IndexFailedError("injected")
        return MemorySnapshot(self.tables)
