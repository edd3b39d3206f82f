"""Makes the surviving entries of an index consistent, and names the objects that are lost.

Each pass reads a snapshot and yields changes.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import groupby

from storage.device import tails
from storage.device.journal import Change
from storage.device.ledger import TABLE as LEDGER
from storage.device.pack_index import find_place
from storage.device.payload import PayloadFolder
from storage.model import trash
from storage.model.account import read_account
from storage.model.checksum import has_valid_checksum, pack, unpack
from storage.model.container import ContainerRecord, read_container
from storage.model.due import DueKind, due_key
from storage.model.index import Snapshot, walk
from storage.model.object import (
    POLICY_SIZE_BYTES,
    PREFIX_SIZE_BYTES,
    TABLE,
    Location,
    ObjectRecord,
    Where,
    digest_key,
    encode_object,
    object_prefix,
    record_digest,
)
from storage.model.path import PathHasher
from storage.model.row import TABLE as ROWS
from storage.model.row import Counters, encode_counters, row_key, scan_rows
from storage.model.shards import is_retired, root_name
from storage.model.sums import TABLE as SUMS
from storage.model.sums import encode_sum
from storage.model.version_rows import read_version_row_name, versions_id
from storage.model.versions import (
    SUMMARY,
    decode_entry,
    directory_key,
    encode_summary,
    find_fault,
    newest,
    object_key,
    version_key,
)
from storage.salvage.originals import Note
from storage.writer.recount import count_sums, find_damages


def drop_damaged_payloads(view: Snapshot, note: Note) -> Iterator[Change]:
    """Delete the small payloads whose checksum is wrong."""
    for key, value in view.scan(tails.TABLE, b""):
        if not has_valid_checksum(key, value):
            note(f"index: payload {key.hex()} is damaged")
            yield tails.TABLE, key, None


def repair_versions(view: Snapshot) -> Iterator[Change]:
    """Keep only the latest record of each version, and rebuild summaries and directories."""
    for prefix, group in groupby(view.scan(TABLE, b""), lambda one: one[0][:PREFIX_SIZE_BYTES]):
        values = dict(group)
        entries = [(key, unpack(TABLE, key, value)) for key, value in values.items()]
        records = [record for entry in entries if (record := decode_entry(*entry))]
        latest = {one.version_id: one for one in sorted(records, key=lambda one: one.changed)}
        if len(latest) == len(records) and not find_fault(prefix, entries):
            continue
        yield from ((TABLE, key, None) for key in values)
        marks = 0
        for record in latest.values():
            key, pointer = object_key(prefix, record), directory_key(prefix, record.version_id)
            yield TABLE, key, values[key]
            if record.is_visible:
                yield TABLE, pointer, pack(pointer, record.created)
            else:
                marks ^= record_digest(prefix, record)
        if marks:
            deleted = max(one.changed for one in latest.values() if not one.is_visible)
            yield TABLE, prefix + SUMMARY, encode_summary(prefix, marks, deleted)


def match_listings(view: Snapshot, hasher: PathHasher, lost: Note) -> Iterator[Change]:
    """Unlist lost objects, and drop the records that they had replaced.

    Only for a device that holds all objects of its containers. A container that is moving to
    another policy is skipped. After a move, its rows still name the old policy.
    """
    for container in _containers(view):
        place = container.account, root_name(container.name)
        root = read_container(view, hasher(*place))
        if root is None or root.move is not None or is_retired(container):
            continue
        for name, row in scan_rows(view, container.id, b""):
            prefix = object_prefix(root.policy, hasher(*place, name.decode()))
            head = newest(view, prefix)
            if head is not None:
                is_other = row.deleted or row.etag != head.etag
                if not (head.is_data and row.timestamp > head.changed and is_other):
                    continue
                if head.is_null:
                    yield TABLE, object_key(prefix, head), None
            if not row.deleted:
                lost("/".join((*place, name.decode())))
                yield ROWS, row_key(container.id, name), None
        owner_id = versions_id(container.id)
        for name, row in scan_rows(view, owner_id, b""):
            text, created = read_version_row_name(name)
            key = version_key(object_prefix(root.policy, hasher(*place, text)), created)
            if not row.deleted and view.get(TABLE, key) is None:
                lost("/".join((*place, text)) + f" (the version created at {created.hex()})")
                yield ROWS, row_key(owner_id, name), None


def check_objects(
    view: Snapshot, payloads: PayloadFolder, lost: Note, *, has_all: bool
) -> Iterator[Change]:
    """Name objects without payload or container, and have the keeper list the others again."""
    containers, ranges = {one.id for one in _containers(view)}, set[bytes]()
    for key, value in view.scan(TABLE, b""):
        record = decode_entry(key, unpack(TABLE, key, value))
        if record is None or not record.is_visible:
            continue
        ranges.add(digest_key(key))
        name = f"{record.account}/{record.container}/{record.name}"
        if _lacks_payload(view, payloads, record):
            lost(name)  # the audit would take an unmarked one for new damage, and fail the device
            yield TABLE, key, encode_object(key, record._replace(location=Location(Where.DAMAGED)))
        elif has_all and record.container_id not in containers:
            lost(f"{name} (its container is lost)")
    for subject in ranges:
        due = due_key(0, DueKind.LIST, subject)
        policy, number = subject[:POLICY_SIZE_BYTES], subject[POLICY_SIZE_BYTES:]
        yield "due", due, pack(due, (int.from_bytes(policy), int.from_bytes(number)))


def _lacks_payload(view: Snapshot, payloads: PayloadFolder, record: ObjectRecord) -> bool:
    if find_place(view, record.payload_id) is not None:
        return False
    if record.location.where == Where.INLINE:
        return view.get(tails.TABLE, record.payload_id) is None
    if record.location.where == Where.FILE:
        return not payloads.has_file(record.payload_id)
    return record.location.where == Where.DAMAGED


def reindex_trash(view: Snapshot) -> Iterator[Change]:
    """Rebuild the keys and totals of the trash from its surviving entries, so that all expire."""
    for prefix in (trash.ORDER, trash.NAMES):
        yield from ((trash.TABLE, key, None) for key, _ in walk(view, trash.TABLE, prefix, prefix))
    stored = trash.read_totals(view)
    totals = stored._replace(size_bytes=0)
    for entry in trash.walk_by_name(view):
        yield from ((trash.TABLE, key, value) for key, value in trash.stored_pairs(entry))
        totals = totals._replace(
            size_bytes=totals.size_bytes + entry.size_bytes,
            last_sequence=max(totals.last_sequence, entry.sequence),
            clock_ms=max(totals.clock_ms, entry.trashed_ms),
        )
    if totals != stored:
        yield trash.TABLE, trash.TOTALS, pack(trash.TOTALS, totals)


def recount_rows(view: Snapshot) -> Iterator[Change]:
    """Compute the counters of all containers and accounts from their rows."""
    owners = {key for key, _ in view.scan("counters", b"")}
    owners |= {owner for one in _containers(view) for owner in (one.id, versions_id(one.id))}
    owners |= {one.id for key, _ in view.scan("accounts", b"") if (one := read_account(view, key))}
    for owner_id in owners:
        counters = Counters()
        for name, row in scan_rows(view, owner_id, b""):
            counters = counters.replace(name, None, row)
        yield "counters", owner_id, encode_counters(owner_id, counters)


def recount_sums(view: Snapshot) -> Iterator[Change]:
    """Compute the sums and the ledger from the records, and make all ranges due for an audit."""
    for table in (SUMS, LEDGER):
        yield from ((table, key, None) for key, _ in view.scan(table, b""))
    for key, total in count_sums(view).items():
        yield SUMS, key, encode_sum(key, total)
    for key, version_id in find_damages(view).items():
        yield LEDGER, key, pack(key, version_id)


def _containers(view: Snapshot) -> Iterator[ContainerRecord]:
    for key, _ in view.scan("containers", b""):
        if (record := read_container(view, key)) is not None:
            yield record
