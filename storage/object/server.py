"""The object server: how a device decides on mutations of objects, and applies them.

Decisions only read; the effects that they return write. A replica compares a new record with what
it holds, inside the transaction that stores it. What it keeps of a name does not depend on the
order in which it accepted the records: of each version, it keeps the record that outranks the
others.
"""

from __future__ import annotations

from typing import NamedTuple

from atoll.branch import Branch
from storage.device.transaction import Decision, Transaction
from storage.model.checksum import pack
from storage.model.due import TABLE as DUE
from storage.model.due import owed_row_key
from storage.model.lock import forbids, protects
from storage.model.mutation import (
    ACCEPTED,
    AmendObject,
    Authority,
    DiscardPayload,
    ForgetObject,
    MarkDamaged,
    Outcome,
    PutObject,
    Status,
    TrashObject,
    WithdrawObject,
)
from storage.model.object import (
    NULL_VERSION,
    Location,
    ObjectRecord,
    State,
    Where,
    is_same_payload,
    null_id_of,
    object_prefix,
    outranks,
    record_digest,
)
from storage.model.timestamp import ZERO
from storage.model.trash import is_trashed_by, read_entry
from storage.model.versions import (
    Standing,
    find_behind,
    find_version,
    find_write,
    following,
    is_alone,
    read_standing,
)
from storage.object.effects import (
    drop_parts,
    drop_payload,
    drop_tier_object,
    keep,
    keep_payload,
    move_to_trash,
    remove_file,
    replace_payload,
    rewrite,
    take_away,
    take_from_trash,
)

_PRESENT = (Where.INLINE, Where.FILE)
_FRESH = (Authority.CLIENT, Authority.BYPASS)
_FILE_GONE = Branch("device: a record was refused because its payload file is not there")
_ADOPTED = Branch("device: a published payload file was found again")
_COMPLETED = Branch("device: a version that was held got its payload or a later change")
_LOCKED = Branch("device: a locked version was kept")
_AHEAD = Branch("device: a record from the future was refused")
_PROMISED = Branch("device: what a round of agreement had overtaken was refused")
_GOOD = Branch("device: a payload that was called damaged is good, and stayed")


class _NameState(NamedTuple):
    """What a device holds of a name when a new record arrives.

    Attributes:
        standing: the current state of the name.
        held: the existing record of the same version.
        is_plain: whether the name has at most a null version, and that has no version row.
    """

    standing: Standing
    held: ObjectRecord | None
    is_plain: bool


def put(txn: Transaction, ask: PutObject) -> Decision:
    """Store a record. One from a client must be newer than all others and meet its condition."""
    prefix = object_prefix(ask.policy, ask.name_hash)
    if _names_file(ask) and not txn.has_payload(
        ask.record.payload_id, ask.record.location.checksum
    ):
        _FILE_GONE.reached()
        return Decision(Outcome(Status.MISSING))
    record = _adopt(txn, ask.record)
    place = _look(txn, prefix, record)
    held = place.held
    if held is not None:
        if _is_same(held, record):
            if record.changed > held.changed and _leaves_another(txn, prefix, ask, place):
                return Decision(Outcome(Status.CONFLICT, place.standing.floor))
            return _accept_again(txn, prefix, held, record, ask)
        is_hollow = record.changed == held.changed and record.location.where == Where.DAMAGED
        if is_hollow or not outranks(record, held):
            return Decision(_outdated(txn, prefix, ask, held.changed))
    refusal = _refuse(txn, prefix, ask, place)
    if refusal is not None:
        return Decision(refusal)
    keeps_payload = held is not None and held.payload_id == record.payload_id and record.is_visible
    has_payload = record.location.where in _PRESENT
    if keeps_payload and held is not None and not has_payload:
        record = record._replace(location=held.location)  # the same write again, without payload

    def effect() -> None:
        if held is not None:
            is_garbage = bool(record.system) and is_trashed_by(held, record)
            is_trashed = is_garbage and move_to_trash(txn, prefix, held, is_replaced=True)
            if not (keeps_payload or is_trashed):
                drop_payload(txn, prefix, held)
                drop_parts(txn, prefix, held, record)
                drop_tier_object(txn, prefix, held, record)
            take_away(txn, prefix, held, is_listed=not place.is_plain)
            if not place.is_plain and held.created != record.created:
                _note_outdated_row(txn, prefix, held)
        if has_payload:
            keep_payload(txn, record, ask.payload, prefix)
        if ask.authority not in _FRESH:
            take_from_trash(txn, record)
        is_listed = ask.null_id is not None or not place.is_plain
        keep(txn, prefix, record, place.standing.head, is_listed=is_listed)

    return Decision(_accepted(ask, held), effect)


