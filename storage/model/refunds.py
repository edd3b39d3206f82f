"""A device's notes of replaced records whose parts or tier objects still count, version 1.

A note is written in the transaction that replaces the record; `storage.proxy.objects.refunds` acts
on it. Notes are in the table `due`, after all of its times, where older releases never look.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final, NamedTuple

import xxhash

from storage.model.checksum import has_valid_checksum, unpack
from storage.model.due import TABLE
from storage.model.index import Snapshot
from storage.model.object import ObjectRecord
from storage.model.reserved import bucket_of_parts
from storage.model.tiers import tier_object_of

_START: Final = b"\xffrefund\x01"


class Refund(NamedTuple):
    """One note. All devices that saw the same replacement have the same one.

    Attributes:
        changed: the timestamp of the replaced record.
        replaced: the timestamp of its successor.
        upload_id: names the record's parts; empty if it has none.
        tier_object: the fields of its `TierObject`; empty if it has none.
    """

    key: bytes
    account: str
    container: str
    name: str
    changed: bytes
    replaced: bytes
    upload_id: str
    tier_object: Sequence[Any]


def refund_scope(account: str, bucket: str = "") -> bytes:
    """Return what selects the notes of an account, or of one of its buckets."""
    return b"".join(xxhash.xxh3_64_digest(name.encode()) for name in (account, bucket) if name)


def refund_of(prefix: bytes, old: ObjectRecord, replaced: bytes) -> Refund:
    """Return the note for a record, given the prefix of its key and its successor's timestamp."""
    scope = refund_scope(old.account, bucket_of_parts(old.container) or old.container)
    key = _START + scope + prefix + old.changed + replaced
    tier_object = tier_object_of(old) or ()
    return Refund(
        key, old.account, old.container, old.name, old.changed, replaced, old.parts, tier_object
    )


def read_refunds(snapshot: Snapshot, scope: bytes, after: bytes, limit: int) -> list[Refund]:
    """Return the notes after a key. An empty scope selects all; damaged notes are skipped."""
    start = _START + scope
    notes: list[Refund] = []
    for key, value in snapshot.scan(TABLE, max(start, after + b"\0")):
        if len(notes) == limit or not key.startswith(start):
            break
        if has_valid_checksum(key, value):
            notes.append(Refund(key, *unpack(TABLE, key, value)))
    return notes
