"""Finds records that a device must not bring back, because their tombstones may be reclaimed.

A tombstone is reclaimed once all voters have it, which says nothing about a device that was away
when it lost its vote. That device may still hold the deleted record. Such a record is older than
the reclaim age, and no voter knows its version. An acknowledged record is never in that state,
because a majority of the voters holds it. A tombstone that outranks the record counts as if it was
reclaimed already, because that can happen at any moment.

Fragments, parts and tier objects are deleted on the voters' evidence too. So a failed write that
refers to one is obsolete at any age: it could replace the voters' record, and be unreadable.
A failed write that a voter refuses is dropped too, because it might never leave the device. But if
a voter may have lost a write (`storage.replicator.losses`), this may be its last copy.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from storage.device.comparison import Copy
from storage.model.object import (
    TIER,
    ObjectRecord,
    State,
    Where,
    is_same_payload,
    object_prefix,
    outranks,
)
from storage.model.timestamp import milliseconds
from storage.proxy.agreement.quorum import majority
from storage.proxy.store import Store
from storage.replica import reads
from storage.replica.interface import ReadNotOfferedError, Replica, ReplicaFailedError
from storage.rpc.bundles import read_bundle


class ObsoleteRecords:
    """Judges the records of a device that has no vote on them.

    Args:
        store: gives the cluster's time. By its own slow clock, a node would take an obsolete
            record for a recent one.
        reclaim_age_s: the result of `StorageSettings.tombstone_age_s`, which allows for the drift.
    """

    def __init__(self, store: Store, reclaim_age_s: float) -> None:
        self._time = store.time
        self._age_ms = 1000 * reclaim_age_s - 2 * store.clock.margin_ms

    async def find(
        self, policy: int, copies: Sequence[Copy], voters: Sequence[Replica], needed: int
    ) -> list[Copy] | None:
        """Return the obsolete records, or None if fewer than `needed` voters answer."""
        deleted = await self._find_deleted(policy, copies, voters, needed)
        dependent = [copy for copy in copies if _has_data_elsewhere(copy.record)]
        failed = await _find_failed(policy, dependent, voters, needed)
        if deleted is None or failed is None:
            return None
        return deleted + [copy for copy in failed if copy not in deleted]

    async def _find_deleted(
        self, policy: int, copies: Sequence[Copy], voters: Sequence[Replica], needed: int
    ) -> list[Copy] | None:
        unknown = [one for one in copies if self._is_old(one)]
        heard = 0
        for voter in voters:
            if not unknown:
                break
            try:
                unknown = await _unknown_to(voter, policy, unknown)
            except ReplicaFailedError:
                continue
            heard += 1
        return None if unknown and heard < needed else unknown

    async def may_copy(self, policy: int, copy: Copy, voters: Sequence[Replica]) -> bool:
        """Tell whether a record that `find` kept can be copied to a voter now.

        A majority must answer, some voter must hold the version, and none may have deleted it.
        Otherwise its tombstone could be reclaimed during the copy, or may be reclaimed already.
        The check cannot see an unacknowledged deletion that only an unreachable voter has.
        """
        if not self._is_old(copy):
            return True
        prefix, version = object_prefix(policy, copy.name_hash), copy.record.version_id
        # Holders are read twice, because one may catch up and reclaim the tombstone meanwhile.
        for needed in (majority(len(voters)), 1):
            found: dict[Replica, ObjectRecord | None] = {}
            for voter in voters:
                with suppress(ReplicaFailedError):
                    found[voter] = await voter.read(reads.VERSION, prefix, version)
            held = {voter: one for voter, one in found.items() if one is not None}
            if len(found) < needed or any(_deletes(one, copy.record) for one in held.values()):
                return False
            voters = list(held)
        return bool(voters)

    def _is_old(self, copy: Copy) -> bool:
        return milliseconds(copy.record.changed) < 1000 * self._time.estimate_s() - self._age_ms


async def find_refused_garbage(
    policy: int, refused: Sequence[Copy], voters: Sequence[Replica]
) -> list[Copy]:
    """Return those refused records that were never acknowledged, and that repair does not need."""
    garbage = await _find_failed(policy, refused, voters, len(voters)) or []
    try:
        for voter in voters:
            garbage = [copy for copy in garbage if await _can_do_without(voter, policy, copy)]
    except ReplicaFailedError:
        return []
    return garbage


async def _can_do_without(voter: Replica, policy: int, copy: Copy) -> bool:
    """Return false if a voter has a newer record of the version, or needs this payload.

    A newer record may have replaced an acknowledged one. It will end the refusal when it spreads.
    """
    _, held = await read_bundle(voter, policy, [copy.name_hash])
    ours = copy.record
    for theirs in held:
        if theirs.record.version_id == ours.version_id:
            is_needed = ours.is_data and theirs.is_hollow and is_same_payload(ours, theirs.record)
            return outranks(ours, theirs.record) and not is_needed
    return True


async def _find_failed(
    policy: int, copies: Sequence[Copy], voters: Sequence[Replica], needed: int
) -> list[Copy] | None:
    """Return the records that no voter holds or can have lost, and that outrank some voter's.

    Returns None if fewer than `needed` voters answer.
    """
    suspects = [(copy, False) for copy in copies]
    heard = 0
    for voter in voters:
        if not suspects:
            break
        with suppress(ReplicaFailedError):
            records = await _read_versions(voter, policy, [copy for copy, _ in suspects])
            suspects = [
                (copy, would_win or theirs is None or outranks(copy.record, theirs))
                for (copy, would_win), theirs in zip(suspects, records, strict=True)
                if theirs is None or not _is_same(theirs, copy.record)
            ]
            if suspects:
                try:
                    lost_until = await _read_accepted_loss(voter, policy, suspects[0][0])
                except ReadNotOfferedError:
                    return []  # older releases do not remember a loss
                suspects = [pair for pair in suspects if pair[0].record.changed > lost_until]
            heard += 1
    if suspects and heard < needed:
        return None
    return [copy for copy, would_win in suspects if would_win]


async def _read_accepted_loss(voter: Replica, policy: int, copy: Copy) -> bytes:
    """Return until when a voter may lack writes. Its exact read fails while it is being filled."""
    await voter.read(reads.VERSION, object_prefix(policy, copy.name_hash), copy.record.version_id)
    return await voter.read(reads.ACCEPTED_LOSS)


def _has_data_elsewhere(record: ObjectRecord) -> bool:
    is_coded = record.location.where == Where.FRAGMENTS
    return record.is_data and (is_coded or TIER in record.system or bool(record.parts))


def _is_same(theirs: ObjectRecord, ours: ObjectRecord) -> bool:
    return (theirs.changed, theirs.payload_id) == (ours.changed, ours.payload_id)


async def _unknown_to(voter: Replica, policy: int, copies: Sequence[Copy]) -> list[Copy]:
    pairs = zip(copies, await _read_versions(voter, policy, copies), strict=True)
    return [copy for copy, theirs in pairs if theirs is None or _deletes(theirs, copy.record)]


async def _read_versions(
    voter: Replica, policy: int, copies: Sequence[Copy]
) -> list[ObjectRecord | None]:
    """Return a voter's record of each copy's version."""
    _, theirs = await read_bundle(voter, policy, sorted({one.name_hash for one in copies}))
    bundled = {(one.name_hash, one.record.version_id): one.record for one in theirs}
    records = []
    for copy in copies:
        prefix, version = object_prefix(policy, copy.name_hash), copy.record.version_id
        record = bundled.get((copy.name_hash, version))
        # A bundle may be cut short, and a device without a vote answers it too. This read is exact.
        records.append(record or await voter.read(reads.VERSION, prefix, version))
    return records


def _deletes(theirs: ObjectRecord, ours: ObjectRecord) -> bool:
    return theirs.state == State.TOMBSTONE and outranks(theirs, ours)
