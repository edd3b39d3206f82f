"""The fragment server: decides on and applies mutations of erasure coded fragments.

The archive file is written first, and its entry in the index second. So an entry only ever refers
to a file that was published and synced, and the commit of the entry makes the file's name durable.
A file without an entry is a leftover, and is removed. A small fragment comes with its entry
instead, and is appended to a pack.
"""

from __future__ import annotations

from atoll.branch import Branch
from storage.device.transaction import Decision, Transaction
from storage.model.checksum import unpack
from storage.model.fragments import (
    DEBTS_TABLE,
    TABLE,
    Fragment,
    FragmentDebt,
    encode_debt,
    encode_fragment,
    file_name,
    fragment_key,
    read_fragment,
    read_fragments,
)
from storage.model.mutation import (
    ACCEPTED,
    ClearFragmentDebt,
    DropFragments,
    MarkFragmentDamaged,
    Outcome,
    PackFragment,
    PutFragment,
    Status,
    TrashFragments,
)
from storage.model.object import (
    PREFIX_SIZE_BYTES,
    fragment_digest,
    held_key,
    object_prefix,
    write_digest,
)
from storage.model.trash import TrashEntry, read_entry
from storage.object.effects import remove_file

_DAMAGED = b"damaged"
_GOOD = Branch("device: a fragment that was called damaged is good, and stayed")


def put(txn: Transaction, ask: PutFragment) -> Decision:
    """Add the entry of a fragment whose archive file exists."""
    fragment = ask.fragment
    if not txn.has_payload(fragment.file_name, fragment.checksum):
        return Decision(Outcome(Status.MISSING))

    def effect() -> None:
        txn.keep_file(fragment.file_name, fragment.size_bytes, fragment.checksum)
        txn.trash.forget(txn.batch, fragment.file_name)
        add_entry(txn, fragment)

    return Decision(ACCEPTED, effect)


def put_packed(txn: Transaction, ask: PackFragment) -> Decision:
    """Append a fragment to a pack, and add its entry."""
    fragment = ask.fragment

    def effect() -> None:
        size_bytes = fragment.layout.archive_bytes
        txn.put_image(fragment.file_name, ask.image, size_bytes, fragment.checksum, ask.trailer)
        add_entry(txn, fragment)

    return Decision(ACCEPTED, effect)


def add_entry(txn: Transaction, fragment: Fragment) -> None:
    """Add a fragment to the index, or replace its entry."""
    held = read_fragment(txn.batch, fragment.key)
    if held is not None:
        _sum_up(txn, held, -1)
    _sum_up(txn, fragment, 1)
    txn.batch.put(TABLE, fragment.key, encode_fragment(fragment))


def drop(txn: Transaction, ask: DropFragments | TrashFragments) -> Decision:
    """Remove one or all fragments of a write; missing ones count as removed."""
    prefix = object_prefix(ask.policy, ask.name_hash)
    held = read_fragments(txn.batch, prefix, ask.write_id)
    if ask.number is not None:
        held = [fragment for fragment in held if fragment.number == ask.number]
    numbers = [fragment.number for fragment in held] if ask.number is None else [ask.number]

    def effect() -> None:
        for fragment in held:
            _sum_up(txn, fragment, -1)
            if isinstance(ask, TrashFragments) and txn.trash.is_enabled and not fragment.is_damaged:
                txn.trash.add(txn.batch, _trash_entry(fragment))
            else:
                txn.trash.forget(txn.batch, fragment.file_name)
        for number in numbers:
            txn.delete(TABLE, fragment_key(prefix, ask.write_id, number))
            name = file_name(ask.write_id, number)
            if read_entry(txn.batch, name) is None:
                remove_file(txn, name)

    return Decision(ACCEPTED, effect)


def _trash_entry(fragment: Fragment) -> TrashEntry:
    identity = fragment.file_name, fragment.prefix, fragment.write_id
    return TrashEntry(*identity, fragment.layout.archive_bytes, fragment=fragment)


def mark_damaged(txn: Transaction, ask: MarkFragmentDamaged) -> Decision:
    """Set a damaged archive aside, and note that the payload must be repaired.

    If the archive turns out to be good, it stays: it may have been rebuilt since the damage was
    found. No repair is needed either if `Transaction.fall_back_to_file` finds a good copy.
    """
    prefix = object_prefix(ask.policy, ask.name_hash)
    held = read_fragment(txn.batch, fragment_key(prefix, ask.write_id, ask.number))
    if held is None or held.is_damaged:
        return Decision(Outcome(Status.MISSING))
    size_bytes = held.layout.archive_bytes
    if not txn.is_damaged(held.file_name, size_bytes, held.checksum, ask.block):
        _GOOD.reached()
        return Decision(Outcome(Status.MISSING))

    def effect() -> None:
        if txn.fall_back_to_file(held.file_name, size_bytes, held.checksum):
            return
        txn.set_aside(held.file_name)
        _sum_up(txn, held, -1)
        txn.batch.put(TABLE, held.key, encode_fragment(held._replace(is_damaged=True)))
        stamp = _DAMAGED + bytes([held.number])
        debt = FragmentDebt(prefix + held.write_id, stamp, b"", is_null=False, devices=())
        txn.batch.put(DEBTS_TABLE, debt.key, encode_debt(debt))

    return Decision(ACCEPTED, effect)


def clear_debt(txn: Transaction, ask: ClearFragmentDebt) -> Decision:
    """Remove a debt that was settled, unless it was noted again or a damaged fragment is left."""
    value = txn.batch.get(DEBTS_TABLE, ask.key)
    if value is None or bytes(unpack(DEBTS_TABLE, ask.key, value)[0]) != ask.stamp:
        return Decision(Outcome(Status.MISSING))
    # A damaged fragment is in no sum, so a sweep might never find it again.
    prefix, write_id = ask.key[:PREFIX_SIZE_BYTES], ask.key[PREFIX_SIZE_BYTES:]
    if any(fragment.is_damaged for fragment in read_fragments(txn.batch, prefix, write_id)):
        return Decision(Outcome(Status.CONFLICT))
    return Decision(ACCEPTED, lambda: txn.delete(DEBTS_TABLE, ask.key))


def _sum_up(txn: Transaction, fragment: Fragment, count: int) -> None:
    """Add a fragment to the sum of its range, or remove it; a damaged one is in no sum."""
    if not fragment.is_damaged:
        prefix = fragment.prefix
        digest = fragment_digest(write_digest(prefix, fragment.write_id), fragment.number)
        txn.sum_up_name(prefix, held_key(prefix), digest, count)