def _note_outdated_row(txn: Transaction, prefix: bytes, replaced: ObjectRecord) -> None:
    """Have the row of a version checked, because a later attempt of its write has replaced it.

    Each attempt has a row of its own, and only its record leads to that row.
    """
    if replaced.is_visible and not replaced.is_null:
        key = owed_row_key(prefix, replaced.changed)
        names = replaced.account, replaced.container, replaced.container_id, replaced.name
        txn.batch.put(DUE, key, pack(key, (*names, replaced.created)))


def _accepted(ask: PutObject | AmendObject, held: ObjectRecord | None) -> Outcome:
    """Tell a client's writer what it replaced, so that it knows what a withdrawal would cost."""
    if held is None or ask.authority not in _FRESH:
        return ACCEPTED
    return Outcome(Status.ACCEPTED, held.changed)


def _names_file(ask: PutObject) -> bool:
    """Return whether a record's payload was published as a file beforehand."""
    return ask.record.location.where == Where.FILE and not ask.payload


def _is_same(one: ObjectRecord, other: ObjectRecord) -> bool:
    """Tell whether two records come from the same write and are in the same state."""
    return (
        one.payload_id == other.payload_id
        and one.created == other.created
        and one.state == other.state
    )


def _look(txn: Transaction, prefix: bytes, record: ObjectRecord) -> _NameState:
    """Read what a device holds of a name; takes two seeks if the name was never versioned."""
    standing = read_standing(txn.batch, prefix, sees_trash=False)
    head = standing.head
    if head is None and not standing.marks:
        return _NameState(standing, None, is_plain=True)
    if head is not None and head.is_null and is_alone(txn.batch, prefix, head):
        return _NameState(standing, head if record.is_null else None, is_plain=True)
    held = find_behind(txn.batch, prefix, head, record.version_id)
    is_plain = (
        head is None
        and held is not None
        and held.is_null
        and standing.marks == record_digest(prefix, held)
    )
    return _NameState(standing, held, is_plain)


def _refuse(txn: Transaction, prefix: bytes, ask: PutObject, place: _NameState) -> Outcome | None:
    """Return why a record must be refused although it outranks the existing one."""
    promised = _promised_to_another(txn, prefix, ask)
    if promised is not None and not (
        promised.status == Status.PROMISED and _buries_nothing(ask, place.held)
    ):
        return promised
    if ask.authority in _FRESH:
        refusal = _refuse_client(txn, prefix, ask, place)
        if refusal is not None:
            return refusal
    held = place.held
    is_bypassed = ask.authority == Authority.BYPASS
    if held is None or ask.authority == Authority.MAJORITY:
        return None
    is_same_version = (ask.record.write_id, ask.record.created) == (held.write_id, held.created)
    if is_same_version and ask.record.is_data and not is_same_payload(ask.record, held):
        return None  # a transition removes no version
    if protects(held.system, ask.record.changed_s, bypass_governance=is_bypassed):
        _LOCKED.reached()
        return Outcome(Status.LOCKED)
    return None


def _buries_nothing(ask: PutObject, held: ObjectRecord | None) -> bool:
    """Tell whether a peer sends a tombstone for a version that the device does not have.

    Such a tombstone makes no difference to any round of agreement, so a promise need not keep it
    out. If it were refused, a device that holds it as a handoff would have to keep it for ever,
    because this device may have reclaimed its own tombstone already.
    """
    is_old = ask.authority == Authority.PEER and not ask.ballot
    return is_old and held is None and ask.record.state == State.TOMBSTONE


def _promised_to_another(
    txn: Transaction, prefix: bytes, ask: PutObject | AmendObject
) -> Outcome | None:
    """Refuse records that are older than the last round of agreement, or from another round.

    A record that a majority holds is exempt: it existed when the round began, or the round could
    not have got its promises. Records from the future are refused as well.
    """
    if ask.authority != Authority.MAJORITY and txn.is_ahead(ask.record.changed):
        _AHEAD.reached()
        return Outcome(Status.AHEAD)
    promised = txn.promised(prefix)
    if ask.ballot:
        is_refused = ask.ballot != promised
    else:
        is_refused = ask.authority != Authority.MAJORITY and ask.record.changed < promised
    if not is_refused:
        return None
    _PROMISED.reached()
    return Outcome(Status.PROMISED, promised)


