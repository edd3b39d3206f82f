"""Hands on the records that a device holds for other devices.

The device took them while a voter was away, or it was a voter itself before the ring changed. A
name is removed from the device only when every voter holds all of its records. Obsolete records
are removed without being handed on (`storage.replicator.obsolete`).
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from functools import partial

from atoll.branch import Branch
from atoll.concurrency import gather
from atoll.log import get_logger
from atoll.world import DiskError
from storage.device.comparison import (
    BUNDLE_NAMES_MAX,
    NAMES_MAX,
    Copy,
    in_mask,
    range_of,
    ranges_mask,
)
from storage.duties.copying import copy_record
from storage.duties.duty import Duty
from storage.duties.failures import isolate
from storage.model.mutation import Mutation, Outcome, Status
from storage.model.object import Where, object_prefix, outranks
from storage.model.sums import RANGES_SIZE_BYTES, ring_key, subrange_of
from storage.placement.voters import Placement, of_range
from storage.proxy.agreement.quorum import majority
from storage.proxy.garbage import Collector, DeviceRecord, Proof
from storage.proxy.payloads.copying import set_aside
from storage.replica import reads
from storage.replica.interface import Replica, ReplicaFailedError
from storage.replica.local import LocalReplica
from storage.replicator.damage_repair import DAMAGES_A_ROUND
from storage.replicator.obsolete import ObsoleteRecords, find_refused_garbage
from storage.replicator.shares import awaited_ranges, foreign_ranges, group_by_voters
from storage.rpc.bundles import read_bundle
from storage.writer.client import COMMIT_DEADLINE_S, CommitUnknownError, DeviceUnavailableError

GROUPS_AT_ONCE = 8
"""A group of ranges takes many round trips to its voters, and shares no name with another."""
LOGGED_REFUSALS_MAX = 4096
_Send = Callable[[Copy, Replica], Awaitable[bool]]
"""Copies a record to a voter, and returns whether the voter has accepted it."""
_LASTING_REFUSALS = (Status.PROMISED, Status.LOCKED)
"""These may go on indefinitely."""
_RETURNED = Branch("handoff: a name was returned to its voters and removed here")
_OBSOLETE = Branch("handoff: a record whose tombstone may be reclaimed was dropped")
_REFUSED = Branch("handoff: a failed write that a voter keeps refusing was dropped")
log = get_logger()


@dataclass(slots=True)
class ReturnReport:
    """The result of one pass over one device.

    Attributes:
        foreign: names that the device holds for others.
        records_pushed: records copied to voters that lacked them.
        returned: names that were removed from the device.
    """

    foreign: int = 0
    records_pushed: int = 0
    returned: int = 0


class HandoffReturn:
    """Copies what a device should not hold to the devices that should hold it.

    Args:
        placement: the rings.
        replicas: all devices of the cluster.
        local: the device.
        duty: is charged for what is moved.
        collector: removes the records.
    """

    def __init__(
        self,
        placement: Placement,
        replicas: Mapping[int, Replica],
        local: LocalReplica,
        duty: Duty,
        collector: Collector,
    ) -> None:
        self._placement = placement
        self._replicas = replicas
        self._local = local
        self._duty = duty
        self._collector = collector
        self._logged_refusals: set[bytes] = set()

    async def run_once(self, obsolete: ObsoleteRecords | None = None) -> ReturnReport:
        """Hand on all that belongs to other devices. On cancel: the next pass continues.

        Args:
            obsolete: finds the records to drop instead; None if the voters may lack anything.
        """
        report = ReturnReport()

        async def return_group(policy: int, group: tuple[Sequence[int], Sequence[int]]) -> None:
            owners, ranges = group
            item = f"the handoffs starting at range {ranges[0]} of policy {policy}"
            with isolate(item, ReplicaFailedError) as attempt:
                await self._return_ranges(policy, ranges, owners, obsolete, report)
            report.foreign += attempt.has_failed

        for policy in self._placement.policies:
            voters = self._placement.voters_of_objects(policy)
            newcomers = self._placement.newcomers_of_objects(policy)
            foreign = foreign_ranges(self._local.number, voters, newcomers)
            held = await self._local.read(reads.RANGE_DIGESTS, ring_key(policy), foreign)
            groups = group_by_voters(sorted(held), voters)
            await gather(partial(return_group, policy), groups, GROUPS_AT_ONCE)
            # Digests omit damaged records, so the loop above can miss their ranges.
            if damaged := await self._find_damaged_ranges(policy, foreign):
                with isolate(f"the damaged handoffs of policy {policy}", ReplicaFailedError):
                    if obsolete:
                        await self._drop_in_ranges(policy, damaged, obsolete, needs_all=True)
                    await self._return_damaged(policy, damaged, obsolete)
        return report

    async def drop_obsolete(self, obsolete: ObsoleteRecords) -> bool:
        """Drop obsolete records in the ranges that the device is about to vote on.

        Returns:
            Whether it is certain that none is left.
        """
        is_clean = True
        for policy in self._placement.policies:
            voters = self._placement.voters_of_objects(policy)
            newcomers = self._placement.newcomers_of_objects(policy)
            awaited = awaited_ranges(self._local.number, voters, newcomers)
            ranges = await self._find_damaged_ranges(policy, awaited)
            ranges.update(await self._unconfirmed(policy, awaited))
            is_clean &= await self._drop_in_ranges(policy, ranges, obsolete, needs_all=False)
        return is_clean

    async def _drop_in_ranges(
        self, policy: int, ranges: set[int], obsolete: ObsoleteRecords, *, needs_all: bool
    ) -> bool:
        """Drop what all voters, or a majority, show to be obsolete; return whether none is left."""
        is_clean, voters = True, self._placement.voters_of_objects(policy)
        for owners, some in group_by_voters(sorted(ranges), voters):
            others = [self._replicas[one] for one in owners]
            needed = len(others) if needs_all else majority(len(others))
            async with aclosing(self._pages(policy, some)) as pages:
                async for ours in pages:
                    is_clean &= await self._drop(policy, ours, obsolete, others, needed) is not None
        return is_clean

    async def _return_damaged(
        self, policy: int, ranges: set[int], obsolete: ObsoleteRecords | None
    ) -> None:
        """Hand on the damaged records that no voter can repair, since a drain waits for them."""
        voters = self._placement.voters_of_objects(policy)
        for owners, some in group_by_voters(sorted(ranges), voters):
            async with aclosing(self._pages(policy, some)) as pages:
                async for ours in pages:
                    for copy in filter(_is_quarantined, ours):
                        proof = partial(self._push_lost, policy, copy, owners, obsolete)
                        if await self._collect(policy, [copy], proof):
                            log.error(
                                "an object may be lost; none of its voters has an intact copy",
                                object=_path_of(copy),
                                device=self._local.number,
                            )

    async def _push_lost(
        self, policy: int, copy: Copy, voters: Sequence[int], obsolete: ObsoleteRecords | None
    ) -> bool:
        """Copy a record whose payload no voter has; return whether they all have the record.

        It may never have been acknowledged. So it replaces no record, and is copied only to a
        minority, or to the one newcomer of a ring change.
        """
        prefix, others = object_prefix(policy, copy.name_hash), [self._replicas[n] for n in voters]

        async def find_lacking() -> list[Replica] | None:
            """Return the voters without this version; None if one has an intact or older copy."""
            lacking = []
            for voter in others:
                record = await voter.read(reads.VERSION, prefix, copy.record.version_id)
                if record is None:
                    lacking.append(voter)
                    continue
                theirs = copy._replace(record=record)
                if _is_news(copy, theirs):
                    self._log_refusal(copy, "it is damaged, and a voter has an older write")
                    return None
                if not _is_quarantined(theirs):
                    return None
            return lacking

        try:
            if (lacking := await find_lacking()) is None:
                return False
            if len(lacking) > max(1, len(voters) - majority(len(voters))):
                self._log_refusal(copy, "it is damaged, and too few voters have its record")
                return False
            for voter in lacking:
                if obsolete is None or await obsolete.may_copy(policy, copy, others):
                    await copy_record(copy, policy, self._local, voter, self._duty)
            if await find_lacking() != []:
                return False
        except (ReplicaFailedError, DiskError):
            return False  # the next pass tries again
        return await self._pass_on_notes(policy, [copy], voters)

    def _log_refusal(self, copy: Copy, reason: str) -> None:
        """Log each write once, because a drain repeats its pass every few seconds."""
        if copy.record.write_id in self._logged_refusals:
            return
        if len(self._logged_refusals) >= LOGGED_REFUSALS_MAX:
            self._logged_refusals.pop()
        self._logged_refusals.add(copy.record.write_id)
        log.warning(
            "a copy cannot leave its device yet",
            object=_path_of(copy),
            device=self._local.number,
            reason=reason,
        )

    async def _find_damaged_ranges(self, policy: int, mask: bytes) -> set[int]:
        """Return the ranges in a mask that have damaged records, which no digest reveals."""
        if not any(mask):
            return set()
        locate = subrange_of if len(mask) > RANGES_SIZE_BYTES else range_of
        ranges, after = set[int](), b""
        while page := await self._local.read(reads.DAMAGES, after, DAMAGES_A_ROUND):
            ranges.update(locate(one.name_hash) for one in page if one.policy == policy)
            after = page[-1].key
        return {one for one in ranges if in_mask(mask, one)}

    async def _unconfirmed(self, policy: int, mask: bytes) -> list[int]:
        """Return the ranges in which the device has records, and no voter has just the same."""
        ring, voters = ring_key(policy), self._placement.voters_of_objects(policy)
        held = await self._local.read(reads.RANGE_DIGESTS, ring, mask)
        for voter in sorted({one for number in held for one in of_range(voters, number)}):
            shared = [number for number in held if voter in of_range(voters, number)]
            try:
                theirs = await self._replicas[voter].read(
                    reads.RANGE_DIGESTS, ring, ranges_mask(iter(shared))
                )
            except ReplicaFailedError:
                continue
            held = {number: one for number, one in held.items() if theirs.get(number) != one}
        return sorted(held)

    async def _drop(
        self,
        policy: int,
        copies: list[Copy],
        obsolete: ObsoleteRecords | None,
        voters: Sequence[Replica],
        needed: int,
    ) -> list[Copy] | None:
        """Drop the obsolete records; return the others, or None if some may be left."""
        if obsolete is None:
            return copies
        candidates = await obsolete.find(policy, copies, voters, needed)
        if candidates is None:
            return None

        async def are_obsolete() -> bool:
            _OBSOLETE.reached()
            return await obsolete.find(policy, candidates, voters, needed) == candidates

        if await self._collect(policy, candidates, are_obsolete) < len(candidates):
            return None
        return [copy for copy in copies if copy not in candidates]

    async def _pages(self, policy: int, ranges: Sequence[int]) -> AsyncGenerator[list[Copy], None]:
        """Yield the records of some ranges, a bundle of whole names at a time."""
        mask, after = ranges_mask(iter(ranges)), b""
        while True:
            names = await self._local.read(reads.NAMES_OF_RANGES, policy, mask, after)
            hashes = [one.name_hash for one in names]
            while hashes:
                done, ours = await self._local.read(reads.BUNDLE, policy, hashes[:BUNDLE_NAMES_MAX])
                hashes = hashes[max(1, done) :]
                yield ours
            if len(names) < NAMES_MAX:
                return
            after = names[-1].name_hash

    async def _return_ranges(
        self,
        policy: int,
        ranges: Sequence[int],
        voters: Sequence[int],
        obsolete: ObsoleteRecords | None,
        report: ReturnReport,
    ) -> None:
        others, refused = [self._replicas[one] for one in voters], list[Copy]()

        async def send(copy: Copy, voter: Replica) -> bool:
            def note(outcome: Outcome) -> None:
                if outcome.status in _LASTING_REFUSALS:
                    refused.append(copy)

            if obsolete is not None and not await obsolete.may_copy(policy, copy, others):
                return False
            return await copy_record(copy, policy, self._local, voter, self._duty, on_answer=note)

        async with aclosing(self._pages(policy, ranges)) as pages:
            async for ours in pages:
                kept = await self._drop(policy, ours, obsolete, others, len(others))
                if kept is None:
                    report.foreign += len({one.name_hash for one in ours})
                else:
                    await self._return_names(policy, kept, voters, send, report)
                if refused and obsolete is not None:
                    await self._drop_refused(policy, refused, others)
                refused.clear()

    async def _drop_refused(
        self, policy: int, refused: Sequence[Copy], voters: Sequence[Replica]
    ) -> None:
        """Drop the failed writes among these, or a drain might wait for them for ever."""

        async def are_garbage() -> list[bool]:
            garbage = await find_refused_garbage(policy, refused, voters)
            for copy in refused:
                if copy not in garbage:
                    self._log_refusal(copy, "a voter refuses it, but it may still be needed")
            return [copy in garbage for copy in refused]

        if await self._collect(policy, refused, are_garbage):
            _REFUSED.reached()

    async def _return_names(
        self,
        policy: int,
        ours: Sequence[Copy],
        voters: Sequence[int],
        send: _Send,
        report: ReturnReport,
    ) -> None:
        """Copy names to each voter; then remove those that all voters hold."""
        report.foreign += len({copy.name_hash for copy in ours})
        whole: set[bytes] = set()

        async def are_on_all_voters() -> list[bool]:
            whole.update(await self._push_to_all(policy, ours, voters, send, report))
            return [copy.name_hash in whole for copy in ours]

        if await self._collect(policy, ours, are_on_all_voters):
            _RETURNED.reached()
            report.returned += len(whole)

    async def _push_to_all(
        self,
        policy: int,
        ours: Sequence[Copy],
        voters: Sequence[int],
        send: _Send,
        report: ReturnReport,
    ) -> set[bytes]:
        """Copy names to each voter; return those that all voters hold.

        A name goes no further than the first voter that does not get all of it. Otherwise a damaged
        record that was never acknowledged could replace the acknowledged one on a majority.
        """
        whole = {one.name_hash for one in ours}
        for voter in voters:
            try:
                whole = await self._push(policy, ours, self._replicas[voter], send, report)
            except (ReplicaFailedError, DiskError) as error:
                log.info(
                    "cannot return handoff data to a voter; will retry",
                    device=voter,
                    reason=str(error),
                )
                return set()
            ours = [one for one in ours if one.name_hash in whole]
        return whole if await self._pass_on_notes(policy, ours, voters) else set()

    async def _pass_on_notes(
        self, policy: int, copies: Sequence[Copy], voters: Sequence[int]
    ) -> bool:
        """Pass notes about possibly missing rows on to the voters; return whether they have them.

        Without these notes nobody would add the rows: see `storage.proxy.registers.owed_rows`.
        """
        notes: list[Mutation] = []
        for one in copies:
            prefix = object_prefix(policy, one.name_hash)
            note = await self._local.owed_row(prefix, one.record.changed)
            if note is not None:
                notes.append(note)
        for voter in voters if notes else ():
            try:
                await self._replicas[voter].commit(notes, COMMIT_DEADLINE_S)
            except (DeviceUnavailableError, CommitUnknownError) as error:
                log.info(
                    "cannot return handoff data to a voter; will retry",
                    device=voter,
                    reason=str(error),
                )
                return False
        return True

    async def _push(
        self,
        policy: int,
        ours: Sequence[Copy],
        voter: Replica,
        send: _Send,
        report: ReturnReport,
    ) -> set[bytes]:
        """Copy to a voter the records that it lacks; return the names that it holds completely."""
        whole: set[bytes] = set()
        names = sorted({one.name_hash for one in ours})
        while names:  # the voter's bundle may end earlier than ours
            done, theirs = await read_bundle(voter, policy, names)
            answered, names = set(names[: max(1, done)]), names[max(1, done) :]
            copies = [one for one in ours if one.name_hash in answered]
            whole |= await self._push_lacking(policy, copies, theirs, voter, send, report)
        return whole

    async def _push_lacking(
        self,
        policy: int,
        ours: Sequence[Copy],
        theirs: Sequence[Copy],
        voter: Replica,
        send: _Send,
        report: ReturnReport,
    ) -> set[bytes]:
        """Do the work of `_push` for the names in one of the voter's bundles."""
        held = {(one.name_hash, one.record.version_id): one for one in theirs}
        whole = {one.name_hash for one in ours}
        for copy in ours:
            known = held.get((copy.name_hash, copy.record.version_id))
            if known is not None and not known.is_hollow and not _is_news(copy, known):
                continue
            if known is not None and _is_overlooked(known):
                # the voter accepts no other copy until its damaged one has been set aside
                prefix = object_prefix(policy, known.name_hash)
                await set_aside(voter, prefix, known.record.write_id)
                whole.discard(copy.name_hash)
            elif await send(copy, voter):
                report.records_pushed += 1
            else:
                whole.discard(copy.name_hash)
        return whole

    async def _collect(self, policy: int, copies: Sequence[Copy], proof: Proof) -> int:
        """Remove records from the device; return how many are known to be gone."""
        candidates = [
            DeviceRecord(self._local, policy, copy.name_hash, copy.record) for copy in copies
        ]
        try:
            return await self._collector.collect(candidates, proof)
        except (DeviceUnavailableError, CommitUnknownError):
            return 0


def _path_of(copy: Copy) -> str:
    return f"{copy.record.account}/{copy.record.container}/{copy.record.name}"


def _is_quarantined(copy: Copy) -> bool:
    return copy.record.location.where == Where.DAMAGED


def _is_overlooked(copy: Copy) -> bool:
    """Tell whether a device has a damaged payload that it has not noticed yet."""
    return copy.is_hollow and copy.record.location.where == Where.INLINE


def _is_news(ours: Copy, theirs: Copy) -> bool:
    if ours.record.payload_id == theirs.record.payload_id:
        return ours.record.changed > theirs.record.changed
    return outranks(ours.record, theirs.record)
