"""Empties a device's trash, oldest first: when entries expire, and at once if space is short."""

from __future__ import annotations

from collections.abc import Callable
from itertools import islice
from typing import Final

from storage.device.space import FREE_RATIO_MIN
from storage.device.transaction import Transaction
from storage.device.trash import Trash
from storage.model.index import Index
from storage.model.trash import TrashEntry, walk_trash
from storage.object.trash_server import purge
from storage.writer.compaction import Transact

AVAILABLE_RATIO_MIN: Final = 1.5 * FREE_RATIO_MIN
AVAILABLE_BYTES_MIN: Final = 512 * 1024 * 1024
"""The trash leaves both available, because uploads and volumes write without asking the writer."""
STEP_ENTRIES: Final = 256
STEP_BYTES: Final = 256 * 1024 * 1024
ROUNDS_PER_AGE: Final = 24
"""Entries expire in rounds, each of which stores the clock. A restart loses less than a round."""


class TrashExpiry:
    """Deletes the entries of one trash, between the batches of its writer.

    Args:
        available_bytes: measures how much new data the disk takes.

    Attributes:
        age_s: how long entries are kept.
    """

    def __init__(
        self,
        index: Index,
        trash: Trash,
        transact: Transact,
        total_bytes: int,
        available_bytes: Callable[[], int],
    ) -> None:
        self._index = index
        self._trash = trash
        self._transact = transact
        self._available_bytes = available_bytes
        self._wanted_bytes = max(AVAILABLE_BYTES_MIN, AVAILABLE_RATIO_MIN * total_bytes)
        self._next_round_ms = 0.0
        self.age_s = 0.0
        self._read_oldest()

    def is_due(self) -> bool:
        """Return whether `step` has work. This does not read the index."""
        if not self._trash.may_have_entries:
            return False
        return self._trash.now_ms() >= self._next_round_ms or self._is_short_of_space()

    def _is_short_of_space(self) -> bool:
        return self._available_bytes() < self._wanted_bytes or self._index.is_nearly_full()

    def step(self) -> bool:
        """Delete some entries in one commit; return whether there were any. Blocks."""
        if not self.is_due() or not (oldest := self._read_oldest()):
            return False
        now_ms, is_short = self._trash.now_ms(), self._is_short_of_space()
        expired: list[TrashEntry] = []
        size_bytes = 0
        for entry in oldest:
            # An entry is from the future if the stored clock was damaged.
            is_young = 0 <= now_ms - entry.trashed_ms < 1000 * self.age_s
            if size_bytes >= STEP_BYTES or (is_young and not is_short):
                break
            expired.append(entry)
            size_bytes += entry.size_bytes

        def delete(txn: Transaction) -> None:
            for entry in expired:
                purge(txn, entry)
            txn.trash.save_clock(txn.batch)

        self._transact(delete)
        if not expired:
            self._next_round_ms = self._trash.now_ms() + 1000 * self.age_s / ROUNDS_PER_AGE
        return bool(expired)

    def _read_oldest(self) -> list[TrashEntry]:
        with self._index.snapshot() as snapshot:
            entries = list(islice(walk_trash(snapshot), STEP_ENTRIES))
        self._trash.may_have_entries = bool(entries)
        return entries
