"""The record of an account and its stored form, version 1."""

from __future__ import annotations

from functools import lru_cache
from typing import Any, NamedTuple

import xxhash

from storage.model.checksum import DamagedError, pack, unpack_body
from storage.model.index import Snapshot, lookup, walk
from storage.model.metadata import Metadata, merge, thaw, visible
from storage.model.sums import range_bytes
from storage.model.timestamp import Timestamp

TABLE = "accounts"
DIGEST_KEY = b"accounts"
RECORD_VERSION = 1
RECORDS_KNOWN_MAX = 1024


class AccountRecord(NamedTuple):
    """An account's configuration, in one generation: a creation after a deletion begins a new one.

    Attributes:
        id: the prefix of its rows' keys. With `storage.model.features.KEPT_LISTINGS`, the next
            generation keeps it.
        generation: from 1; creating the account after a deletion begins the next one.
        created: timestamp of the creation.
        changed: timestamp of the last change of metadata.
        deleted: timestamp of the deletion; zero if there was none.
        metadata: by lower-case header name.
    """

    version: int
    name: str
    id: bytes
    generation: int
    created: Timestamp
    changed: Timestamp
    deleted: Timestamp
    metadata: Metadata

    @property
    def alive(self) -> bool:
        """Whether the account exists; a change after a deletion undoes the deletion."""
        return self.changed > self.deleted

    @property
    def latest(self) -> Timestamp:
        """The timestamp of the last change or deletion."""
        return max(self.changed, self.deleted)

    @property
    def values(self) -> dict[str, str]:
        """The metadata without removed names."""
        return visible(self.metadata)


def merge_accounts(one: AccountRecord, other: AccountRecord) -> AccountRecord:
    """Merge two records of one name. The result does not depend on order or repetition.

    The later generation wins. Within one generation, each field moves in one direction only.
    Writers that create it at the same time choose the same id, except while an upgrade finishes.
    """
    if one.generation != other.generation:
        return max(one, other, key=lambda record: record.generation)
    return one._replace(
        id=min(one.id, other.id),
        created=min(one.created, other.created),
        changed=max(one.changed, other.changed),
        deleted=max(one.deleted, other.deleted),
        metadata=merge(one.metadata, other.metadata),
    )


def encode_account(key: bytes, record: AccountRecord) -> bytes:
    """Return the stored form of a record."""
    return pack(key, record)


def account_digest(key: bytes, record: AccountRecord | None) -> int:
    """Return the 128-bit hash of a record; 0 if there is none."""
    return 0 if record is None else xxhash.xxh3_128_intdigest(encode_account(key, record))


def account_range(name_hash: bytes) -> bytes:
    """Return the key of the sum over all accounts in the same range, and their rows."""
    return DIGEST_KEY + range_bytes(name_hash)


def read_account(snapshot: Snapshot, name_hash: bytes) -> AccountRecord | None:
    """Return an account's record, even if it is deleted, or None if there never was one.

    Raises:
        DamagedError: the record, or the proof that there is none, failed its check.
    """
    body = lookup(snapshot, TABLE, name_hash)
    return None if body is None else _decode(name_hash, body)


def account_names(snapshot: Snapshot) -> list[str]:
    """Return the names of all accounts on a device, also of deleted ones; raises DamagedError."""
    return [_decode(key, body).name for key, body in walk(snapshot, TABLE, b"", b"")]


@lru_cache(maxsize=RECORDS_KNOWN_MAX)
def _decode(name_hash: bytes, body: bytes) -> AccountRecord:
    """Return the record in a verified body. Cached, because each write reads the same bytes."""
    fields: list[Any] = unpack_body(body)
    if fields[0] != RECORD_VERSION:
        raise DamagedError(TABLE, name_hash, f"record version {fields[0]} is unknown")
    fields[7] = thaw(fields[7])
    return AccountRecord(*fields)
