"""Compares a listing row with the records of its name, as majorities hold them. It only reads.

Replicas that differ are left to the replicator. A wrong verdict costs only a round of agreement,
because the repair reads the records again (`storage.proxy.registers.listing_repair`).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from storage.auditor.listing_walk import RowAddress
from storage.model.container import ContainerRecord
from storage.model.object import FORWARDED
from storage.model.row import CREATED, MODIFIED, Row
from storage.model.timestamp import ZERO, Timestamp
from storage.model.version_rows import object_row, version_row, version_row_name, versions_id
from storage.model.versions import Sight
from storage.proxy.agreement.quorum import majority
from storage.proxy.registers.records import Records
from storage.proxy.registers.rows import has_version_row
from storage.replica import reads

_ABSENT = Row(ZERO, deleted=True)


class WrongRow(NamedTuple):
    """A row that differs from the one that its records call for. A missing row is a deleted one."""

    address: RowAddress
    listed: Row
    expected: Row

    @property
    def problem(self) -> str:
        """What is wrong, for the log."""
        if self.listed.deleted:
            return "the object is not listed"
        return "the object does not exist" if self.expected.deleted else "the row is outdated"

    @property
    def newest(self) -> Timestamp:
        """The timestamp that a repair must exceed."""
        return max(self.listed.timestamp, self.expected.timestamp)


async def check_row(
    records: Records, container: ContainerRecord, address: RowAddress, before: bytes
) -> WrongRow | None:
    """Return what is wrong with a row, unless it or its record changed since `before`.

    Raises:
        UnavailableError: too few replicas answer.
    """
    listed = await _read_listed(records, container, address)
    expected = await _read_expected(records, container, address)
    if listed is None or expected is None or _shown(listed, address) == _shown(expected, address):
        return None
    wrong = WrongRow(address, listed, expected)
    return wrong if wrong.newest < before else None


async def _read_listed(
    records: Records, container: ContainerRecord, address: RowAddress
) -> Row | None:
    """Return the row in the active shard; None if replicas differ."""
    shard = records.router.route(container, address.path.name).locations[0]
    owner_id, name = shard.id, address.path.name
    if address.created is not None:
        owner_id, name = versions_id(shard.id), version_row_name(name, address.created)
    rows = await records.context.voters.read(
        shard.voters, lambda replica: replica.read(reads.ROW, owner_id, name)
    )
    return _agreed([row or _ABSENT for row in rows.values()], address)


async def _read_expected(
    records: Records, container: ContainerRecord, address: RowAddress
) -> Row | None:
    """Return the row that the records call for; None if replicas differ."""
    name = records.writes.name(container, address.path.name)
    sights = await records.context.voters.read(
        name.voters, lambda replica: replica.read(reads.SIGHT, name.prefix, address.version)
    )
    heads = [sight.standing.head for sight in sights.values()]
    marks = [head.changed for head in heads if head is not None and head.write_id == FORWARDED]
    if marks:
        has_moved = container.is_moving and marks.count(max(marks)) >= majority(len(name.voters))
        return await _read_expected(records, container.moved, address) if has_moved else None
    return _agreed([_expected(sight, container, address) for sight in sights.values()], address)


def _agreed(rows: Sequence[Row], address: RowAddress) -> Row | None:
    """Return the newest of the replicas' rows, if they all show the same."""
    newest = max(rows, key=lambda row: row.timestamp)
    return newest if all(_shown(row, address) == _shown(newest, address) for row in rows) else None


def _expected(sight: Sight, container: ContainerRecord, address: RowAddress) -> Row:
    """Return the row that one replica's records call for, dated by its last possible change."""
    head, changed = sight.standing.head, sight.standing.floor
    record = head if address.created is None else sight.version
    if record is not None:  # only a null version gains and loses its row through other versions
        is_independent = address.created is not None and not record.is_null
        changed = record.changed if is_independent else max(changed, record.changed)
    if record is None or not record.is_visible or record.container_id != container.id:
        return Row(changed, deleted=True)
    if address.created is None:
        return object_row(record, changed, container.policy)
    if record.created != address.created or (record == head and not has_version_row(record)):
        return Row(changed, deleted=True)
    return version_row(record, container.policy, changed)


def _shown(row: Row, address: RowAddress) -> object:
    """Return what must be equal.

    A policy move rewrites no rows, and most amendments do not rewrite the row of their version.
    """
    if row.deleted:
        return None
    extra = {key: text for key, text in (row.extra or {}).items() if key not in (CREATED, MODIFIED)}
    modified = row.modified if address.created is None else None
    return row._replace(timestamp=ZERO, policy=0, extra=extra), row.created, modified
