"""Writes the entries of a device's trash; `storage.model.trash` describes them."""

from __future__ import annotations

from atoll.world import Clock, wall_s
from storage.model.checksum import pack
from storage.model.index import Batch
from storage.model.trash import (
    TABLE,
    TOTALS,
    TrashEntry,
    TrashTotals,
    order_key,
    read_entry,
    read_totals,
    stored_pairs,
)


class Trash:
    """The trash of one device, as its writer sees it.

    Args:
        clock: without it, entries do not age.
        clock_ms: the stored `TrashTotals.clock_ms`.

    Attributes:
        is_enabled: whether it takes entries. Otherwise inferred deletions are final at once.
        may_have_entries: false while it is known to be empty, which spares reading the index.
    """

    def __init__(self, clock: Clock | None = None, clock_ms: int = 0) -> None:
        self._clock = clock
        self._offset_ms = 0
        self._offset_ms = clock_ms - self.now_ms()
        self.is_enabled = False
        self.may_have_entries = True

    def now_ms(self) -> int:
        """Return the time by which entries age."""
        running_s = 0.0 if self._clock is None else self._clock.monotonic_s()
        return self._offset_ms + int(1000 * running_s)

    def add(self, batch: Batch, entry: TrashEntry) -> None:
        """Store an entry. It replaces an earlier one of the same payload."""
        self.forget(batch, entry.name)
        self.may_have_entries = True
        totals = read_totals(batch)
        sequence = totals.last_sequence + 1
        while batch.get(TABLE, order_key(sequence)) is not None:  # the totals were damaged
            sequence += 1
        for key, value in stored_pairs(entry._replace(sequence=sequence, trashed_ms=self.now_ms())):
            batch.put(TABLE, key, value)
        size_bytes = totals.size_bytes + entry.size_bytes
        self._store(batch, totals._replace(size_bytes=size_bytes, last_sequence=sequence))

    def forget(self, batch: Batch, name: bytes) -> None:
        """Remove the entry of a payload, if there is one, but not the payload."""
        entry = read_entry(batch, name) if self.may_have_entries else None
        if entry is not None:
            for key, _ in stored_pairs(entry):
                batch.delete(TABLE, key)
            totals = read_totals(batch)
            size_bytes = max(0, totals.size_bytes - entry.size_bytes)
            self._store(batch, totals._replace(size_bytes=size_bytes))

    def count_restore(self, batch: Batch) -> None:
        """Record a restore, which raises the alert."""
        totals, now_s = read_totals(batch), 0 if self._clock is None else int(wall_s(self._clock))
        self._store(batch, totals._replace(restored=totals.restored + 1, restored_s=now_s))

    def save_clock(self, batch: Batch) -> None:
        """Store the time, so that entries keep their age across a restart."""
        self._store(batch, read_totals(batch))

    def _store(self, batch: Batch, totals: TrashTotals) -> None:
        batch.put(TABLE, TOTALS, pack(TOTALS, totals._replace(clock_ms=self.now_ms())))
