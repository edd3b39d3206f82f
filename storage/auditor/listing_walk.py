"""Walks a device's records and listing rows, and names the rows that the listing audit checks.

A record leads to the rows that it should have, and a row to itself. So the walk covers both rows
that are missing, and rows that no record justifies.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import NamedTuple

from storage.model.checksum import DamagedError, has_valid_checksum, unpack
from storage.model.container import TABLE as CONTAINERS
from storage.model.container import ContainerRecord, read_container
from storage.model.index import Snapshot
from storage.model.object import FORWARDED, NULL_VERSION, POLICY_SIZE_BYTES, PREFIX_SIZE_BYTES
from storage.model.object import TABLE as OBJECTS
from storage.model.path import NAME_HASH_SIZE_BYTES
from storage.model.row import VERSION, Row, scan_rows
from storage.model.shards import has_current_rows, root_name
from storage.model.timestamp import Timestamp
from storage.model.version_rows import read_version_row_name, versions_id
from storage.model.versions import decode_entry, newest
from storage.placement.voters import Placement
from storage.proxy.registers.rows import has_version_row

# A position is _RECORDS ‖ key, or _ROWS ‖ container hash ‖ _CURRENT or _VERSIONS ‖ name of the row.
_RECORDS, _ROWS = b"o", b"r"
_CURRENT, _VERSIONS = b"c", b"v"
START = _RECORDS


class ObjectPath(NamedTuple):
    """The names of an object."""

    account: str
    container: str
    name: str


class RowAddress(NamedTuple):
    """A listing row, whether it exists or not.

    Attributes:
        created: when the row's version was written; None for the row of the current object.
        version: the id of that version.
    """

    path: ObjectPath
    created: Timestamp | None = None
    version: bytes = NULL_VERSION


class Step(NamedTuple):
    """One entry of the index. It has a step even if nothing is to be checked, to bound a page."""

    position: bytes
    rows: Sequence[RowAddress] = ()


@dataclass(frozen=True, slots=True)
class ListingWalk:
    """A walk over one snapshot. It skips damaged entries, which the device's audit reports.

    Attributes:
        before: entries that changed since this timestamp are not checked.
    """

    snapshot: Snapshot
    placement: Placement
    device: int
    before: bytes

    def steps(self, start: bytes) -> Iterator[Step]:
        """Yield the steps from a position on, in ascending order."""
        if start.startswith(_RECORDS):
            for key, value in self._entries(OBJECTS, _rest(start, _RECORDS)):
                with suppress(DamagedError):
                    yield Step(_RECORDS + key, self._rows_of_record(key, value))
        for key, _ in self._entries(CONTAINERS, _rest(start, _ROWS)[:NAME_HASH_SIZE_BYTES]):
            if _ROWS + key >= start:
                yield Step(_ROWS + key)
            with suppress(DamagedError):
                yield from self._steps_of_container(key, start)

    def _entries(self, table: str, start: bytes) -> Iterator[tuple[bytes, bytes]]:
        entries = self.snapshot.scan(table, start)
        return (
            (key, value)
            for key, value in entries
            if key >= start and has_valid_checksum(key, value)
        )

    def _is_responsible(self, voters: Sequence[int], name_hash: bytes) -> bool:
        """Divide the work among the voters; the replicator keeps their contents equal."""
        return sorted(voters)[name_hash[-1] % len(voters)] == self.device

    def _rows_of_record(self, key: bytes, value: bytes) -> list[RowAddress]:
        prefix = key[:PREFIX_SIZE_BYTES]
        policy, name_hash = int.from_bytes(prefix[:POLICY_SIZE_BYTES]), prefix[POLICY_SIZE_BYTES:]
        if policy not in self.placement.policies:
            return []
        if not self._is_responsible(self.placement.object(policy, name_hash), name_hash):
            return []
        record = decode_entry(key, unpack(OBJECTS, key, value))
        if record is None or not record.is_visible or record.changed >= self.before:
            return []
        head = newest(self.snapshot, prefix)
        if head is None or head.write_id == FORWARDED:
            return []
        path = ObjectPath(record.account, record.container, record.name)
        rows = [RowAddress(path)] if record == head else []
        if record != head or has_version_row(record):
            rows.append(RowAddress(path, record.created, record.version_id))
        return rows

    def _steps_of_container(self, name_hash: bytes, start: bytes) -> Iterator[Step]:
        if not self._is_responsible(self.placement.container(name_hash), name_hash):
            return
        container = read_container(self.snapshot, name_hash)
        if container is None or not has_current_rows(container):
            return
        for kind, owner_id in ((_CURRENT, container.id), (_VERSIONS, versions_id(container.id))):
            prefix = _ROWS + name_hash + kind
            if prefix < start[: len(prefix)]:
                continue
            for name, row in scan_rows(self.snapshot, owner_id, _rest(start, prefix)):
                if row.deleted or row.timestamp >= self.before:
                    yield Step(prefix + name)
                else:
                    yield Step(prefix + name, [_address(container, kind, name, row)])


def _rest(position: bytes, prefix: bytes) -> bytes:
    """Return where to start among the positions with a prefix."""
    return position[len(prefix) :] if position.startswith(prefix) else b""


def _address(container: ContainerRecord, kind: bytes, row_name: bytes, row: Row) -> RowAddress:
    names = container.account, root_name(container.name)
    if kind == _CURRENT:
        return RowAddress(ObjectPath(*names, row_name.decode()))
    name, created = read_version_row_name(row_name)
    version = bytes.fromhex((row.extra or {}).get(VERSION, "")) or NULL_VERSION
    return RowAddress(ObjectPath(*names, name), created, version)