def _refuse_client(
    txn: Transaction, prefix: bytes, ask: PutObject, place: _NameState
) -> Outcome | None:
    """Return why a client's record must be refused: it is too old, or its condition fails."""
    record, (head, _, _), held = ask.record, place.standing, place.held
    # An older version may have been amended after the newest one was written, along with its row.
    floor = max(place.standing.floor, _changed(held))
    if record.changed <= floor:
        return _outdated(txn, prefix, ask, floor)
    if ask.null_id is None and not (place.is_plain and record.is_null):
        return Outcome(Status.VERSIONED)
    judged = head if record.is_visible else held if held is not None and held.is_visible else None
    is_judged = ask.expected is not None and not ask.ballot  # a round decides for all replicas
    if is_judged and ask.expected != _changed(judged):
        return Outcome(Status.CONFLICT, _changed(judged))
    if ask.null_id is None:
        return None
    null = held if record.is_null else find_behind(txn.batch, prefix, head, NULL_VERSION)
    if ask.null_id != null_id_of(null):
        return Outcome(Status.CONFLICT, floor)
    if _leaves_another(txn, prefix, ask, place):
        return Outcome(Status.CONFLICT, floor)
    return None


def _outdated(txn: Transaction, prefix: bytes, ask: PutObject, newer: bytes) -> Outcome:
    """Refuse a record that is older than the existing one; tell the writer if it was here before.

    A reader may have copied the record here from another device. In that case clients may have seen
    it.
    """
    brought = owed_row_key(prefix, ask.record.changed)
    was_here = ask.authority in _FRESH and txn.batch.get(DUE, brought) is not None
    return Outcome(Status.REPLACED if was_here else Status.STALE, newer)


def _leaves_another(txn: Transaction, prefix: bytes, ask: PutObject, place: _NameState) -> bool:
    """Tell whether a deletion would make another version current than its listing rows say.

    This includes the case that somebody else deleted the version already, and a new one was added.
    """
    if ask.leaves is None:
        return False
    head, held = place.standing.head, place.held
    is_head = head is not None and held is not None and head.write_id == held.write_id
    left = following(txn.batch, prefix, head) if head is not None and is_head else head
    return ask.leaves != _changed(left)


def _changed(record: ObjectRecord | None) -> bytes:
    return ZERO if record is None else record.changed


def _adopt(txn: Transaction, record: ObjectRecord) -> ObjectRecord:
    """If a copied record has no payload, use the file that its writer may have published here."""
    location = record.location
    is_sought = location.where == Where.DAMAGED and bool(location.checksum)
    if not is_sought or not txn.has_payload(record.payload_id, location.checksum):
        return record
    _ADOPTED.reached()
    return record._replace(location=Location(Where.FILE, location.checksum))


def _accept_again(
    txn: Transaction, prefix: bytes, held: ObjectRecord, record: ObjectRecord, ask: PutObject
) -> Decision:
    """Accept a version that the device holds already: it may bring a later change, or the payload.

    Readers copy records to replicas that lack them, and may be faster than the writer. If they
    already brought a newer state of the version, the writer's older one does not count as accepted.
    """
    newer = record if record.changed > held.changed else held
    is_kept = held.location.where in _PRESENT or record.location.where not in _PRESENT
    if is_kept and held.changed > record.changed:
        status = Status.REPLACED if ask.authority in _FRESH else Status.STALE
        return Decision(Outcome(status, held.changed))
    promised = _promised_to_another(txn, prefix, ask) if newer is record else None
    if promised is not None:
        return Decision(promised)
    merged = newer._replace(location=held.location if is_kept else record.location)
    # A repair may have published a second copy of what is in a pack.
    is_duplicate = _names_file(ask) and held.location == record.location
    if merged == held and not is_duplicate:
        return Decision(_accepted(ask, held))

    def effect() -> None:
        if not is_kept or is_duplicate:
            keep_payload(txn, record, ask.payload, prefix)
            take_from_trash(txn, record)
        if merged != held:
            _COMPLETED.reached()
            rewrite(txn, prefix, held, merged)

    return Decision(_accepted(ask, held), effect)


