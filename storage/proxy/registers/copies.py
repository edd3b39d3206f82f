"""Keeps failed writes from destroying the copies of a payload, one after another.

A device drops a payload as soon as it stores a write that replaces it. If that write fails, the
device gets the old record back at once, but the payload only with the next repair. So a failed
write may be superseded by a record without payload, or withdrawn, only while a majority has the
payload. Otherwise it stays, and readers finish it. For a withdrawal, half of the voters are enough
if they have the very record that the write replaced.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping

from atoll.branch import Branch
from storage.model.errors import UnavailableError
from storage.model.lineage import lineage_of
from storage.model.object import ObjectRecord, Where, outranks
from storage.model.timestamp import ZERO
from storage.model.versions import Sight
from storage.proxy.agreement.ballots import Ballot, OutvotedError
from storage.proxy.agreement.name import Name
from storage.proxy.agreement.quorum import blocking, majority
from storage.proxy.agreement.voters import Voters
from storage.proxy.registers.read_repair import Found, ReadRepair
from storage.replica import reads

_TOO_FEW = Branch("object: a round found a payload on too few of its voters")


class Copies:
    """Counts and restores the copies of payloads during rounds of agreement."""

    def __init__(self, voters: Voters, read_repair: ReadRepair) -> None:
        self._voters = voters
        self._read_repair = read_repair

    async def ensure_majority(self, name: Name, record: ObjectRecord, ballot: Ballot) -> None:
        """Make it safe to store a record again without its payload.

        Only voters that gave their promise count, because they accept no older overwrite any more.
        If too few of them have the payload, it is copied to the others. On cancel: copies remain.

        Args:
            record: as a majority holds it in this round.

        Raises:
            OutvotedError: a newer write came between.
            UnavailableError: too few voters have the payload, or accept it.
        """
        needed = majority(len(name.voters))
        if len(ballot.copies.get(record.payload_id, ())) >= needed:
            return
        found = await read_versions(self._voters, name, record, ballot.voters)
        holders = {
            number: copy
            for number, copy in found.items()
            if copy and (copy.payload_id, copy.state) == (record.payload_id, record.state)
        }
        lacking = [number for number, copy in holders.items() if not _is_intact(copy)]
        count = len(holders) - len(lacking)
        # If all voters hold the record, there is no failed write, and even a lost object is safe.
        if count >= needed or len(holders) == len(name.voters):
            return
        if any(copy and copy.changed > ballot.timestamp for copy in found.values()):
            raise OutvotedError("another write came between")
        _TOO_FEW.reached()
        if count and lacking:
            count += await self._read_repair.restore_payload(name, record, holders, lacking, ballot)
        if count < needed:
            raise UnavailableError(f"{record.name}: too few replicas have its payload")


def count_copies(ballot: Ballot, sights: Mapping[int, Sight]) -> None:
    """Remember which voters of a round have which payloads; this usually saves another read."""
    for number, sight in sights.items():
        for record in (sight.standing.head, sight.version):
            if record is not None and record.is_data and _is_intact(record):
                ballot.copies.setdefault(record.payload_id, set()).add(number)


async def read_versions(
    voters: Voters, name: Name, record: ObjectRecord, numbers: Collection[int]
) -> Found:
    """Return what the devices that answer hold of a record's version."""
    return await voters.read_each(
        lambda replica: replica.read(reads.VERSION, name.prefix, record.version_id), numbers
    )


def may_withdraw(
    record: ObjectRecord, found: Found, voter_count: int, replaced: bytes | None = None
) -> bool:
    """Return whether a failed write may be withdrawn: every majority has what it replaced, intact.

    A state that only half of the voters share may stem from another failed write, or from its
    withdrawal. So it counts only if it is known that this write has replaced nothing else.

    Args:
        replaced: the timestamp of the newest record that the write replaced on a device; None if
            that is unknown. It is `ZERO` if there was none, or if the device runs 0.4.0 or older.
    """
    others = [
        copy
        for copy in found.values()
        if _is_intact(copy) and (copy is None or copy.changed != record.changed)
    ]
    states = Counter(copy and (copy.payload_id, copy.state) for copy in others)
    needed = blocking(voter_count) if replaced == ZERO else majority(voter_count)
    originals = sum(copy is not None and copy.changed == replaced for copy in others)
    return max(states.values(), default=0) >= needed or originals >= blocking(voter_count)


def may_have_counted(
    found: Found, record: ObjectRecord, needed: int, needed_min: int | None = None
) -> bool:
    """Tell whether a majority may once have held a record, although some replicas hold newer ones.

    "Newer" means newer than the original write. A later round may have reissued the record on a
    minority only, after a majority had held the original. Once a majority holds newer records, this
    does not matter any more.

    Args:
        needed_min: how many of these voters its writer needed, if that may have been fewer.
    """
    written = record._replace(changed=lineage_of(record)[0])
    others = [one for one in found.values() if one is not None and not outranks(written, one)]
    newer = [one for one in others if outranks(one, written) and outranks(record, one)]
    return len(others) >= (needed_min or needed) and len(newer) < needed


def _is_intact(record: ObjectRecord | None) -> bool:
    """Return false if a device holds a record without its payload."""
    return record is None or record.location.where != Where.DAMAGED
