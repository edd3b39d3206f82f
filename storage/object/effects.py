"""Writes the results of decisions about objects: records, directory, summary, and due entries."""

from __future__ import annotations

from storage.device.transaction import Transaction
from storage.model.checksum import pack
from storage.model.due import TABLE as DUE
from storage.model.due import DueKind
from storage.model.fragments import DEBTS_TABLE, REPLACED, FragmentDebt, encode_debt, map_of
from storage.model.object import (
    FORWARDED,
    TABLE,
    ObjectRecord,
    State,
    Where,
    coded_key,
    damage_key,
    describe_payload,
    digest_key,
    encode_object,
    record_digest,
    root_key,
    write_digest,
)
from storage.model.refunds import refund_of
from storage.model.tiers import tier_object_of
from storage.model.trash import TrashEntry
from storage.model.versions import (
    SUMMARY,
    directory_key,
    encode_summary,
    object_key,
    read_summary,
)

_SHORT = b"short"


def keep(
    txn: Transaction,
    prefix: bytes,
    record: ObjectRecord,
    head: ObjectRecord | None,
    *,
    is_listed: bool,
) -> None:
    """Store a new record.

    Args:
        txn: to write in.
        record: the record.
        head: the newest visible version before this change.
        is_listed: whether a null version has a version row.
    """
    key = object_key(prefix, record)
    txn.batch.put(TABLE, key, encode_object(key, record))
    _sum_up(txn, prefix, record, 1)
    if not record.is_visible:
        _mark(txn, prefix, record)
    elif is_listed or not record.is_null:
        _point(txn, prefix, record)
    if head is not None and head.is_null and not record.is_null and head.created < record.created:
        _point(txn, prefix, head)
    _remind(txn, prefix, record)


def take_in(txn: Transaction, prefix: bytes, record: ObjectRecord) -> None:
    """Add a record that was copied unchanged to the sums, and schedule what is due for it."""
    take_from_trash(txn, record)
    _sum_up(txn, prefix, record, 1)
    _remind(txn, prefix, record)


def rewrite(txn: Transaction, prefix: bytes, held: ObjectRecord, record: ObjectRecord) -> None:
    """Replace the record of a version, or of a tombstone, by a newer state of it."""
    key = object_key(prefix, record)
    if not record.is_visible:
        _mark(txn, prefix, held)
        _mark(txn, prefix, record)
    _sum_up(txn, prefix, held, -1)
    txn.batch.put(TABLE, key, encode_object(key, record))
    _sum_up(txn, prefix, record, 1)
    _remind(txn, prefix, record)


def replace_payload(
    txn: Transaction, prefix: bytes, old: ObjectRecord, record: ObjectRecord
) -> None:
    """Replace the record of a version by one that points to a new tier object."""
    drop_payload(txn, prefix, old)
    drop_tier_object(txn, prefix, old, record)
    keep_payload(txn, record, b"")
    rewrite(txn, prefix, old, record)


def take_away(
    txn: Transaction, prefix: bytes, record: ObjectRecord, *, is_listed: bool = True
) -> None:
    """Remove a record, and its entry in the directory if it may have one."""
    txn.batch.delete(TABLE, object_key(prefix, record))
    _sum_up(txn, prefix, record, -1)
    if not record.is_visible:
        _mark(txn, prefix, record)
    elif is_listed:
        txn.delete(TABLE, directory_key(prefix, record.version_id))


def keep_payload(
    txn: Transaction, record: ObjectRecord, payload: bytes | memoryview, prefix: bytes = b""
) -> None:
    """Store the payload or image that came with a record, or make sure that its file is durable."""
    name, (where, checksum) = record.payload_id, record.location
    if where == Where.INLINE:
        if txn.belongs_in_pack(len(payload)):
            txn.pack_inline(name, payload, describe_payload(prefix, record))
        else:
            txn.put_payload(name, bytes(payload))
    elif where == Where.FILE:
        if payload:
            txn.put_image(name, payload, record.stored_size_bytes, checksum)
        else:
            txn.keep_file(name, record.stored_size_bytes, checksum)


def drop_payload(txn: Transaction, prefix: bytes, record: ObjectRecord) -> None:
    """Remove a record's payload; fragments go later, once a majority dropped the record."""
    if record.location.where == Where.INLINE:
        txn.batch.delete("inline", record.payload_id)
        txn.packs.remove(record.payload_id)
    elif record.location.where == Where.FILE:
        remove_file(txn, record.payload_id)
    elif record.location.where == Where.FRAGMENTS:
        owe_fragments(txn, prefix, record, REPLACED)


def move_to_trash(
    txn: Transaction, prefix: bytes, record: ObjectRecord, *, is_replaced: bool
) -> bool:
    """Let the trash keep a record that is being removed, with its payload; return whether it does.

    Its fragments, parts and tier object follow once they are found to be unused.
    """
    where = record.location.where
    has_value = record.is_visible and record.write_id != FORWARDED and where != Where.DAMAGED
    if not (has_value and txn.trash.is_enabled):
        return False
    size_bytes = record.stored_size_bytes
    if where == Where.FRAGMENTS:
        owe_fragments(txn, prefix, record, REPLACED)
        size_bytes = 0
    entry = TrashEntry(
        record.payload_id, prefix, record.write_id, size_bytes, record, is_replaced=is_replaced
    )
    txn.trash.add(txn.batch, entry)
    return True


