"""The record of a container and its stored form, versions 1 and 2."""

from __future__ import annotations

from enum import StrEnum
from functools import lru_cache
from typing import Any, Final, NamedTuple

import xxhash

from storage.model.checksum import DamagedError, pack, unpack_body
from storage.model.index import Snapshot, lookup
from storage.model.metadata import Metadata, merge, thaw, visible
from storage.model.sums import range_bytes
from storage.model.timestamp import TIMESTAMP_SIZE_BYTES, ZERO, Timestamp

TABLE: Final = "containers"
DIGEST_KEY: Final = b"containers"
RECORD_VERSION: Final = 1
SHARDED_VERSION: Final = 2
"""The same fields, for a shard or a container that has shards; see `storage.model.shards`."""
RECORDS_KNOWN_MAX: Final = 1024
VERSIONING: Final = "x-s3-versioning"
"""In a container's metadata: whether it keeps versions of its objects."""
VERSIONS_LOCATION: Final = "x-versions-location"
HISTORY_LOCATION: Final = "x-history-location"
"""In a container's metadata: the container to which Swift copies an object before replacing it."""
ARCHIVE_KEYS: Final = (VERSIONS_LOCATION, HISTORY_LOCATION)
SYNC_TO: Final = "x-container-sync-to"
"""In a container's metadata: the container of another cluster to which Swift sends its objects."""
BUCKET_OWNER: Final = "x-s3-owner"
"""In a container's metadata: it owns its bucket name. The value is the owner's user name."""
TIMES: Final = "x-atoll-times"
"""In metadata: the times of creation and last change, in hex, if timestamps were ahead then."""
MOVE: Final = "x-atoll-move"
"""In a container's metadata: the state of its move to another storage policy."""
IMPORT: Final = "x-s3-import"
"""In a container's metadata: the import that it belongs to; see `storage.importer.links`."""
READ_ONLY: Final = "x-atoll-read-only"
"""In a container's metadata: clients write it at another site; see `storage.model.sites`."""
NAMING: Final = "x-atoll-naming"
"""In a bucket's metadata, from its creation on: the version of its hidden containers' names."""
NAMING_BY_ID: Final = "2"
UNSURE: Final = "x-atoll-unsure"
"""In the metadata of a record that no majority confirmed. No write may rely on such a record."""


class Stage(StrEnum):
    """The stages of a move; see `storage.proxy.policy_moves`."""

    SOON = "soon"
    NOW = "now"
    DONE = "done"


class Move(NamedTuple):
    """A container's move to another storage policy.

    Attributes:
        stage: how far the move is.
        policy: the new policy; in the last stage the old one, where copies are left.
    """

    stage: Stage
    policy: int

    def text(self) -> str:
        """Return the form that metadata has."""
        return f"{self.stage} {self.policy}"


_UNDER_WAY: Final = (Stage.SOON.value, Stage.NOW.value)


