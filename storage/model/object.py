"""The record of one version of an object and its stored form, version 2.

A record is a checksummed msgpack list in the table `objects`; `storage.model.versions` defines its
key. Its last field says where this device keeps the payload. Only this field may differ between
replicas.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Any, Final, NamedTuple

import xxhash

from storage.model.checksum import DamagedError, pack
from storage.model.lock import is_held, retained_until_s
from storage.model.sums import range_bytes
from storage.model.timestamp import TIMESTAMP_SIZE_BYTES, Timestamp, milliseconds
from storage.model.tuples import tuple_of

TABLE: Final = "objects"
RECORD_VERSION: Final = 2
LOCATION_FIELD: Final = 17
POLICY_SIZE_BYTES: Final = 2
PREFIX_SIZE_BYTES: Final = POLICY_SIZE_BYTES + 16
DAMAGES: Final = b"damaged"
"""The prefix of ledger keys for records whose payload is missing or damaged."""
_STAMP_DIGITS: Final = 2 * TIMESTAMP_SIZE_BYTES
NULL_VERSION: Final = b"null"
"""Selects the null version in requests for a version; all others are selected by write id."""
STORED_SIZE: Final = "x-atoll-stored-size"
"""In system metadata of a sealed object: the size of its stored payload, in decimal."""
SEAL: Final = "x-atoll-seal"
"""In system metadata of a sealed object: how it is sealed; defined by its front door."""
PARTS: Final = "x-atoll-parts"
"""In system metadata of a composite: where its parts are. They are removed with the last
manifest."""
FRAGMENTS = "x-atoll-fragments"
"""In system metadata of an erasure coded object: its map, see `storage.model.fragments`."""
PAYLOAD: Final = "x-atoll-payload"
"""In system metadata: the id of the payload, if that is not the write id."""
TIER: Final = "x-atoll-tier"
"""In system metadata: where in another storage policy the bytes are; see `storage.model.tiers`."""
REFUNDED: Final = "x-atoll-refunded"
"""In system metadata of a part or tier object: its owner is gone, so it counts no bytes."""
LINEAGE: Final = "x-atoll-lineage"
"""In system metadata: what a record was judged on, see `storage.model.lineage`."""
FORWARDED: Final = b"forwarded\0\0\0"
"""Write id of the mark that a name moved to another policy: see `storage.proxy.policy_moves`."""
WRITTEN_ELSEWHERE: Final = "x-atoll-written-elsewhere"
"""In system metadata of an object from another cluster: when it was written there, in hex."""
TIMES: Final = "x-atoll-times"
"""In system metadata of an object that was stored while timestamps were ahead of the clock: when it
was written and last changed, in hex."""
MOVED_TO: Final = "x-atoll-moved-to"
"""In system metadata: "container/name", if a deletion moved the object there on full devices."""
OF_PAYLOAD: Final = (STORED_SIZE, SEAL, PARTS, FRAGMENTS, PAYLOAD, TIER)
"""System metadata that is needed to read a payload; amendments never change it."""


class State(IntEnum):
    """The kind of a record."""

    DATA = 0
    DELETE_MARKER = 1
    TOMBSTONE = 2


class Where(IntEnum):
    """Where a device keeps a payload."""

    NOWHERE = 0
    INLINE = 1
    FILE = 2
    DAMAGED = 3
    FRAGMENTS = 4  # as fragments, on the devices in the record's map


class Location(NamedTuple):
    """What one device knows about its copy of a payload.

    Attributes:
        where: the kind of place.
        checksum: the checksum of the payload's file; empty for other places.
    """

    where: int = Where.NOWHERE
    checksum: bytes = b""


class ObjectRecord(NamedTuple):
    """Everything about one version of an object except its bytes.

    Attributes:
        account: storage account.
        container: name of the container.
        container_id: the id of the container it was written to; creating a container anew changes
            its id.
        write_id: the id of the write; never changes.
        created: timestamp of the write.
        changed: timestamp of the last change of metadata; `created` if there was none. It is later
            than the change itself if another process had to finish it; see `modified`.
        state: see `State`.
        size_bytes: the size of the object as its readers see it.
        etag: MD5 of the payload in hexadecimal; for a composite, defined by its writer.
        content_type: as the client gave it.
        metadata: set by the client; names are in lower case, without the front door's prefix.
        system: everything else that a front door stores: content-encoding, delete-at, …
        payload_digest: BLAKE3 of the stored payload.
        is_null: whether this is the null version. A name has only one; a new one replaces the old
            one.
        manifest_size_bytes: for a composite, the size of its manifest, which is stored as its
            payload; 0 for a plain object.
        location: see `Location`.
    """

    version: int
    account: str
    container: str
    name: str
    container_id: bytes
    write_id: bytes
    created: Timestamp
    changed: Timestamp
    state: int
    size_bytes: int
    etag: str
    content_type: str
    metadata: dict[str, str]
    system: dict[str, str]
    payload_digest: bytes
    is_null: bool = True
    manifest_size_bytes: int = 0
    location: Location = Location()

    @property
    def is_data(self) -> bool:
        """Whether the record is that of an object, not of a deletion."""
        return self.state == State.DATA

    @property
    def is_visible(self) -> bool:
        """Whether this version is visible, either as data or as a delete marker."""
        return self.state != State.TOMBSTONE

    @property
    def version_id(self) -> bytes:
        """The id by which requests select this version."""
        return NULL_VERSION if self.is_null else self.write_id

    @property
    def payload_id(self) -> bytes:
        """The id of the payload on its devices: the write id.

        A copy in another storage policy has another id, because one device may hold both copies.
        """
        told = self.system.get(PAYLOAD)
        return self.write_id if told is None else bytes.fromhex(told)

    @property
    def modified(self) -> Timestamp:
        """The time of the last change of content or metadata that clients see."""
        told = (
            self.system.get(WRITTEN_ELSEWHERE)
            or self.system.get(TIMES, "")[_STAMP_DIGITS:]
            or self.system.get(LINEAGE)
        )
        return Timestamp(bytes.fromhex(told[:_STAMP_DIGITS])) if told else self.changed

    @property
    def written(self) -> Timestamp:
        """The time at which the content was written that clients see."""
        told = self.system.get(TIMES)
        return Timestamp(bytes.fromhex(told[:_STAMP_DIGITS])) if told else self.created

    @property
    def given_system(self) -> dict[str, str]:
        """The system metadata without `LINEAGE` and `TIMES`, which any write may get."""
        return {name: text for name, text in self.system.items() if name not in (LINEAGE, TIMES)}

    @property
    def changed_s(self) -> float:
        """When it was last changed, by the writing node's clock. Object lock uses this time."""
        told = self.system.get(TIMES, "")[_STAMP_DIGITS:]
        return milliseconds(bytes.fromhex(told) if told else self.changed) / 1000

    @property
    def stored_size_bytes(self) -> int:
        """The size of the payload on the record's own devices."""
        if TIER in self.system:
            return 0
        held = self.system.get(STORED_SIZE)
        return int(held) if held is not None else self.manifest_size_bytes or self.size_bytes

    @property
    def counted_size_bytes(self) -> int:
        """Bytes this record adds to its container's counter; others count where they are."""
        if self.parts or TIER in self.system or REFUNDED in self.system:
            return 0
        return self.manifest_size_bytes or self.size_bytes

    @property
    def is_sealed(self) -> bool:
        """Whether the stored payload differs from what readers see, because it is encrypted."""
        return STORED_SIZE in self.system

    @property
    def delete_at_s(self) -> int | None:
        """When the object expires, in seconds since 1970; never before object lock permits it."""
        value = self.system.get("x-delete-at")
        if value is None or is_held(self.system):
            return None
        return max(int(value), retained_until_s(self.system))

    @property
    def parts(self) -> str:
        """Where the parts of a composite are that must be removed after it; empty for none."""
        return self.system.get(PARTS, "") if self.manifest_size_bytes else ""

    def is_expired(self, now_s: float) -> bool:
        """Tell whether the object has expired."""
        at = self.delete_at_s
        return at is not None and at <= now_s


