"""Copies consecutive rows of a container, as stored in the index, to a device that has none there.

`storage.object.stretch` does the same for objects. Two devices agree on the rows between two names
if the digests of these rows are equal. The receiving device computes the digest again, and
compares.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from storage.container.server import owe_report, reclaim_row, recount
from storage.device.transaction import Decision, Transaction
from storage.model.checksum import DamagedError, pack, unpack
from storage.model.container import read_container
from storage.model.index import KEY_SIZE_BYTES_MAX, Snapshot, prove_absent
from storage.model.mutation import ACCEPTED, Outcome, PutRows, Status
from storage.model.row import SLICE_SIZE_BYTES, TABLE, Counters, Row
from storage.model.shards import is_retired
from storage.model.sums import DIGEST_SIZE_BYTES
from storage.model.timestamp import ZERO
from storage.model.version_rows import versions_id

STRETCH_SIZE_BYTES_MAX = 768 * 1024


class RowStretch(NamedTuple):
    """All rows of a collection between two names.

    Attributes:
        rows: how many rows there are.
        entries: the rows, packed and checksummed.
    """

    rows: int = 0
    entries: bytes = b""


def read_row_stretch(snapshot: Snapshot, owner_id: bytes, start: bytes, stop: bytes) -> RowStretch:
    """Return the rows of a collection between two names.

    Args:
        snapshot: to read.
        start: the first name.
        stop: the name after the last one; empty for no limit.

    Returns:
        An empty stretch if the rows together, or some names, are too large.
    """
    if max(len(start), len(stop)) > SLICE_SIZE_BYTES:
        return RowStretch()
    found: list[tuple[bytes, bytes]] = []
    size_bytes = 0
    for key, value in snapshot.scan(TABLE, owner_id + start):
        if not key.startswith(owner_id) or (stop and key >= owner_id + stop):
            break
        size_bytes += len(key) + len(value)
        if len(key) == KEY_SIZE_BYTES_MAX or size_bytes > STRETCH_SIZE_BYTES_MAX:
            return RowStretch()
        found.append((key, value))
    return RowStretch(len(found), pack(owner_id, found))


def put(txn: Transaction, ask: PutRows) -> Decision:
    """Store rows where the device has none, if they are the ones that the others agree on.

    Raises:
        DamagedError: a row is damaged, or the device cannot prove that it has none.
    """
    owner = read_container(txn.batch, ask.owner_hash)
    if owner is None or not owner.alive or ask.owner_id not in (owner.id, versions_id(owner.id)):
        return Decision(Outcome(Status.GONE))
    if is_retired(owner):
        return Decision(Outcome(Status.OUTDATED))
    if txn.banned_since(ask.owner_hash) > owner.created:
        return Decision(Outcome(Status.BANNED))
    entries = [(key, value) for key, value in unpack(TABLE, ask.owner_id, ask.entries)]
    rows = [(key[len(ask.owner_id) :], Row(*unpack(TABLE, key, value))) for key, value in entries]
    counted = Counters()
    for name, row in rows:
        counted = counted.replace(name, None, row)
    latest = max((row.timestamp for _, row in rows), default=ZERO)
    is_agreed = counted.digest.to_bytes(DIGEST_SIZE_BYTES) == ask.digest
    if not is_agreed or txn.is_ahead(latest) or not _is_free(txn.batch, ask.owner_id, entries):
        return Decision(Outcome(Status.CONFLICT))

    def effect() -> None:
        for key, value in entries:
            txn.batch.put(TABLE, key, value)
        after = txn.counters(ask.owner_id).add(counted)
        recount(txn, owner, ask.owner_hash, ask.owner_id, after)
        for name, row in rows:
            if row.deleted:
                reclaim_row(txn, owner, ask.owner_id, name.decode(), row.timestamp)
        txn.saw(latest)
        owe_report(txn, owner, ask.account_hash, ask.owner_hash, latest)

    return Decision(ACCEPTED, effect)


def _is_free(snapshot: Snapshot, owner_id: bytes, entries: Sequence[tuple[bytes, bytes]]) -> bool:
    """Tell whether a device has no row between the first and the last one of a stretch.

    Raises:
        DamagedError: this cannot be proven, or the rows are out of order.
    """
    keys = [key for key, _ in entries]
    if not keys or keys != sorted(set(keys)) or not all(key.startswith(owner_id) for key in keys):
        raise DamagedError(TABLE, owner_id, "rows are out of order")
    found = snapshot.seek(TABLE, keys[0])
    if found is not None and found[0] <= keys[-1]:
        return False
    prove_absent(snapshot, TABLE, keys[0])
    return True
