"""Makes LMDB's commits durable by one sync of a journal, in the place of two of its own file.

LMDB never changes a page that a reader may need. So as long as one read transaction stays open on
a state that was synced, the *checkpoint*, that state lies whole on the disk, whichever later pages
get there. Only LMDB's two meta pages, which name the roots, are overwritten. The journal keeps
them as its *anchor*.

A commit:

1. Its changes are appended to the journal, and synced.
2. LMDB commits without a sync. Only now do readers see it.

A checkpoint:

1. LMDB's file is synced.
2. The journal is cleared.
3. The read transaction ends, and LMDB may use the pages of the older checkpoint again.

`storage/device/recovery.py` does what is needed after a crash.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from atoll.world import DiskError, DiskFullError, World
from storage.device.journal import Change, Journal, Record
from storage.device.recovery import DATA_FILE, JOURNAL_FILE, read_anchor
from storage.model.index import IndexFailedError, IndexFullError, IndexInDoubtError

COMMITS_MAX: Final = 128
CHANGES_MAX: Final = 8192
JOURNAL_BYTES_MAX: Final = 16 * 1024 * 1024
"""A checkpoint follows when one of these is reached. They limit its pause and the pages held."""
FLUSH_BYTES_MIN: Final = 256 * 1024
"""After a commit of this size, LMDB's file begins to be synced, which shortens that pause."""
ROOM_BYTES_MIN: Final = 256 * 1024 * 1024
"""With less room in the map or on the disk, no pages are held: each commit gets a checkpoint."""


class Checkpoints:
    """The journal and the checkpoints of an index's writer. All methods block.

    Args:
        world: has the disk.
        folder: the folder of the index, whose journal is clean.
        env: its LMDB environment, which does not sync.
    """

    def __init__(self, world: World, folder: Path, env: Any) -> None:
        self._world = world
        self._folder = folder
        self._env = env
        self._data = world.disk.open(folder / DATA_FILE)
        self._journal: Journal | None = None
        self._is_cleared = False
        self._held: Any = None
        self._commits_left = 0
        self._changes_left = 0
        self._failure: DiskError | None = None

    def prepare(self) -> None:
        """Make a checkpoint if one is due; call it before a write transaction begins.

        Raises:
            IndexFailedError: the disk failed, now or earlier.
        """
        is_long = self._journal is not None and self._journal.size_bytes >= JOURNAL_BYTES_MAX
        if is_long or self._commits_left <= 0 or self._changes_left <= 0 or self._failure:
            self.make()

    def commit(self, txn: Any, changes: list[Change]) -> None:
        """Commit a write transaction durably.

        Raises:
            IndexFullError: the journal has no room; nothing was written.
            IndexFailedError: the disk failed; the outcome is unknown.
            lmdb.Error: LMDB did not commit; nothing was written.
        """
        try:
            journal = self._active()
            before_bytes = journal.size_bytes
            journal.append(Record(txn.id(), changes))
            txn.commit()
        except BaseException as error:
            txn.abort()
            self.make()  # or a recovery would replay what is refused now
            if isinstance(error, DiskFullError):
                raise IndexFullError(str(error)) from error
            if isinstance(error, DiskError):
                raise IndexFailedError(str(error)) from error
            raise
        self._commits_left -= 1
        self._changes_left -= len(changes)
        if journal.size_bytes - before_bytes >= FLUSH_BYTES_MIN:
            self._data.flush_soon()

    def _active(self) -> Journal:
        """Return the journal, which has begun with the last checkpoint."""
        world = self._world
        if self._journal is None:
            self._journal = Journal(world.disk, self._folder / JOURNAL_FILE, world.random)
        if not self._is_cleared:  # after a failed sync, only the cached head may be clean
            self._journal.clear()
            self._is_cleared = True
        if self._held is None:
            self._held = self._env.begin()
            self._journal.begin(read_anchor(self._data))
            in_map_bytes = self._env.info()["map_size"] - self._data.size()
            room_bytes = min(in_map_bytes, world.disk.free_bytes(self._folder))
            self._commits_left = COMMITS_MAX if room_bytes >= ROOM_BYTES_MIN else 1
            self._changes_left = CHANGES_MAX
        return self._journal

    def make(self) -> None:
        """Make a checkpoint, unless nothing was committed since the last one.

        Raises:
            IndexInDoubtError: the disk failed, now or earlier; a second sync may succeed falsely.
        """
        if self._failure is None and self._journal is not None and self._held is not None:
            try:
                self._data.sync()
                self._journal.clear()
            except DiskError as error:
                self._failure = error
                with suppress(DiskError):  # the first error is the one to tell
                    self._journal.doubt()
            else:
                self._held.abort()
                self._held = None
        if self._failure is not None:
            raise IndexInDoubtError(str(self._failure)) from self._failure

    def close(self) -> None:
        """Make a last checkpoint if the disk allows it; otherwise the journal stays."""
        with suppress(IndexFailedError):
            self.make()
        self._data.close()
        if self._journal is not None:
            self._journal.close()