def take_from_trash(txn: Transaction, record: ObjectRecord) -> None:
    """Remove the trash's entry of a record that a repair or restore has stored again."""
    if record.is_visible and record.location.where != Where.DAMAGED:
        txn.trash.forget(txn.batch, record.payload_id)


def owe_fragments(txn: Transaction, prefix: bytes, record: ObjectRecord, reason: bytes) -> None:
    """Note a debt: somebody must check that a write's fragments are in place, or remove them."""
    fragments = map_of(record)
    if fragments is None:
        return
    devices = tuple(number for number in fragments.devices if number is not None)
    debt = FragmentDebt(
        prefix + record.payload_id,
        reason + record.changed,
        record.created,
        record.is_null,
        devices,
    )
    txn.batch.put(DEBTS_TABLE, debt.key, encode_debt(debt))


def drop_parts(txn: Transaction, prefix: bytes, old: ObjectRecord, successor: ObjectRecord) -> None:
    """Schedule the removal of a composite object's parts, unless its successor uses them."""
    if old.parts and old.parts != successor.parts:
        # A completion may wait long after it got its write id; a copy keeps its source's date.
        sent = max(old.payload_id, old.created)
        names = (old.account, old.container, old.name, sent, old.parts)
        txn.reclaim_unread(DueKind.RECLAIM_PARTS, prefix + old.write_id, successor.changed, names)
        _owe_refund(txn, prefix, old, successor)


def drop_tier_object(
    txn: Transaction, prefix: bytes, old: ObjectRecord, successor: ObjectRecord
) -> None:
    """Schedule the removal of a record's tier object, unless its successor points to it."""
    target = tier_object_of(old)
    if target is not None and not target.is_used_by(successor):
        names = (old.account, successor.changed, *target.stored_fields)
        txn.reclaim_unread(DueKind.RECLAIM_TIER, prefix + old.payload_id, successor.changed, names)
        _owe_refund(txn, prefix, old, successor)


def _owe_refund(
    txn: Transaction, prefix: bytes, old: ObjectRecord, successor: ObjectRecord
) -> None:
    note = refund_of(prefix, old, successor.changed)
    txn.batch.put(DUE, note.key, pack(note.key, list(note)[1:]))


def remove_file(txn: Transaction, payload_id: bytes) -> None:
    """Remove a packed payload, or its file once the transaction has been committed durably."""
    was_queued = txn.packs.dequeue(payload_id)  # then there may be both
    if txn.packs.remove(payload_id) is None or was_queued:
        txn.retired[payload_id] = txn.payloads.remove


def _remind(txn: Transaction, prefix: bytes, record: ObjectRecord) -> None:
    txn.saw(record.changed)
    subject = prefix + record.write_id
    names = (record.account, record.container, record.name, record.version_id)
    if record.state == State.TOMBSTONE:
        txn.reclaim_later(DueKind.RECLAIM_OBJECT, subject, record.changed, names)
    elif record.delete_at_s is not None:
        txn.remind(record.delete_at_s, DueKind.EXPIRE, subject, names)
    if record.location.where == Where.FRAGMENTS:
        fragments = map_of(record)
        if fragments is not None and not fragments.is_whole:
            owe_fragments(txn, prefix, record, _SHORT)


def _point(txn: Transaction, prefix: bytes, record: ObjectRecord) -> None:
    """Add a version's place to the directory."""
    key = directory_key(prefix, record.version_id)
    txn.batch.put(TABLE, key, pack(key, record.created))


def _mark(txn: Transaction, prefix: bytes, grave: ObjectRecord) -> None:
    """Add a tombstone to the summary of its name, or remove it: XOR does both."""
    marks, latest = read_summary(txn.batch, prefix)
    marks ^= record_digest(prefix, grave)
    if marks:
        key = prefix + SUMMARY
        txn.batch.put(TABLE, key, encode_summary(prefix, marks, max(latest, grave.changed)))
    else:
        txn.batch.delete(TABLE, prefix + SUMMARY)


def _sum_up(txn: Transaction, prefix: bytes, record: ObjectRecord, count: int) -> None:
    """Add a record to the sums of its range, and what it lacks to the ledger; or remove both."""
    digest = record_digest(prefix, record)
    objects = count if record.state == State.DATA else 0
    txn.sum_up_name(prefix, digest_key(prefix), digest, objects)
    txn.sum_up(root_key(prefix), digest, objects)
    if record.location.where == Where.FRAGMENTS:
        txn.sum_up_name(prefix, coded_key(prefix), write_digest(prefix, record.payload_id), count)
    elif record.location.where == Where.DAMAGED:
        key = damage_key(prefix, record.write_id)
        if count > 0:
            txn.batch.put("ledger", key, pack(key, record.version_id))
        else:
            txn.delete("ledger", key)