class ContainerRecord(NamedTuple):
    """A container's configuration, in one generation: a creation after a deletion begins a new one.

    Attributes:
        account: storage account.
        id: the prefix of its rows' keys; each generation has another id.
        generation: from 1; creating the container after a deletion begins the next one.
        created: timestamp of the creation.
        changed: timestamp of the last change of metadata.
        deleted: timestamp of the last deletion; zero if there was none.
        policy: storage policy of its objects.
        metadata: everything else, by lower-case header name.
    """

    version: int
    account: str
    name: str
    id: bytes
    generation: int
    created: Timestamp
    changed: Timestamp
    deleted: Timestamp
    policy: int
    metadata: Metadata

    @property
    def alive(self) -> bool:
        """Whether the container exists; a change after a deletion undoes the deletion."""
        return self.changed > self.deleted

    @property
    def latest(self) -> Timestamp:
        """The timestamp of the last change or deletion; a conditional write names it."""
        return max(self.changed, self.deleted)

    @property
    def versioned_since(self) -> bytes:
        """When versioning was last switched on or off; zero if it never was."""
        held = self.metadata.get(VERSIONING)
        return ZERO if held is None else held[1]

    @property
    def naming_id(self) -> str:
        """Its id as it appears in the names of its hidden containers; empty if they have none."""
        return self.id.hex() if NAMING in self.metadata else ""

    @property
    def move(self) -> Move | None:
        """The container's move to another storage policy, if there is one."""
        held = self.metadata.get(MOVE)
        if held is None or not held[0]:
            return None
        stage, policy = held[0].split()
        return Move(Stage(stage), int(policy))

    @property
    def is_moving(self) -> bool:
        """Whether its names may live in either of two storage policies."""
        held = self.metadata.get(MOVE)
        return held is not None and held[0].startswith(_UNDER_WAY)

    @property
    def is_importing(self) -> bool:
        """Whether it belongs to an import that has not been finished."""
        held = self.metadata.get(IMPORT)
        return held is not None and held[0] != ""

    @property
    def is_read_only(self) -> bool:
        """Whether this site is its standby, or has been demoted."""
        mark = self.metadata.get(READ_ONLY)
        return mark is not None and mark[0] != ""

    @property
    def local(self) -> ContainerRecord:
        """The record with which the engine sees only what is stored here, and not the source."""
        metadata = {name: held for name, held in self.metadata.items() if name != IMPORT}
        return self._replace(metadata=metadata)

    @property
    def moved(self) -> ContainerRecord:
        """The container's record as it will be in its new storage policy."""
        move = self.move
        if move is None:
            return self
        metadata = {name: held for name, held in self.metadata.items() if name != MOVE}
        return self._replace(policy=move.policy, metadata=metadata)

    @property
    def written(self) -> bytes:
        """The time of creation that clients see."""
        return self._told()[:TIMESTAMP_SIZE_BYTES] or self.created

    @property
    def modified(self) -> bytes:
        """The time of the last change that clients see."""
        return self._told()[TIMESTAMP_SIZE_BYTES:] or self.changed

    def _told(self) -> bytes:
        held = self.metadata.get(TIMES)
        return b"" if held is None else bytes.fromhex(held[0])

    @property
    def values(self) -> dict[str, str]:
        """The metadata without removed names, and without `NAMING`, which must never be copied."""
        values = visible(self.metadata)
        values.pop(NAMING, None)
        return values

    def is_same_generation(self, other: ContainerRecord) -> bool:
        """Return whether another record is of this container, not of an earlier or later one."""
        return other.id == self.id


def newer_container(one: ContainerRecord, other: ContainerRecord) -> ContainerRecord:
    """Choose between two records of one name. The result does not depend on order or repetition.

    The later generation wins; within one generation, the later change, which was based on the
    earlier.
    """
    return max(one, other, key=lambda record: (record.generation, record.latest))


def is_same_stage(one: ContainerRecord, other: ContainerRecord) -> bool:
    """Return whether two records are of one container, and no step of a move came between them.

    The stage's timestamp counts, because a later move passes through the same stages.
    """
    return one.id == other.id and one.metadata.get(MOVE) == other.metadata.get(MOVE)


def dated_container(record: ContainerRecord, changed: bytes) -> ContainerRecord:
    """Return a record with its real times in the metadata, if its timestamps are ahead of them.

    Args:
        record: the record that was just given its timestamp.
        changed: the time of the change that clients should see.
    """
    written = changed if record.created == record.changed else record.written
    if (written, changed) == (record.created, record.changed):
        if TIMES not in record.metadata:
            return record
        written = changed = b""
    told: Metadata = {TIMES: (written.hex() + changed.hex(), record.changed)}
    return record._replace(metadata=merge(record.metadata, told))


def encode_container(key: bytes, record: ContainerRecord) -> bytes:
    """Return the stored form of a record."""
    return pack(key, record)


def container_digest(key: bytes, record: ContainerRecord | None) -> int:
    """Return the 128-bit hash of a record; 0 if there is none."""
    return 0 if record is None else xxhash.xxh3_128_intdigest(encode_container(key, record))


def container_range(name_hash: bytes) -> bytes:
    """Return the key of the sum over all containers in the same range, and their rows."""
    return DIGEST_KEY + range_bytes(name_hash)


def read_container(snapshot: Snapshot, name_hash: bytes) -> ContainerRecord | None:
    """Return a container's record, even if it is deleted, or None if there never was one.

    Raises:
        DamagedError: the record, or the proof that there is none, failed its check.
    """
    body = lookup(snapshot, TABLE, name_hash)
    if body is None:
        return None
    return _decode(name_hash, body)


@lru_cache(maxsize=RECORDS_KNOWN_MAX)
def _decode(name_hash: bytes, body: bytes) -> ContainerRecord:
    """Return the record in a verified body. Cached, because each request reads the same bytes."""
    fields: list[Any] = unpack_body(body)
    if fields[0] not in (RECORD_VERSION, SHARDED_VERSION):
        raise DamagedError(TABLE, name_hash, f"record version {fields[0]} is unknown")
    fields[9] = thaw(fields[9])
    return ContainerRecord(*fields)