def amend(txn: Transaction, ask: AmendObject) -> Decision:
    """Change the metadata of a version, if it is still in the state that the client expected.

    If the new record points to another tier object, the old payload is dropped.
    """
    prefix, record = object_prefix(ask.policy, ask.name_hash), ask.record
    standing = read_standing(txn.batch, prefix, sees_trash=False)
    head = standing.head
    held = find_behind(txn.batch, prefix, head, record.version_id)
    if held is None or held.write_id != record.write_id or held.state != State.DATA:
        return Decision(Outcome(Status.MISSING))
    if held.changed == record.changed:
        return Decision(_accepted(ask, held))
    promised = _promised_to_another(txn, prefix, ask)
    if promised is not None:
        return Decision(promised)
    if held.changed != ask.expected or (held is head) != ask.is_current:
        return Decision(Outcome(Status.CONFLICT, held.changed))
    if record.changed <= standing.floor:
        return Decision(Outcome(Status.STALE, standing.floor))
    at_s, is_bypassed = record.changed_s, ask.authority == Authority.BYPASS
    if forbids(held.system, record.system, at_s, bypass_governance=is_bypassed):
        _LOCKED.reached()
        return Decision(Outcome(Status.LOCKED))
    if not is_same_payload(held, record):
        return Decision(_accepted(ask, held), lambda: replace_payload(txn, prefix, held, record))
    if held.payload_id != record.payload_id:  # a policy move has stored another copy meanwhile
        return Decision(Outcome(Status.CONFLICT, held.changed))
    changed = record._replace(location=held.location)
    return Decision(_accepted(ask, held), lambda: rewrite(txn, prefix, held, changed))


def withdraw(txn: Transaction, ask: WithdrawObject | TrashObject) -> Decision:
    """Remove a record without leaving a tombstone; if the device does not hold it, do nothing."""
    prefix = object_prefix(ask.policy, ask.name_hash)
    held = find_write(txn.batch, prefix, ask.write_id)
    if held is None or held.changed != ask.changed:
        return Decision(ACCEPTED)

    def effect() -> None:
        is_garbage = isinstance(ask, TrashObject)
        if not (is_garbage and move_to_trash(txn, prefix, held, is_replaced=False)):
            drop_payload(txn, prefix, held)
        take_away(txn, prefix, held)

    return Decision(ACCEPTED, effect)


def mark_damaged(txn: Transaction, ask: MarkDamaged) -> Decision:
    """Set a damaged payload aside. Its record keeps its timestamp, but leaves the range's sum.

    If the payload turns out to be good, it stays: it may have been replaced since the damage was
    found. The record also stays as it is if `Transaction.fall_back_to_file` finds a good copy.
    """
    prefix = object_prefix(ask.policy, ask.name_hash)
    held = find_write(txn.batch, prefix, ask.write_id)
    if held is None or held.location.where not in _PRESENT:
        return Decision(Outcome(Status.MISSING))
    if not txn.is_damaged(
        held.payload_id, held.stored_size_bytes, held.location.checksum, ask.block
    ):
        _GOOD.reached()
        return Decision(Outcome(Status.MISSING))

    def effect() -> None:
        if txn.fall_back_to_file(held.payload_id, held.stored_size_bytes, held.location.checksum):
            return
        txn.set_aside(held.payload_id)
        rewrite(txn, prefix, held, held._replace(location=Location(Where.DAMAGED)))

    return Decision(ACCEPTED, effect)


def discard_payload(txn: Transaction, ask: DiscardPayload) -> Decision:
    """Remove a published payload file that no record refers to."""
    prefix = object_prefix(ask.policy, ask.name_hash)
    held = find_write(txn.batch, prefix, ask.write_id)
    if (held is not None and held.is_visible) or read_entry(txn.batch, ask.write_id) is not None:
        return Decision(ACCEPTED)
    return Decision(ACCEPTED, lambda: remove_file(txn, ask.write_id))


def forget(txn: Transaction, ask: ForgetObject) -> Decision:
    """Remove a tombstone for good, unless its version exists again."""
    prefix = object_prefix(ask.policy, ask.name_hash)
    held = find_version(txn.batch, prefix, ask.version_id)
    if held is None or held.changed != ask.changed or held.is_visible:
        return Decision(Outcome(Status.MISSING))
    return Decision(ACCEPTED, lambda: take_away(txn, prefix, held))
