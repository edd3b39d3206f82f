"""One process's handle on the files of an index, which compaction may replace at any time.

LMDB's lock file belongs to its data file, so compaction exchanges their whole folder. Before it
does, it sets a flag in an unused byte of the old data file. Every process has that byte mapped, so
it notices the exchange without a system call for each read.
"""

from __future__ import annotations

import mmap
import os
import threading
from collections.abc import Sequence
from contextlib import ExitStack, closing, suppress
from functools import partial
from pathlib import Path
from typing import Any, Final, NamedTuple

import lmdb

from atoll.world import Disk, World
from atoll.world.file_lock import lock_folder
from native.store import SharedIndex
from storage.device.checkpoints import Checkpoints
from storage.device.recovery import DATA_FILE, JOURNAL_FILE, TURN_MS_MAX, enter, has_anchor
from storage.model.index import LATER_TABLES, TABLES

READERS_MAX: Final = 4094
LOCK_FILE: Final = "lock.mdb"
LOCK_FILE_BYTES: Final = 64 * (READERS_MAX + 2)
FLAG_OFFSET: Final = 2048
MAP_MARGIN_BYTES: Final = 2**30
"""More than the commits between two checkpoints can add to the file."""
KEPT_TRANSACTIONS: Final = 8
"""More than the threads of an idle process use at once."""
_STAT_BLOCK_BYTES: Final = 512


class IndexUsage(NamedTuple):
    """The size of an index.

    Attributes:
        file_bytes: the length of its file.
        allocated_bytes: what the file takes on the disk; less than its length if it has holes.
        used_bytes: the pages of its tables.
    """

    file_bytes: int
    allocated_bytes: int
    used_bytes: int


def spare_folder(folder: Path) -> Path:
    """Return where compaction builds the copy of an index, and afterwards deletes the original."""
    return folder.with_name(f"{folder.name}.spare")


def delete_index(disk: Disk, folder: Path) -> None:
    """Delete the folder of an index, if there is one. Files of other programs remain. Blocks."""
    for name in (DATA_FILE, JOURNAL_FILE, LOCK_FILE):
        disk.unlink(folder / name)
    with suppress(OSError):
        folder.rmdir()


def allocate_lock_file(folder: Path) -> None:
    """Allocate the lock file of an index that is not open. Blocks.

    LMDB maps a sparse one, so on a full disk the first write to a page would raise SIGBUS.
    """
    (folder / LOCK_FILE).touch(0o600)
    with (folder / LOCK_FILE).open("r+b") as file:
        os.posix_fallocate(file.fileno(), 0, LOCK_FILE_BYTES)


def open_lmdb(
    folder: Path,
    map_size_bytes: int,
    *,
    readonly: bool = False,
    create: bool = False,
    sync: bool = True,
) -> Any:
    """Open an LMDB environment with the options of an index."""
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