def dated(record: ObjectRecord, written: Timestamp, changed: Timestamp) -> ObjectRecord:
    """Return a record with its real times in the metadata, if its timestamps are ahead of them.

    Args:
        record: the record that was just given its timestamps.
        written: the time to show for `created`.
        changed: the time to show for `changed`.
    """
    is_plain = (written, changed) == (record.created, record.changed)
    if is_plain and TIMES not in record.system:
        return record
    system = {name: value for name, value in record.system.items() if name != TIMES}
    if not is_plain:
        system[TIMES] = written.hex() + changed.hex()
    return record._replace(system=system)


def tombstone(
    account: str, container: str, name: str, container_id: bytes, timestamp: Timestamp
) -> ObjectRecord:
    """Return a tombstone for the null version. It is a write of its own."""
    return ObjectRecord(
        RECORD_VERSION, account, container, name, container_id, timestamp, timestamp, timestamp,
        State.TOMBSTONE, 0, "", "", {}, {}, b"",
    )  # fmt: skip


def buried(record: ObjectRecord, timestamp: Timestamp) -> ObjectRecord:
    """Return the tombstone of a version other than the null version."""
    grave = tombstone(
        record.account, record.container, record.name, record.container_id, record.created
    )
    kept = {name: record.system[name] for name in (PAYLOAD,) if name in record.system}
    return grave._replace(write_id=record.write_id, changed=timestamp, is_null=False, system=kept)


