"""Computes the sums of subranges, step by step, while the device accepts writes.

Transactions keep these sums for all names below a cursor. A step adds the next names and advances
the cursor in one transaction, so each entry counts exactly once. See `storage.model.sums`.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from itertools import islice, takewhile

from storage.device.transaction import Decision, Transaction
from storage.model.checksum import add_checksum, unpack
from storage.model.fragments import TABLE as FRAGMENTS
from storage.model.fragments import fragment_of
from storage.model.index import Snapshot, walk
from storage.model.listing import successor
from storage.model.mutation import ACCEPTED, SumSubranges
from storage.model.object import (
    PREFIX_SIZE_BYTES,
    State,
    Where,
    coded_key,
    digest_key,
    fragment_digest,
    held_key,
    record_digest,
    write_digest,
)
from storage.model.object import TABLE as OBJECTS
from storage.model.sums import ALL_SUMMED, SUBRANGES, ring_key, subrange_key
from storage.model.sums import TABLE as SUMS
from storage.model.versions import decode_entry

TABLES = (OBJECTS, FRAGMENTS)
STEP_ENTRIES = 1000


def summands(table: str, key: bytes, value: bytes) -> Iterator[tuple[bytes, int, int]]:
    """Yield what an entry of `TABLES` adds to the sums of its range: key, digest and count."""
    prefix = key[:PREFIX_SIZE_BYTES]
    if table == FRAGMENTS:
        fragment = fragment_of(key, value)
        if not fragment.is_damaged:
            digest = write_digest(prefix, fragment.write_id)
            yield held_key(prefix), fragment_digest(digest, fragment.number), 1
    elif record := decode_entry(key, unpack(table, key, value)):
        yield digest_key(prefix), record_digest(prefix, record), int(record.state == State.DATA)
        if record.location.where == Where.FRAGMENTS:
            yield coded_key(prefix), write_digest(prefix, record.payload_id), 1


def advance(txn: Transaction, request: SumSubranges) -> Decision:
    """Take one step."""
    return Decision(ACCEPTED, partial(_step, txn, ring_key(request.policy)))


def _step(txn: Transaction, ring: bytes) -> None:
    start = txn.subrange_cursor(ring)
    if not start:  # a damaged cursor leaves outdated sums behind
        keys = (key for key, _ in txn.batch.scan(SUMS, ring + SUBRANGES.to_bytes(2)))
        for key in list(takewhile(lambda key: key.startswith(ring), keys)):
            txn.delete(SUMS, key)
    stop = min(_step_end(txn.batch, table, ring, start) for table in TABLES)
    for table in TABLES:
        for key, body in walk(txn.batch, table, ring + start, ring):
            if key >= ring + stop:
                break
            for sum_key, digest, count in summands(table, key, add_checksum(key, body)):
                txn.sum_up(subrange_key(sum_key, key), digest, count)
    txn.set_subrange_cursor(ring, stop)


def _step_end(snapshot: Snapshot, table: str, ring: bytes, start: bytes) -> bytes:
    """Return the cursor after `STEP_ENTRIES` entries and the remaining ones of the last name."""
    for key, _ in islice(walk(snapshot, table, ring + start, ring), STEP_ENTRIES, None):
        return successor(key[len(ring) : PREFIX_SIZE_BYTES]) or ALL_SUMMED
    return ALL_SUMMED
