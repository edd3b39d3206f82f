"""One write transaction of a device, as the servers of each kind of record use it.

It collects counters, sums and the work to do after the commit. So a batch of a hundred writes to
one container writes its counters only once.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from itertools import islice
from pathlib import Path
from typing import NamedTuple

from typing_extensions import Buffer

from storage.device.change_log import ChangeLog
from storage.device.pack_appender import PackAppender
from storage.device.pack_format import PACKED_BYTES_MAX
from storage.device.pack_index import PackUpdates, find_place
from storage.device.payload import PayloadFolder, build_trailer
from storage.device.trash import Trash
from storage.model.checksum import (
    CHECKSUM_SIZE_BYTES,
    DamagedError,
    add_checksum,
    has_valid_checksum,
    pack,
    unpack,
    unpack_body,
)
from storage.model.due import DueKind, due_key
from storage.model.index import Batch, Snapshot, lookup
from storage.model.mutation import Outcome
from storage.model.row import Counters, decode_counters, encode_counters
from storage.model.sums import (
    FACT_SUBRANGES,
    Sum,
    encode_sum,
    read_subrange_cursor,
    read_sum,
    subrange_key,
)
from storage.model.sums import TABLE as SUMS
from storage.model.timestamp import ZERO, Timestamp, milliseconds

PARTS_GRACE_S = 900
PROMISES = "promises"
PROMISE_AGE_S = 1200
"""No write takes longer than this."""
PROMISES_SWEPT = 4
FACT_HIGHEST = b"highest timestamp"


class Decision(NamedTuple):
    """A server's decision about a mutation, made before anything is written.

    Attributes:
        outcome: the answer.
        effect: does the writes. It runs only if every mutation of the group was accepted. It
            runs after the group's earlier effects, which may have changed what the decision read.
    """

    outcome: Outcome
    effect: Callable[[], None] | None = None


class Transaction:
    """The state of one batch.

    Args:
        batch: the index's write transaction.
        payloads: the device's payload files.
        reclaim_age_s: after how many seconds a tombstone may be reclaimed.
        now_ms: the node's time, in milliseconds since 1970.
        drift_ms_max: how far a new timestamp may be ahead of it.
        appender: writes the device's packs.
        trash: keeps what the store deletes by its own inference.

    Attributes:
        batch: for reads, and for writes to tables that are not cached here.
        packs: the changes to the places of packed payloads.
        changes: the log for a standby site.
        folders: payload folders to sync before the commit.
        retired: by the names of payload files, what to do with each once the commit is durable.
        has_shards: whether it stores a record that programs without sharding would misread.
        row_changes: how often single listing rows have changed so far.
    """

    def __init__(
        self,
        batch: Batch,
        payloads: PayloadFolder,
        reclaim_age_s: int,
        now_ms: int,
        drift_ms_max: int,
        appender: PackAppender,
        trash: Trash,
    ) -> None:
        self._appender = appender
        self.trash = trash
        self.packs = PackUpdates(batch)
        self.changes = ChangeLog(batch)
        self.batch = batch
        self.payloads = payloads
        self._reclaim_age_s = reclaim_age_s
        self._now_ms = now_ms
        self._drift_ms_max = drift_ms_max
        self.folders: set[Path] = set()
        self.retired: dict[bytes, Callable[[bytes], None]] = {}
        self.has_shards = False
        self.row_changes = 0
        self._counters: dict[bytes, Counters] = {}
        self._sums: dict[bytes, Sum] = {}
        self._subrange_cursors: dict[bytes, bytes] = {}
        self._outbox: dict[bytes, tuple[bytes, *tuple[str, ...]]] = {}
        self._highest = ZERO
        self._has_promises: bool | None = None

    def counters(self, owner_id: bytes) -> Counters:
        """Return the counters of a collection as this transaction sees them.

        Raises:
            DamagedError: they are damaged, or missing although the collection exists.
        """
        cached = self._counters.get(owner_id)
        if cached is None:
            body = lookup(self.batch, "counters", owner_id)
            if body is None:
                raise DamagedError("counters", owner_id, "a living collection has no counters")
            cached = self._counters[owner_id] = decode_counters(unpack_body(body))
        return cached

    def set_counters(self, owner_id: bytes, counters: Counters) -> None:
        """Store the counters of a collection."""
        self._counters[owner_id] = counters

    def start_counters(self, owner_id: bytes) -> None:
        """Create the counters of a new collection, unless a salvage kept them with its rows."""
        if self.batch.get("counters", owner_id) is None:
            self.set_counters(owner_id, Counters())

    def drop_counters(self, owner_id: bytes) -> None:
        """Drop the counters of a collection that was removed."""
        self._counters.pop(owner_id, None)
        self.batch.delete("counters", owner_id)

    def sum_up(self, key: bytes, digest: int, entries: int) -> None:
        """Add entries to the sum of their range; a negative number removes them."""
        held = self._sums.get(key)
        if held is None:
            held = read_sum(self.batch, key)
        self._sums[key] = Sum(held.digest ^ digest, held.entries + entries)

    def sum_up_name(self, prefix: bytes, key: bytes, digest: int, entries: int) -> None:
        """Do `sum_up` for entries of an object, also in their subrange if that has sums."""
        self.sum_up(key, digest, entries)
        if prefix[2:] < self.subrange_cursor(prefix[:2]):
            self.sum_up(subrange_key(key, prefix), digest, entries)

    def subrange_cursor(self, ring: bytes) -> bytes:
        """Return the hash below which a ring's subranges are summed."""
        cursor = self._subrange_cursors.get(ring)
        if cursor is None:
            cursor = self._subrange_cursors[ring] = read_subrange_cursor(self.batch, ring)
        return cursor

    def set_subrange_cursor(self, ring: bytes, cursor: bytes) -> None:
        """Store what `subrange_cursor` returns."""
        self._subrange_cursors[ring] = cursor
        self.batch.put("facts", FACT_SUBRANGES + ring, pack(FACT_SUBRANGES + ring, cursor))

    def owe(self, key: bytes, stamp: bytes, *names: str) -> None:
        """Put an entry into the outbox; it replaces an earlier one with the same key."""
        self._outbox[key] = (stamp, *names)

    def owed(self, key: bytes) -> bytes | None:
        """Return the stamp of an outbox entry as this transaction sees it."""
        entry = self._outbox.get(key)
        if entry is not None:
            return entry[0]
        value = self.batch.get("outbox", key)
        return None if value is None else bytes(unpack("outbox", key, value)[0])

    def clear_outbox(self, key: bytes) -> None:
        """Remove an outbox entry, even if this transaction added it."""
        self._outbox.pop(key, None)
        self.batch.delete("outbox", key)

    def is_ahead(self, timestamp: bytes) -> bool:
        """Tell whether a timestamp is too far in the future to be plausible.

        If the device already holds such timestamps, its own clock was set back, so they are
        accepted.
        """
        known_ms = milliseconds(timestamp) - self._drift_ms_max
        return known_ms > self._now_ms and known_ms > milliseconds(read_highest(self.batch))

    def is_future(self, timestamp: bytes) -> bool:
        """Tell whether a timestamp is in the future, whatever the device holds already."""
        return milliseconds(timestamp) - self._drift_ms_max > self._now_ms

    def promised(self, key: bytes) -> Timestamp:
        """Return the ballot of the last round of agreement on a name; zero for none.

        Raises:
            DamagedError: the promise, or the proof that there is none, failed its check.
        """
        return self._promise(key)[0]

    def banned_since(self, container_hash: bytes) -> Timestamp:
        """Return the ballot of the last promised deletion of a container; zero for none.

        Raises:
            DamagedError: as `promised` does.
        """
        return self._promise(container_hash)[1]

    def _promise(self, key: bytes) -> tuple[Timestamp, Timestamp]:
        if self._has_promises is None:
            self._has_promises = self.batch.seek(PROMISES, b"") is not None
        body = lookup(self.batch, PROMISES, key) if self._has_promises else None
        if body is None:
            return ZERO, ZERO
        ballot, banned = unpack_body(body)
        return Timestamp(ballot), Timestamp(banned)

    def promise(self, key: bytes, ballot: Timestamp, *, is_deletion: bool) -> None:
        """Promise to take nothing older than a ballot; remove a few expired promises."""
        banned = ballot if is_deletion else self.banned_since(key)
        self._has_promises = True
        self.batch.put(PROMISES, key, pack(key, (ballot, banned)))
        old_ms = milliseconds(ballot) - PROMISE_AGE_S * 1000
        old = [
            bytes(other)
            for other, value in islice(self.batch.scan(PROMISES, key), PROMISES_SWEPT)
            if _is_over(unpack(PROMISES, other, value), old_ms)
        ]
        for other in old:
            self.batch.delete(PROMISES, other)

    def keep_promise(self, key: bytes) -> None:
        """Remove a promise that is not needed: nothing older can replace the record any more."""
        self.batch.delete(PROMISES, key)

    def lift_ban(self, container_hash: bytes) -> None:
        """Accept a container's rows again, but keep the promise of its latest round."""
        promise = self.promised(container_hash), ZERO
        self.batch.put(PROMISES, container_hash, pack(container_hash, promise))

    def delete(self, table: str, key: bytes) -> None:
        """Remove an entry, if it exists."""
        self.batch.delete(table, key)

    def saw(self, timestamp: bytes) -> None:
        """Update the greatest timestamp that this device holds."""
        if timestamp > self._highest:
            self._highest = type(self._highest)(timestamp)

    def remind(self, time_s: int, kind: DueKind, subject: bytes, names: tuple[object, ...]) -> None:
        """Add an entry to `due`."""
        key = due_key(time_s, kind, subject)
        self.batch.put("due", key, pack(key, names))

    def reclaim_later(
        self, kind: DueKind, subject: bytes, timestamp: bytes, names: tuple[object, ...]
    ) -> None:
        """Schedule the removal of a tombstone for when it is old enough."""
        at_s = milliseconds(timestamp) // 1000 + self._reclaim_age_s
        self.remind(at_s, kind, subject, (*names, timestamp))

    def reclaim_unread(
        self, kind: DueKind, subject: bytes, timestamp: bytes, names: tuple[object, ...]
    ) -> None:
        """Schedule the removal of parts or of a tier object for when nobody can read them."""
        at_s = milliseconds(timestamp) // 1000 + PARTS_GRACE_S
        self.remind(at_s, kind, subject, names)

    def rely_on(self, file_name: bytes) -> None:
        """Ensure that the name of a payload file becomes durable, and that the file stays.

        An earlier write of the same batch may have scheduled its removal.
        """
        self.retired.pop(file_name, None)
        self.folders.add(self.payloads.folder(file_name))

    def put_payload(self, write_id: bytes, payload: bytes) -> None:
        """Store a small payload in the index."""
        self.batch.put("inline", write_id, add_checksum(write_id, payload))

    def belongs_in_pack(self, size_bytes: int) -> bool:
        """Return whether an inline payload is too large for the index."""
        return self._appender.is_active and size_bytes > self._appender.indexed_bytes_max

    def pack_inline(
        self, name: bytes, payload: bytes | memoryview, description: dict[str, str]
    ) -> None:
        """Append an inline payload to a pack."""
        trailer, image_checksum = build_trailer(payload, description)
        self.put_image(name, payload, len(payload), image_checksum, trailer)
        self.batch.delete("inline", name)

    def put_image(
        self,
        name: bytes,
        image: Buffer,
        size_bytes: int,
        image_checksum: bytes,
        trailer: bytes = b"",
    ) -> None:
        """Append a payload's image to a pack."""
        entry = self._appender.append(name, image, size_bytes, image_checksum, b"", trailer)
        self.packs.add(name, entry.place)

    def pack_later(self, name: bytes, size_bytes: int, file_checksum: bytes) -> None:
        """Queue a file for conversion, if it is a copy or fragment of a small payload."""
        if self._appender.is_active and size_bytes <= PACKED_BYTES_MAX:
            self.packs.enqueue(name, file_checksum)

    def keep_file(self, name: bytes, size_bytes: int, file_checksum: bytes) -> None:
        """Keep a published file; see `pack_later`. It replaces a damaged entry in a pack."""
        place = find_place(self.batch, name)
        if place is not None:
            if not self.payloads.has_file(name):
                return  # it was converted meanwhile
            if self.payloads.is_entry_damaged(place, file_checksum):
                self.packs.remove(name)
        self.rely_on(name)
        self.pack_later(name, size_bytes, file_checksum)

    def has_payload(self, name: bytes, file_checksum: bytes) -> bool:
        """Return whether a payload is in a pack or a file, in whatever state."""
        place = find_place(self.batch, name)
        return (place is not None and place.checksum == file_checksum) or self.payloads.has_file(
            name
        )

    def is_damaged(self, name: bytes, size_bytes: int, file_checksum: bytes, block: int) -> bool:
        """Read a payload again; see `PayloadFolder.is_damaged`. An inline one has no checksum."""
        value = None if file_checksum else self.batch.get("inline", name)
        if value is not None:
            return not has_valid_checksum(name, value)
        place = find_place(self.batch, name)
        if place is None:
            return self.payloads.is_damaged(name, size_bytes, file_checksum, block)
        return self.payloads.is_entry_damaged(place, file_checksum or place.checksum)

    def fall_back_to_file(self, name: bytes, size_bytes: int, file_checksum: bytes) -> bool:
        """Replace a damaged entry with the intact file that conversion has not deleted yet.

        Returns:
            Whether there is such a file. Otherwise nothing changes.
        """
        place = find_place(self.batch, name)
        if place is None or not self.payloads.has_intact_file(name, file_checksum):
            return False
        self.packs.remove(name)
        self.rely_on(name)
        self.pack_later(name, size_bytes, file_checksum)
        self.retired[name] = partial(self.payloads.set_entry_aside, place)
        return True

    def set_aside(self, name: bytes) -> None:
        """Remove a damaged payload; one in a pack or a file goes into quarantine."""
        has_file = self.packs.dequeue(name) and self.payloads.has_file(name)
        place = self.packs.remove(name)
        if place is not None and not has_file:
            self.retired[name] = partial(self.payloads.set_entry_aside, place)
        elif not self.batch.delete("inline", name):
            self.retired[name] = self.payloads.set_aside

    def finish(self) -> None:
        """Write what was collected, and sync the pack and the folders. The commit follows."""
        self._appender.prepare_commit(self.packs)
        self.packs.finish()
        for owner_id, counters in self._counters.items():
            self.batch.put("counters", owner_id, encode_counters(owner_id, counters))
        for key, total in self._sums.items():
            self.batch.put(SUMS, key, encode_sum(key, total))
        for key, entry in self._outbox.items():
            self.batch.put("outbox", key, pack(key, entry))
        if self._highest > read_highest(self.batch):
            self.batch.put("facts", FACT_HIGHEST, pack(FACT_HIGHEST, self._highest))
        for folder in sorted(self.folders):
            self.payloads.disk.sync_folder(folder)


def _is_over(promise: list[bytes], old_ms: int) -> bool:
    """Tell whether a promise has expired; one that bans new rows never does."""
    ballot, banned = promise
    return milliseconds(ballot) < old_ms and banned == ZERO


def read_highest(snapshot: Snapshot) -> bytes:
    """Return the greatest timestamp of any record that the device ever held.

    If this fact is damaged, return zero; the next commit writes it again. It is one of two
    safeguards against old timestamps after a clock was set back. The other is that each write
    observes the timestamps that it reads.
    """
    value = snapshot.get("facts", FACT_HIGHEST)
    if value is None or not has_valid_checksum(FACT_HIGHEST, value):
        return ZERO
    return bytes(unpack_body(value[CHECKSUM_SIZE_BYTES:]))
