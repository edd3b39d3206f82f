"""Relates a device's payloads to the records and fragments that refer to them."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from storage.model.checksum import has_valid_checksum, unpack
from storage.model.fragments import FILE_NAME_SIZE_BYTES, Fragment, fragment_of, read_fragment
from storage.model.fragments import TABLE as FRAGMENTS
from storage.model.index import Snapshot
from storage.model.mutation import MarkDamaged, MarkFragmentDamaged
from storage.model.object import POLICY_SIZE_BYTES, PREFIX_SIZE_BYTES, ObjectRecord, Where
from storage.model.object import TABLE as OBJECTS
from storage.model.versions import decode_entry, find_write

TABLES = (OBJECTS, FRAGMENTS)


class Reference(NamedTuple):
    """A payload that the device should have.

    Attributes:
        checksum: that of its image; empty for an inline payload.
        mark: reports it as damaged. The writer reads it again before it agrees.
    """

    name: bytes
    size_bytes: int
    checksum: bytes
    mark: MarkDamaged | MarkFragmentDamaged


def references(table: str, entries: Iterable[tuple[bytes, bytes]]) -> Iterator[Reference]:
    """Yield what entries of one of `TABLES` refer to. Damaged entries are skipped."""
    for key, value in entries:
        if not has_valid_checksum(key, value):
            continue
        if table == FRAGMENTS:
            reference = _of_fragment(fragment_of(key, value))
        else:
            reference = _of_record(key, decode_entry(key, unpack(table, key, value)))
        if reference is not None:
            yield reference


def all_references(snapshot: Snapshot) -> Iterator[Reference]:
    """Yield every payload that the device should have."""
    for table in TABLES:
        yield from references(table, snapshot.scan(table, b""))


def find_reference(
    snapshot: Snapshot, name: bytes, description: Mapping[str, str]
) -> Reference | None:
    """Return what refers to a payload, given the description in its image.

    Raises:
        DamagedError: an entry, or the proof that there is none, failed its check.
    """
    prefix = bytes.fromhex(description.get("place", ""))
    if len(prefix) != PREFIX_SIZE_BYTES:
        return None
    if len(name) == FILE_NAME_SIZE_BYTES:
        return _of_fragment(read_fragment(snapshot, prefix + name))
    write_id = bytes.fromhex(description.get("write", name.hex()))
    reference = _of_record(prefix, find_write(snapshot, prefix, write_id))
    return reference if reference is not None and reference.name == name else None


def _of_record(key: bytes, record: ObjectRecord | None) -> Reference | None:
    if record is None or record.location.where not in (Where.INLINE, Where.FILE):
        return None
    policy, name_hash = key[:POLICY_SIZE_BYTES], key[POLICY_SIZE_BYTES:PREFIX_SIZE_BYTES]
    mark = MarkDamaged(int.from_bytes(policy), name_hash, record.write_id)
    return Reference(record.payload_id, record.stored_size_bytes, record.location.checksum, mark)


def _of_fragment(fragment: Fragment | None) -> Reference | None:
    if fragment is None or fragment.is_damaged:
        return None
    mark = MarkFragmentDamaged(*fragment[1:5])
    return Reference(fragment.file_name, fragment.layout.archive_bytes, fragment.checksum, mark)
