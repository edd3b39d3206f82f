"""Decides between a deletion and an object lock if neither is on a majority of the voters.

Some voters then hold a tombstone, and the others refuse it because their copy is locked. With an
even number of voters, as during a ring change, each side can have half of them. That alone decides
nothing: while n replaces a, another node may already have had either write acknowledged by b and n.

So these rules also compare times. A deletion counts from when its writer checked the lock, not from
when a reader reissued it. A lock counts from its record's last change, even a reissue, because a
client may have seen it since. In doubt, the version therefore stays.
"""

from __future__ import annotations

from collections.abc import Collection

from storage.model.lineage import lineage_of, revision_of
from storage.model.lock import protects
from storage.model.object import ObjectRecord, outranks
from storage.proxy.agreement.quorum import blocking
from storage.proxy.registers.read_repair import Found


def is_locked_out(found: Found, record: ObjectRecord, voters: int) -> bool:
    """Tell whether a deletion must be rolled back, because half of the voters have a newer lock."""
    held = [one for one in found.values() if one]
    return sum(removes_newer_lock(record, one) for one in held) >= blocking(voters)


def removes_newer_lock(record: ObjectRecord, other: ObjectRecord) -> bool:
    """Tell whether `record` would remove `other`, a locked copy with a later change."""
    return _removes_lock(record, other) and other.changed > revision_of(record)


def overrides_locks(
    found: Found, record: ObjectRecord, voters: int, arrivals: Collection[int]
) -> bool:
    """Tell whether only outdated locks keep a deletion from a majority.

    At least half of the voters must hold it, so that one of them has checked any acknowledged lock.

    Args:
        arrivals: the voters that a ring change adds. They may have missed a lock, or its removal.
    """
    locks, revision = _locks(found, record), revision_of(record)
    if record.is_visible or not locks or any(one.changed >= revision for one in locks.values()):
        return False
    # Without a round, the writer never saw the lock, so any old voter may be right to refuse.
    if len(lineage_of(record)) == 1 and any(number not in arrivals for number in locks):
        return False
    holders = [
        number
        for number, one in found.items()
        if one and one.state == record.state and revision_of(one) == revision
    ]
    return len(set(holders).difference(arrivals)) >= blocking(voters)


def _locks(found: Found, record: ObjectRecord) -> dict[int, ObjectRecord]:
    """Return the locked copies that a record would remove, by voter."""
    return {number: one for number, one in found.items() if one and _removes_lock(record, one)}


def _removes_lock(record: ObjectRecord, other: ObjectRecord) -> bool:
    return (
        outranks(record, other)
        and not (record.is_data and record.write_id == other.write_id)
        and protects(other.system, record.changed_s, bypass_governance=False)
    )
