"""Recomputes all sums of a device from its entries.

Transactions keep the sums up to date, so this slow way is only for tests and for indexes of older
programs. The sums of these have no counts, and omit rows and fragments. Damaged entries are
skipped; the audit counts them.
"""

from __future__ import annotations

from collections.abc import Iterator

from storage.device.ledger import TABLE as LEDGER
from storage.model.account import account_digest, account_range, read_account
from storage.model.container import container_digest, container_range, read_container
from storage.model.fragments import TABLE as FRAGMENTS
from storage.model.fragments import fragment_of
from storage.model.index import Index, Snapshot
from storage.model.object import (
    PREFIX_SIZE_BYTES,
    State,
    Where,
    coded_key,
    damage_key,
    digest_key,
    fragment_digest,
    held_key,
    record_digest,
    root_key,
    write_digest,
)
from storage.model.object import TABLE as OBJECTS
from storage.model.row import decode_counters, rows_digest
from storage.model.seal import is_sealed, pack, unpack
from storage.model.shards import has_current_rows
from storage.model.sums import DIGEST_SIZE_BYTES, ENTRIES_SIZE_BYTES, TABLE, Sum, encode_sum
from storage.model.version_rows import versions_id
from storage.model.versions import decode_entry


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
    """Walk the entries of a table whose seals are valid."""
    for key, value in snapshot.scan(table, b""):
        if is_sealed(key, value):
            yield key, value


def _parts(snapshot: Snapshot) -> Iterator[tuple[bytes, int, int]]:
    """Yield for each entry the key of the sum it belongs to, its digest, and its count."""
    for key, value in _whole(snapshot, OBJECTS):
        prefix, record = key[:PREFIX_SIZE_BYTES], decode_entry(key, unpack(OBJECTS, key, value))
        if record is None:
            continue
        digest, objects = record_digest(prefix, record), int(record.state == State.DATA)
        yield digest_key(prefix), digest, objects
        yield root_key(prefix), digest, objects
        if record.location.where == Where.FRAGMENTS:
            yield coded_key(prefix), write_digest(prefix, record.payload_id), 1
    for key, value in _whole(snapshot, FRAGMENTS):
        fragment = fragment_of(key, value)
        if not fragment.is_damaged:
            digest = write_digest(fragment.prefix, fragment.write_id)
            yield held_key(fragment.prefix), fragment_digest(digest, fragment.number), 1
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
    if value is None or not is_sealed(owner_id, value):
        return 0
    return rows_digest(owner_id, decode_counters(unpack("counters", owner_id, value)))