def forwarding_mark(
    account: str, container: str, name: str, container_id: bytes, timestamp: Timestamp
) -> ObjectRecord:
    """Return the mark that a name moved to another storage policy."""
    mark = tombstone(account, container, name, container_id, timestamp)
    return mark._replace(write_id=FORWARDED, state=State.DELETE_MARKER, is_null=False)


def is_same_payload(one: ObjectRecord, other: ObjectRecord) -> bool:
    """Tell whether two records are of one write, and no transition came between them."""
    return one.write_id == other.write_id and one.system.get(TIER) == other.system.get(TIER)


def null_id_of(null: ObjectRecord | None) -> bytes:
    """Return what identifies a name's null version to a writer that lists it; empty for none.

    It changes with a transition, because the version's row then counts other bytes.
    """
    if null is None or not null.is_visible:
        return b""
    return null.write_id + null.system.get(TIER, "").encode()


def outranks(one: ObjectRecord, other: ObjectRecord) -> bool:
    """Tell whether a replica keeps the first of two records of one version. Order does not matter.

    For the null version, the latest change or deletion wins. For other versions a deletion always
    wins, otherwise the latest change. Between two copies from another storage policy the choice is
    arbitrary.
    """
    if not one.is_null and one.state != other.state:
        return one.state == State.TOMBSTONE
    if one.changed == other.changed:
        return one.payload_id > other.payload_id
    return one.changed > other.changed


def object_prefix(policy: int, name_hash: bytes) -> bytes:
    """Return the prefix of the keys of all versions of a name."""
    return policy.to_bytes(POLICY_SIZE_BYTES) + name_hash


def encode_object(key: bytes, record: ObjectRecord) -> bytes:
    """Return the stored form of a record."""
    return pack(key, record)


def decode_object(key: bytes, fields: list[Any]) -> ObjectRecord:
    """Return a record from its stored fields.

    Raises:
        DamagedError: the record has a form that this program does not know.
    """
    if fields[0] != RECORD_VERSION:
        raise DamagedError(TABLE, key, f"record version {fields[0]} is unknown")
    fields[LOCATION_FIELD] = tuple_of(Location, fields[LOCATION_FIELD])
    return tuple_of(ObjectRecord, fields)


def digest_key(prefix: bytes) -> bytes:
    """Return the key of the digest that covers a name: policy and the hash's leading 12 bits."""
    return prefix[:POLICY_SIZE_BYTES] + range_bytes(prefix[POLICY_SIZE_BYTES:])


def root_key(prefix: bytes) -> bytes:
    """Return the key of the digest that covers a whole policy."""
    return prefix[:POLICY_SIZE_BYTES] + b"root"


def coded_key(prefix: bytes) -> bytes:
    """Return the key of the sum over a range's writes whose payloads are in fragments."""
    return digest_key(prefix) + b"c"


def held_key(prefix: bytes) -> bytes:
    """Return the key of the sum over a range's writes of which the device has a fragment."""
    return digest_key(prefix) + b"f"


def write_digest(prefix: bytes, write_id: bytes) -> int:
    """Return the 128-bit hash of a write, by which records and fragments are compared."""
    return xxhash.xxh3_128_intdigest(prefix + write_id)


def fragment_digest(digest: int, number: int) -> int:
    """Return what a fragment adds to a device's sum: the write's digest, rotated by its number.

    Rotation and XOR are interchangeable. So if a device has fragment 5 of every write, its sum
    equals the sum of the writes rotated by 5.
    """
    turn = number % 128
    return (digest << turn | digest >> (128 - turn)) & ((1 << 128) - 1)


def damage_key(prefix: bytes, write_id: bytes) -> bytes:
    """Return the ledger key for a record whose payload is missing or damaged."""
    return DAMAGES + prefix + write_id


def record_digest(prefix: bytes, record: ObjectRecord) -> int:
    """Return the 128-bit hash of those parts of a record on which replicas must agree.

    It is 0 if the payload is damaged, so that the record does not count.
    """
    if record.location.where == Where.DAMAGED:
        return 0
    key = prefix + record.write_id + record.created + record.changed
    return xxhash.xxh3_128_intdigest(pack(key, record[:LOCATION_FIELD]))


def is_moved(record: ObjectRecord) -> bool:
    """Return whether a record has `MOVED_TO`, and has not just inherited it as a copy."""
    target = record.system.get(MOVED_TO)
    return target is not None and target == f"{record.container}/{record.name}"


def describe_payload(prefix: bytes, record: ObjectRecord) -> dict[str, str]:
    """Return the description inside a payload file, for rescue and for handling leftover files.

    It contains only what never changes in the record, so that copies of a file are identical.
    """
    about = {
        "place": prefix.hex(),
        "account": record.account,
        "container": record.container,
        "name": record.name,
        "etag": record.etag,
    }
    if PAYLOAD in record.system:
        about["write"] = record.write_id.hex()
    if is_moved(record):
        about["moved"] = "1"
    return about
