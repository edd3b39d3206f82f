"""The lineage of a record: enough of its past to tell whether a certain write ever counted.

The answers to a write may be lost or contradict each other. Even then a majority may have taken the
write, and may have replaced it since. So a record that was judged on an earlier one lists the
timestamps with which its predecessors were sent, back to the last unconditional write. If a round
of agreement finishes another client's write, the write gets a new timestamp, but keeps its lineage.
"""

from __future__ import annotations

from enum import Enum

from storage.model.object import LINEAGE, ObjectRecord
from storage.model.timestamp import TIMESTAMP_SIZE_BYTES, ZERO, Timestamp, milliseconds

LINEAGE_MAX = 16
LINEAGE_AGE_MS_MAX = 600_000
"""No write waits longer than this for its answers."""


class Fate(Enum):
    """What became of a write."""

    DONE = "it counted, though it may have been replaced since"
    LOST = "it never counted, and never will"
    UNKNOWN = "nobody remembers"


def lineage_of(record: ObjectRecord | None) -> list[Timestamp]:
    """Return the timestamps with which a record and its predecessors were sent, newest first.

    The last one is that of an unconditional write, or zero if there was nothing before.
    """
    if record is None:
        return [ZERO]
    told = record.system.get(LINEAGE)
    if told is None:
        own = [record.changed]
        return own if record.created == record.changed else [*own, record.created]
    stamps = bytes.fromhex(told)
    size = TIMESTAMP_SIZE_BYTES
    return [Timestamp(stamps[at : at + size]) for at in range(0, len(stamps), size)]


def revision_of(record: ObjectRecord) -> Timestamp:
    """Return the timestamp that identifies a record's last change, for compare-and-swap.

    `changed` does not, because a round of agreement may renew it. Nor does `modified`: while
    timestamps are ahead of the clock, it is the same for all changes within a millisecond.
    """
    return lineage_of(record)[0]


def lineage_after(base: ObjectRecord | None, timestamp: Timestamp) -> str:
    """Return the lineage, in its stored form, of a record that was judged on another one."""
    *recent, origin = lineage_of(base)
    since_ms = milliseconds(timestamp) - LINEAGE_AGE_MS_MAX
    known = [one for one in recent if milliseconds(one) >= since_ms][: LINEAGE_MAX - 2]
    return b"".join([timestamp, *known, origin]).hex()


def reissued(record: ObjectRecord, ballot: Timestamp) -> ObjectRecord:
    """Return a write as a round of agreement stores it: with a newer timestamp, else unchanged."""
    lineage = b"".join(lineage_of(record)).hex()
    return record._replace(changed=ballot, system={**record.system, LINEAGE: lineage})


def fate_of(timestamp: Timestamp, held: ObjectRecord | None, *, is_conditional: bool) -> Fate:
    """Tell what became of a write that no replica can take any more.

    If one unconditional write replaced another, the older one counts as done, whether anybody read
    it or not: it may have happened just before. This requires that its timestamp was above
    everything acknowledged before it.

    Args:
        held: the record of the same version that a majority has now.
        is_conditional: whether the write was judged on the present state, or its timestamp is not
            known to have been above everything acknowledged before it.
    """
    newest, *others = lineage = lineage_of(held)
    if timestamp in lineage:
        return Fate.DONE
    if timestamp < lineage[-1]:
        return Fate.UNKNOWN if is_conditional else Fate.DONE
    is_old = milliseconds(newest) - milliseconds(timestamp) > LINEAGE_AGE_MS_MAX
    is_cut = len(lineage) == LINEAGE_MAX and timestamp < others[-2]
    return Fate.UNKNOWN if is_old or is_cut else Fate.LOST
