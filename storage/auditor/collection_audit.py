"""Audits containers and accounts: their records, and whether their rows match their counters."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field

import trio

from storage.device.comparison import leading_bytes, range_of
from storage.duties.duty import Duty
from storage.model.account import AccountRecord, account_digest, read_account
from storage.model.checksum import DamagedError, DisorderError, has_valid_checksum, unpack
from storage.model.collections import Collections
from storage.model.container import ContainerRecord, container_digest, read_container
from storage.model.index import Index, Snapshot
from storage.model.row import Counters, decode_counters, rows_digest, scan_rows
from storage.model.shards import has_current_rows
from storage.model.sums import Sum, read_sum
from storage.model.version_rows import versions_id

ROWS_A_SNAPSHOT = 2000
ROWS_PER_OPERATION = 8
ATTEMPTS_MAX = 3


@dataclass(slots=True)
class CollectionFindings:
    """The result for a range of containers or accounts.

    Attributes:
        collections: how many had their rows counted.
        rows: how many rows were read.
        damaged: entries whose checksum is wrong.
        unproven: collections that changed too fast to be verified.
        faults: reasons why the index is unsound.
    """

    collections: int = 0
    rows: int = 0
    damaged: int = 0
    unproven: int = 0
    faults: list[str] = field(default_factory=list)


async def audit_collections(
    index: Index, kind: Collections, number: int, duty: Duty
) -> CollectionFindings:
    """Audit the containers or accounts of a range, and all of their rows.

    On cancel: nothing has changed.

    Args:
        kind: containers or accounts.
        duty: is charged page by page. One charge for a large container would stall all duties.
    """
    findings = CollectionFindings()
    owners: list[bytes] = []
    with index.snapshot() as snapshot:
        total = Sum()
        place = kind.ring + number.to_bytes(2)
        for key in _keys(snapshot, kind.table, number):
            try:
                if key is None:
                    raise DamagedError(kind.table, place, "an entry is damaged")
                owned, digest, alive = _read(snapshot, kind, key)
            except DamagedError:
                findings.damaged += 1
                continue
            owners += owned
            total = Sum(total.digest ^ digest, total.entries + alive)
        try:
            if not findings.damaged and read_sum(snapshot, place) != total:
                findings.faults.append(f"{kind.table}: records are missing")
        except DamagedError:
            findings.damaged += 1
    for owner_id in owners:
        await _audit_rows(index, kind, owner_id, findings, duty)
    return findings


def _keys(snapshot: Snapshot, table: str, number: int) -> Iterator[bytes | None]:
    """Yield the keys of a range, and None for each damaged entry.

    A damaged key may have been any other key. So a damaged entry does not end
    the walk, and one directly before the range is reported as well.
    """
    start = leading_bytes(number)[:2]
    before = snapshot.seek_before(table, start)
    if before is not None and (before[0] >= start or not has_valid_checksum(*before)):
        yield None
    for key, value in snapshot.scan(table, start):
        if key < start or not has_valid_checksum(key, value):
            yield None
        elif range_of(key) != number:
            return
        else:
            yield key


def _read(snapshot: Snapshot, kind: Collections, key: bytes) -> tuple[list[bytes], int, int]:
    """Return the owners of a record's rows, the digest of all, and whether it is alive (1 or 0)."""
    record = (read_container if kind is Collections.CONTAINERS else read_account)(snapshot, key)
    if record is None:
        return [], 0, 0
    if isinstance(record, AccountRecord):
        owners, digest = [record.id], account_digest(key, record)
    else:
        owners, digest = _rows_of(record), container_digest(key, record)
    if has_current_rows(record):
        for owner_id in owners:
            digest ^= rows_digest(owner_id, _counters(snapshot, owner_id))
    return owners, digest, int(record.alive)


def _rows_of(record: ContainerRecord) -> list[bytes]:
    return [record.id, versions_id(record.id)]


async def _audit_rows(
    index: Index, kind: Collections, owner_id: bytes, findings: CollectionFindings, duty: Duty
) -> None:
    """Count a collection's rows, page by page, and compare the result with its counters."""
    findings.collections += 1
    for attempt in range(ATTEMPTS_MAX):
        try:
            is_correct = await _check_rows(
                index, owner_id, findings, duty, stops_at_change=attempt > 0
            )
        except DisorderError as error:
            findings.faults.append(str(error))
            return
        except DamagedError:
            findings.damaged += 1
            return
        if is_correct is None:
            continue
        if not is_correct:
            findings.faults.append(f"{kind.table}: rows of {owner_id.hex()} do not add up")
        return
    findings.unproven += 1


async def _check_rows(
    index: Index,
    owner_id: bytes,
    findings: CollectionFindings,
    duty: Duty,
    *,
    stops_at_change: bool,
) -> bool | None:
    """Return whether the rows add up to their counters; None if they changed during the count.

    The counters are read with each page, because a write that is withdrawn restores them.

    Args:
        stops_at_change: an earlier count verified all checksums, so a write makes this one useless.
    """
    counted, start, has_changed = Counters(), b"", False
    with index.snapshot() as snapshot:
        stored = _counters(snapshot, owner_id)
    while True:
        name, taken = b"", 0
        with index.snapshot() as snapshot:
            for name, row in scan_rows(snapshot, owner_id, start):
                counted = counted.replace(name, None, row)
                taken += 1
                if taken == ROWS_A_SNAPSHOT:
                    break
            has_changed |= _counters(snapshot, owner_id) != stored
        findings.rows += taken
        await duty.spend(0, 1 + taken // ROWS_PER_OPERATION)
        if taken < ROWS_A_SNAPSHOT or (stops_at_change and has_changed):
            return None if has_changed else counted == stored
        start = name + b"\0"
        await trio.lowlevel.checkpoint()


def _counters(snapshot: Snapshot, owner_id: bytes) -> Counters:
    value = snapshot.get("counters", owner_id)
    if value is None:
        raise DamagedError("counters", owner_id, "a living collection has no counters")
    return decode_counters(unpack("counters", owner_id, value))