class Environment:
    """An index, recovered if necessary, and open. Methods raise lmdb.Error, OSError and DiskError.

    Attributes:
        header: the beginning of the data file, up to the flag.
        users: has an item for each transaction; unlike a counter, a list needs no lock.
        is_retired: whether its last user has to close it.
        keeps_transactions: see `LmdbIndex.keep_snapshots`.
        kept: read transactions that are still open, but have no user.
        has_holes: whether reusing a free page may need disk space.
    """

    def __init__(
        self, world: World, folder: Path, map_size_bytes: int, *, writable: bool, create: bool
    ) -> None:
        self._world = world
        self._closing = threading.Lock()
        self.file = folder / DATA_FILE
        self.users: list[None] = []
        self.is_retired = False
        self.keeps_transactions = False
        self.kept: list[Any] = []
        self.checkpoints: Checkpoints | None = None
        self._shared: SharedIndex | None = None
        if create and not self.file.exists():
            folder.mkdir(0o700, exist_ok=True)
            allocate_lock_file(folder)
            open_lmdb(folder, map_size_bytes, create=True).close()
        with lock_folder(folder, TURN_MS_MAX), ExitStack() as stack:
            # Only the writer enforces a limit; readers and recovery follow what it has written.
            # A reader maps all indexes of its node, and may have only 512 GiB of addresses.
            ample_bytes = 2 * (self.file.stat().st_size + MAP_MARGIN_BYTES)
            unsynced = partial(open_lmdb, folder, ample_bytes, sync=False)
            open_env = partial(open_lmdb, folder, map_size_bytes if writable else ample_bytes)
            self._presence = stack.enter_context(enter(world, folder, unsynced, writable=writable))
            if writable:
                _add_tables(open_env(), TABLES if create else LATER_TABLES)
            is_journaled = writable and has_anchor(world, folder)
            self.env = stack.enter_context(open_env(readonly=not writable, sync=not is_journaled))
            self.dbs = {table: self.env.open_db(table.encode(), create=False) for table in TABLES}
            self.page_bytes: int = self.env.stat()["psize"]
            self.header: mmap.mmap | bytes = mmap.mmap(
                self._presence.fileno(), FLAG_OFFSET + 1, prot=mmap.PROT_READ
            )
            if is_journaled:
                self.checkpoints = stack.enter_context(
                    closing(Checkpoints(world, folder, self.env))
                )
                if self.header[FLAG_OFFSET]:
                    self.set_flag(False)
                if spare_folder(folder).exists():  # the last writer may have died before this sync
                    world.disk.sync_folder(folder.parent)
            self._status = status = os.fstat(self._presence.fileno())
            self.has_holes = status.st_blocks * _STAT_BLOCK_BYTES < status.st_size
            self._opened = stack.pop_all()

    def take_kept(self) -> Any:
        """Return a kept transaction that shows the last commit, or None; end outdated ones."""
        with suppress(IndexError):  # another thread may take the last one at any time
            while (txn := self.kept.pop()).id() != self.env.info()["last_txnid"]:
                txn.abort()
            return txn
        return None

    def keep_transactions(self, wanted: bool) -> None:
        """Have `KEPT_TRANSACTIONS` open that show the last commit, or none."""
        self.keeps_transactions = wanted
        if not wanted:
            self._end_kept()
            return
        last = self.env.info()["last_txnid"]
        if any(txn.id() != last for txn in list(self.kept)):
            self._end_kept()
        for _ in range(KEPT_TRANSACTIONS - len(self.kept) - len(self.users)):
            self.kept.append(self.env.begin())

    def _end_kept(self) -> None:
        with suppress(IndexError):
            while True:
                self.kept.pop().abort()

    def set_flag(self, is_set: bool) -> None:
        """Tell all processes whether they have to check `is_replaced` before each transaction."""
        with closing(self._world.disk.open_blocks(self.file)) as data:
            data.write_at([bytes([is_set])], FLAG_OFFSET)

    def is_replaced(self) -> bool:
        """Return whether the folder has another data file now."""
        return not os.path.samestat(self._status, self.file.stat())

    def file_bytes(self) -> int:
        """Return how much of the map the last commit needs."""
        return int(self.env.info()["last_pgno"] + 1) * self.page_bytes

    def usage(self, txn: Any) -> IndexUsage:
        """Measure the index."""
        tables = [txn.stat(db) for db in self.dbs.values()]
        pages = sum(
            one["branch_pages"] + one["leaf_pages"] + one["overflow_pages"] for one in tables
        )
        allocated_bytes = os.fstat(self._presence.fileno()).st_blocks * _STAT_BLOCK_BYTES
        return IndexUsage(self.file_bytes(), allocated_bytes, pages * self.page_bytes)

    def share(self) -> SharedIndex:
        """Let native code read the index until it is remapped or closed; only a user may call."""
        if self._shared is None or not self._shared.pointer:  # descriptors may have been lacking
            self._shared = SharedIndex(self.env, memoryview(self.header)[FLAG_OFFSET:])
        return self._shared

    def _revoke(self) -> None:
        shared, self._shared = self._shared, None
        if shared is not None:
            shared.revoke()

    def remap(self, size_bytes: int) -> None:
        """Change the size of the map, which must have no users."""
        if self.checkpoints is not None:
            self.checkpoints.make()  # ends the transaction that protects the last checkpoint
        self._revoke()
        self._end_kept()
        self.env.set_mapsize(size_bytes)

    def close(self) -> None:
        """Close the files; idempotent."""
        with self._closing:
            self._revoke()
            self.header = bytes(FLAG_OFFSET + 1)
            self._opened.close()
