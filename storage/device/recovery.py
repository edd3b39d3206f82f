"""Brings an index up to its journal after a crash; see `storage/device/checkpoints.py`.

While any process has the index open, the page cache has had it all the time, with every commit.
So only a process that finds nobody else there recovers it, be it the writer or a reader:

1. The anchor is written back, which makes the index what it was at the checkpoint.
2. The journal's commits are made again, while the checkpoint is held.
3. The index is synced, and the journal cleared.

A crash within these steps leaves checkpoint and journal as they were.
"""

from __future__ import annotations

import fcntl
import struct
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import Any, BinaryIO, Final

from atoll.world import BlockFile, DiskError, File, World
from atoll.world.file_lock import try_lock
from storage.device.journal import Head, Journal, State, doubt_flag, read_head, read_records
from storage.model.index import TABLES, IndexCorruptedError, IndexFailedError

DATA_FILE: Final = "data.mdb"
JOURNAL_FILE: Final = "journal"
TURN_MS_MAX: Final = 300_000
LMDB_MAGIC: Final = 0xBEEFC0DE
RESTART_NEEDED: Final = "its disk failed a sync; restart the node to replay the journal"

_META: Final = struct.Struct("=40xI100xQ")
"""A meta page of LMDB 0.9 on a 64-bit machine: the size of pages, the last commit."""
_META_LABEL: Final = struct.Struct("=16xII")


def read_anchor(data: File) -> bytes:
    """Return what counts of the two meta pages of an LMDB file.

    Raises:
        IndexCorruptedError: they are none.
    """
    first = _read_meta(data, 0)
    return first + _read_meta(data, _META.unpack(first)[0])


def has_anchor(world: World, folder: Path) -> bool:
    """Tell whether an index has the layout that recovery knows; others must sync each commit."""
    with closing(world.disk.open(folder / DATA_FILE)) as data:
        try:
            read_anchor(data)
        except IndexCorruptedError:
            return False
    return True


def _read_meta(data: File, start: int) -> bytes:
    meta = bytearray(_META.size)
    data.read_into(meta, start)
    if _META_LABEL.unpack_from(meta) != (LMDB_MAGIC, 1):
        raise IndexCorruptedError("a meta page is not one of LMDB 0.9")
    return bytes(meta)


def _last_commit(anchor: bytes) -> int:
    return int(max(number for _, number in _META.iter_unpack(anchor)))


def enter(world: World, folder: Path, open_env: Callable[[], Any], *, writable: bool) -> BinaryIO:
    """Make an index fit to be opened. Blocks, also while another process does the same.

    Args:
        world: has the disk.
        open_env: opens its LMDB environment for commits that are not synced.
        writable: whether the caller is the writer, which needs a clean journal.

    Returns:
        A locked file that tells others of the caller. Close it after the environment.

    Raises:
        IndexFailedError: it cannot be recovered.
    """
    path = folder / JOURNAL_FILE
    with ExitStack() as on_error, ExitStack() as stack:
        presence = on_error.enter_context((folder / DATA_FILE).open("rb", buffering=0))
        if JOURNAL_FILE in world.disk.entries(folder):
            _wait_for_turn(stack.enter_context(path.open("rb")))
            is_alone = try_lock(presence.fileno())
            if is_alone or writable:  # nobody writes the journal now
                file = stack.enter_context(closing(world.disk.open(path)))
                clean_journal(world, folder, file, open_env if is_alone else None)
        fcntl.flock(presence, fcntl.LOCK_SH)
        on_error.pop_all()
    return presence


def _wait_for_turn(journal: BinaryIO) -> None:
    if try_lock(journal.fileno(), TURN_MS_MAX):
        return
    raise IndexFailedError(f"another process has been recovering it for {TURN_MS_MAX / 1000:g} s")


def clean_journal(
    world: World, folder: Path, file: File, open_env: Callable[[], Any] | None
) -> None:
    """Leave a clean journal: by replaying it, or else by syncing what the page cache has.

    Args:
        file: the journal, which no other process writes now.
        open_env: see `enter`; None if other processes have the index open.

    Raises:
        IndexFailedError: the index cannot be recovered.
        DiskError: the disk failed.
    """
    head = read_head(file)
    if head.state == State.CLEAN:
        file.sync()  # its writer may have died before it did
        return
    flag = doubt_flag(head.key)
    if open_env is None and (head.state == State.DOUBTED or world.disk.has_flag(flag)):
        raise IndexFailedError(RESTART_NEEDED)
    with (
        closing(world.disk.open_blocks(folder / DATA_FILE)) as data,
        closing(Journal(world.disk, folder / JOURNAL_FILE, world.random)) as journal,
    ):
        if open_env is not None:
            journal.rewrite()  # the index must not get ahead of a record that is only cached
            _replay(data, file, head, open_env)
        try:
            data.sync()
        except DiskError:
            journal.doubt(head.key)
            raise
        journal.clear()
    with suppress(DiskError):  # a flag that stays is harmless: its key is never used again
        world.disk.set_flag(flag, False)


def _replay(data: BlockFile, file: File, head: Head, open_env: Callable[[], Any]) -> None:
    checkpoint, found = _last_commit(head.anchor), _last_commit(read_anchor(data))
    records = read_records(file, head, checkpoint)
    if found < checkpoint:
        raise IndexCorruptedError("it is older than its journal")
    if found > checkpoint + len(records):
        raise IndexCorruptedError(f"commit {found} is damaged in its journal")
    data.write_at([head.anchor[: _META.size]], 0)
    data.write_at([head.anchor[_META.size :]], _META.unpack_from(head.anchor)[0])
    with open_env() as env:
        dbs = {table: env.open_db(table.encode(), create=False) for table in TABLES}
        with env.begin():
            for record in records:
                with env.begin(write=True) as txn:
                    for table, key, value in record.changes:
                        if value is None:
                            txn.delete(key, db=dbs[table])
                        else:
                            txn.put(key, value, db=dbs[table])
