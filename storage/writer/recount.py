"""Recomputes all sums of a device from its entries.

Transactions keep the sums up to date, so this slow way is only for tests and for indexes of older
programs. The sums of these have no counts, and omit rows and fragments. Damaged entries are
skipped; the audit counts them.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache, partial

from storage.device.ledger import TABLE as LEDGER
from storage.model.account import account_digest, account_range, read_account
from storage.model.checksum import has_valid_checksum, pack, unpack
from storage.model.container import container_digest, container_range, read_container
from storage.model.index import Index, Snapshot
from storage.model.object import (
    PREFIX_SIZE_BYTES,
    Where,
    damage_key,
    digest_key,
    root_key,
)
from storage.model.object import TABLE as OBJECTS
from storage.model.row import decode_counters, rows_digest
from storage.model.shards import has_current_rows
from storage.model.sums import (
    DIGEST_SIZE_BYTES,
    ENTRIES_SIZE_BYTES,
    TABLE,
    Sum,
    encode_sum,
    read_subrange_cursor,
    subrange_key,
)
from storage.model.version_rows import versions_id
from storage.model.versions import decode_entry
from storage.object.subranges import TABLES, summands


def count_sums(snapshot: Snapshot) -> dict[bytes, Sum]:
    """Return all sums that are not zero, by key."""
    sums: dict[bytes, Sum] = {}
    for key, digest, count in _parts(snapshot):
        held = sums.get(key, Sum())
        sums[key] = Sum(held.digest ^ digest, held.entries + count)
    return {key: total for key, total in sums.items() if total != Sum()}


def find_damages(snapshot: Snapshot) -> dict[bytes, bytes]:
    """Return, by key, the ledger's entries for records whose payload is missing or damaged."""
    found = {}
    for key, value in _whole(snapshot, OBJECTS):
        record = decode_entry(key, unpack(OBJECTS, key, value))
        if record is not None and record.location.where == Where.DAMAGED:
            found[damage_key(key[:PREFIX_SIZE_BYTES], record.write_id)] = record.version_id
    return found


def upgrade_sums(index: Index) -> bool:
    """Update the sums in an older program's index; return whether that was necessary.

    Raises:
        IndexFullError: there is no room for it.
    """
    with index.snapshot() as snapshot:
        sizes = {len(unpack(TABLE, *entry)) for entry in _whole(snapshot, TABLE)}
        if sizes <= {DIGEST_SIZE_BYTES + ENTRIES_SIZE_BYTES}:
            return False
    with index.batch() as batch:
        for table in (TABLE, LEDGER):
            for stale in [key for key, _ in batch.scan(table, b"")]:
                batch.delete(table, stale)
        for key, total in count_sums(batch).items():
            batch.put(TABLE, key, encode_sum(key, total))
        for key, version_id in find_damages(batch).items():
            batch.put(LEDGER, key, pack(key, version_id))
    return True


def _whole(snapshot: Snapshot, table: str) -> Iterator[tuple[bytes, bytes]]:
    """Walk the entries of a table whose checksums are valid."""
    for key, value in snapshot.scan(table, b""):
        if has_valid_checksum(key, value):
            yield key, value


def _parts(snapshot: Snapshot) -> Iterator[tuple[bytes, int, int]]:
    """Yield for each entry the key of the sum it belongs to, its digest, and its count."""
    cursor = cache(partial(read_subrange_cursor, snapshot))
    for table in TABLES:
        for key, value in _whole(snapshot, table):
            for sum_key, digest, count in summands(table, key, value):
                yield sum_key, digest, count
                if sum_key == digest_key(key):
                    yield root_key(key), digest, count
                if key[2:] < cursor(key[:2]):
                    yield subrange_key(sum_key, key), digest, count
    for key, _ in _whole(snapshot, "containers"):
        container = read_container(snapshot, key)
        if container is not None:
            yield container_range(key), container_digest(key, container), int(container.alive)
            if has_current_rows(container):
                for owner_id in (container.id, versions_id(container.id)):
                    yield container_range(key), _rows(snapshot, owner_id), 0
    for key, _ in _whole(snapshot, "accounts"):
        account = read_account(snapshot, key)
        if account is not None:
            yield account_range(key), account_digest(key, account), int(account.alive)
            if account.alive:
                yield account_range(key), _rows(snapshot, account.id), 0


def _rows(snapshot: Snapshot, owner_id: bytes) -> int:
    value = snapshot.get("counters", owner_id)
    if value is None or not has_valid_checksum(owner_id, value):
        return 0
    return rows_digest(owner_id, decode_counters(unpack("counters", owner_id, value)))
