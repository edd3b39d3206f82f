"""Takes entries out of a device's trash: back into use, or away for good."""

from __future__ import annotations

from atoll.branch import Branch
from atoll.world import DiskError
from storage.device.packed_snapshot import PackedSnapshot, read_inline
from storage.device.references import find_reference
from storage.device.transaction import Decision, Transaction
from storage.model.checksum import DamagedError
from storage.model.fragments import read_fragment
from storage.model.mutation import (
    ACCEPTED,
    Authority,
    Outcome,
    PutFragment,
    PutObject,
    RestoreFragment,
    RestoreObject,
    Status,
)
from storage.model.object import Where, object_prefix
from storage.model.trash import TrashEntry, is_trashed_by, read_entry
from storage.model.versions import find_version
from storage.object import fragment_server, server
from storage.object.effects import drop_payload, remove_file, take_away

_MISSING = Decision(Outcome(Status.MISSING))
_PURGED = Branch("trash: an entry was deleted for good")


def restore_object(txn: Transaction, ask: RestoreObject) -> Decision:
    """Store a record again as a repair would, so that it replaces nothing newer."""
    prefix, record = object_prefix(ask.policy, ask.name_hash), ask.record
    held = find_version(txn.batch, prefix, record.version_id)
    put = _read_copy(txn, prefix, ask)
    if held is None or record.is_null or not is_trashed_by(record, held):
        return _MISSING if put is None else _counted(txn, server.put(txn, put))
    if put is None and not ask.is_restored_elsewhere:
        return _MISSING  # a later attempt needs the tombstone, as evidence of the wrong deletion

    # The tombstone of a version with its own id outranks that version at any timestamp.
    def effect() -> None:
        take_away(txn, prefix, held)
        if put is not None and (store := _counted(txn, server.put(txn, put)).effect):
            store()

    return Decision(ACCEPTED, effect)


def _read_copy(txn: Transaction, prefix: bytes, ask: RestoreObject) -> PutObject | None:
    """Return the mutation that stores the trash's copy; None if that is missing or unreadable."""
    entry = read_entry(txn.batch, ask.record.payload_id)
    if entry is None or entry.record is None or entry.prefix != prefix:
        return None
    where, checksum = location = entry.record.location
    payload: bytes | None = b""
    if where == Where.INLINE:
        try:
            payload = read_inline(PackedSnapshot(txn.batch, txn.payloads), entry.name)
        except (DamagedError, DiskError):
            return None
    if payload is None or (where == Where.FILE and not txn.has_payload(entry.name, checksum)):
        return None
    record, null_id = ask.record._replace(location=location), b"" if ask.is_listed else None
    return PutObject(
        ask.policy, ask.name_hash, record, payload, null_id=null_id, authority=Authority.MAJORITY
    )


def restore_fragment(txn: Transaction, ask: RestoreFragment) -> Decision:
    """Add the entry of a trashed fragment again."""
    entry = read_entry(txn.batch, ask.name)
    if entry is None or entry.fragment is None or read_fragment(txn.batch, entry.fragment.key):
        return _MISSING
    return _counted(txn, fragment_server.put(txn, PutFragment(entry.fragment)))


def _counted(txn: Transaction, decision: Decision) -> Decision:
    def effect() -> None:
        if decision.effect is not None:
            decision.effect()
            txn.trash.count_restore(txn.batch)

    return Decision(decision.outcome, effect)


def purge(txn: Transaction, entry: TrashEntry) -> None:
    """Delete an entry, and its payload unless a write that was sent again uses it now."""
    _PURGED.reached()
    txn.trash.forget(txn.batch, entry.name)
    description = {"place": entry.prefix.hex(), "write": entry.write_id.hex()}
    try:
        if find_reference(txn.batch, entry.name, description) is not None:
            return
    except DamagedError:
        return  # the payload may be in use, and the later entries must still expire
    if entry.record is None:
        remove_file(txn, entry.name)
    elif entry.record.location.where != Where.FRAGMENTS:
        drop_payload(txn, entry.prefix, entry.record)
