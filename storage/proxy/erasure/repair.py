"""Repairs the fragments of one write: restores missing ones, removes those that no record names.

Only records say whether a write counts, and only voters have records. Fragments are removed in two
cases. Either a majority of the voters holds something later than their write, or every voter
answers that it does not know the write and no request can be that old. If a single voter holds the
record, a reader may still bring it to a majority, so the fragments stay. A ring change does not
wait for that decision, but has such fragments relocated.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from enum import Enum
from functools import partial
from typing import Protocol

import trio

from atoll.branch import Branch
from atoll.cluster_time import ClusterTime
from atoll.log import get_logger
from storage.model.errors import UnavailableError
from storage.model.fragments import (
    FRAGMENT_VERSION,
    Fragment,
    FragmentDebt,
    FragmentMap,
    Layout,
    file_name,
    map_of,
)
from storage.model.object import TIER, ObjectRecord, describe_payload, object_prefix, outranks
from storage.model.timestamp import milliseconds, seconds
from storage.model.trash import is_inferred
from storage.placement.epochs import Epochs
from storage.placement.voters import Placement
from storage.proxy.agreement.name import Name
from storage.proxy.agreement.quorum import majority
from storage.proxy.agreement.voters import Voters
from storage.proxy.erasure.copying import copy_fragment
from storage.proxy.erasure.reading import FragmentReader, RestoreFragments, TooFewFragmentsError
from storage.proxy.garbage import DeviceFragments, OrphanCollector
from storage.proxy.payloads.fanout import FAILURES
from storage.replica import reads
from storage.replica.fragment_upload import publish_fragment
from storage.replica.interface import ReplicaFailedError, Upload, UploadMode
from storage.replica.local import LocalReplica

_MADE_AGAIN = Branch("fragments: a missing one was made again")
_ON_HANDOFF = Branch("fragments: one was put on a handoff, for its own device is away")
RESENDS_MAX = 16
"""How many times a writer may send its record again, each time waiting for a device's deadline."""
_RETURNED = Branch("fragments: one was brought back from a handoff")
_DROPPED = Branch("fragments: those of a write that nothing names were removed")
_RELOCATED = Branch("fragments: one of an undecided write was moved for a ring change")
_LOST = Branch("fragments: too few are left to make the missing ones again")
log = get_logger()


class Pace(Protocol):
    """Keeps background work within its budget."""

    async def spend(self, size_bytes: int) -> None:
        """Wait until this many bytes may be moved."""


class Finding(Enum):
    """The state in which a repair left the fragments of a write."""

    WHOLE = "whole"
    """Every fragment is on some device."""
    SHORT = "short"
    """At least one fragment is missing and cannot be restored now."""
    LOST = "lost"
    """The devices that answer, which include all of its own, have too few fragments."""
    DROPPED = "dropped"
    """No record names the write, so its fragments were removed."""
    UNSETTLED = "unsettled"
    """It is not known yet whether the write counts, or its record turned out to be outdated."""
    UNREFERENCED = "unreferenced"
    """No voter has a record of the write, but it is too young for its fragments to be removed."""
    ORPHANED = "orphaned"
    """No voter has a record of the write. Its fragments are removed if that still holds later."""


class Repairs:
    """Repairs the fragments of single writes.

    Args:
        time: tells the age of a write, even if a clock is wrong.
        placement: the rings.
        voters: the devices.
        collector: removes fragments.
        deadline_s: for a device's answer to a write.
        pace: limits the bytes that are moved.
        epochs: tracks which rings the requests of this process use.
        restore: looks for the fragments of a lost payload in the trash.

    Attributes:
        made: fragments restored so far.
    """

    def __init__(
        self,
        time: ClusterTime,
        placement: Placement,
        voters: Voters,
        *,
        collector: OrphanCollector,
        deadline_s: float,
        pace: Pace,
        epochs: Epochs | None = None,
        restore: RestoreFragments | None = None,
    ) -> None:
        self._restore = restore
        self._epochs = epochs or Epochs()
        self._time = time
        self._placement = placement
        self._voters = voters
        self.collector = collector
        self._resend_ms_max = 1000 * RESENDS_MAX * deadline_s
        self._deadline_s = deadline_s
        self._pace = pace
        self.made = self.made_bytes = 0

    async def settle(self, debt: FragmentDebt) -> Finding:
        """Find out whether a write counts, then repair or remove its fragments. Safe to repeat.

        On cancel: a later call does the rest.
        """
        if self._placement.erasure(debt.policy) is None:
            return Finding.UNSETTLED  # its ring has not arrived here yet
        # Both ages are taken first: the voters' answers are final only if the writer had ended.
        may_resend = bool(debt.created) and not self._is_older(debt.created, self._resend_ms_max)
        has_ended = self.collector.is_abandoned(seconds(debt.write_id))
        if debt.is_of_replaced and may_resend:
            return Finding.UNSETTLED  # its writer may send the record again, with a new timestamp
        try:
            voters, found = await self._read_records(debt)
        except UnavailableError:
            return Finding.UNSETTLED
        holders = _records_of_write(found, debt.write_id)
        needed = majority(len(voters))
        if len(holders) >= needed:
            return await self.repair(debt.prefix, holders[0], also=debt.devices)
        may_return = len(found) < len(voters) and self._may_return(debt, found, needed)
        if _is_replaced(debt, found, holders, len(voters)) and not may_resend and not may_return:
            await self._drop_replaced(debt, found)
            return Finding.DROPPED
        if holders or len(found) < len(voters):
            return Finding.UNSETTLED
        return await self._drop_orphan(debt) if has_ended else Finding.UNREFERENCED

    async def _drop_replaced(
        self, debt: FragmentDebt, found: Mapping[int, Sequence[ObjectRecord]]
    ) -> None:
        """Remove a write's fragments. A device that is away finds its own in a later sweep."""
        _DROPPED.reached()
        own = self._placement.fragments(debt.policy, debt.name_hash)
        candidates = self._candidates(debt, {*own, *debt.devices})
        # The fragments follow their record, if that went to the trash.
        was_inferred = any(is_inferred(record) for records in found.values() for record in records)
        with suppress(*FAILURES):
            await self.collector.delete_proven(candidates, is_inferred=was_inferred)

    async def _drop_orphan(self, debt: FragmentDebt) -> Finding:
        """Hand the fragments of an abandoned write to the collector.

        Two kinds do not wait there: misplaced fragments, for which a ring change may be waiting,
        and remains that are too few to be read.
        """
        own = self._placement.fragments(debt.policy, debt.name_hash)
        known = await self._known(debt.prefix, debt.write_id, {*own, *debt.devices})
        stored = [(device, fragment) for device in sorted(known) for fragment in known[device]]
        is_unreadable = known.keys() >= set(own) and all(
            len(stored) < fragment.layout.data_count for _, fragment in stored
        )
        now: list[DeviceFragments] = []
        later: list[DeviceFragments] = []
        for device, fragment in stored:
            is_urgent = is_unreadable or own[fragment.number] != device
            (now if is_urgent else later).extend(self._candidates(debt, {device}, fragment.number))
        proof = partial(self._is_unknown, debt)
        with suppress(*FAILURES):
            if await self.collector.collect(now, proof) < len(now):
                return Finding.UNSETTLED
        self.collector.collect_later(f"fragments {debt.key.hex()}", later, proof)
        return Finding.ORPHANED if later else Finding.DROPPED

    async def _is_unknown(self, debt: FragmentDebt) -> bool:
        """Return whether every voter answers that it has no record of a write."""
        try:
            voters, found = await self._read_records(debt)
        except UnavailableError:
            return False
        return len(found) == len(voters) and not _records_of_write(found, debt.write_id)

    def _candidates(
        self, debt: FragmentDebt, devices: set[int], number: int | None = None
    ) -> list[DeviceFragments]:
        replicas = self._voters.replicas
        return [
            DeviceFragments(replicas[device], debt.policy, debt.name_hash, debt.write_id, number)
            for device in sorted(devices & replicas.keys())
        ]

    async def _read_records(
        self, debt: FragmentDebt
    ) -> tuple[Sequence[int], Mapping[int, Sequence[ObjectRecord]]]:
        """Return the voters of a write, and the records of those that answer: a majority."""
        with self._epochs.request():
            voters = self._placement.object(debt.policy, debt.name_hash)
            return voters, await self._voters.read(
                voters, lambda replica: replica.read(reads.RECORDS, debt.prefix), everyone=True
            )

    async def _is_superseded(self, prefix: bytes, record: ObjectRecord) -> bool:
        """Return whether a majority confirms that a record was deleted or replaced."""
        debt = _debt_of_record(prefix, record)
        try:
            voters, found = await self._read_records(debt)
        except UnavailableError:
            return False
        holders = [record, *_records_of_write(found, record.payload_id)]
        successors = [_successors(records, debt, holders) for records in found.values()]
        return sum(map(bool, successors)) >= majority(len(voters))

    def _may_return(
        self, debt: FragmentDebt, found: Mapping[int, Sequence[ObjectRecord]], needed: int
    ) -> bool:
        """Return whether a silent voter may hold a replaced write with a timestamp that wins.

        Its writer or a round may have sent it again. That is harmless only if a majority holds one
        and the same successor, which is newer than the writer's last attempt.
        """
        if not debt.is_null:
            return False  # the deletion of any other version wins, whatever the timestamps
        last_attempt_ms = milliseconds(debt.created) + self._resend_ms_max
        copies = Counter(
            record.changed for records in found.values() for record in records if record.is_null
        )
        return not any(
            count >= needed and milliseconds(changed) > last_attempt_ms
            for changed, count in copies.items()
        )

    async def repair(
        self,
        prefix: bytes,
        record: ObjectRecord,
        *,
        also: Collection[int] = (),
        gone: Collection[int] | None = None,
    ) -> Finding:
        """Ensure that each fragment of a payload is on its device. Safe to repeat.

        A missing fragment is restored on its own device, or on a handoff if that device is gone.
        Copies elsewhere, also damaged ones, are removed once the fragment is on its own device.

        Args:
            record: names the fragments.
            also: devices that may have some, besides those of the ring and the record.
            gone: devices that handoffs may replace; by default all that do not answer.
        """
        fragments = map_of(record)
        if fragments is None:
            return Finding.WHOLE
        name, epoch = self._name(prefix), self._epochs.current
        own = self._placement.fragments(name.policy, name.hash)
        taken = {number for number in fragments.devices if number is not None}
        known = await self._known(prefix, record.payload_id, taken.union(own, also))
        numbers = range(len(fragments.devices))
        if any(not _holders(known, number) for number in numbers):
            others = self._placement.handoffs(name.policy, name.hash)[: len(own)]
            known |= await self._known(prefix, record.payload_id, set(others) - known.keys())
            # The record may name devices that are being drained; those are the last choice.
            known = dict(sorted(known.items(), key=lambda item: item[0] not in others))
        targets = _targets(own, known, gone)
        made = await self._make(name, record, fragments, targets)
        debt, duplicates = _debt_of_record(prefix, record), []
        for number, device in enumerate(own):
            if device in _holders(known, number) or (number in made and targets[number] == device):
                duplicates += self._candidates(debt, _copies(known, number) - {device}, number)
        await self._remove_duplicates(duplicates, epoch)
        count = sum(bool(number in made or _holders(known, number)) for number in numbers)
        if count < fragments.data_count and known.keys() >= set(own):
            if self._restore is not None:
                with suppress(UnavailableError), self._epochs.request():
                    if await self._restore(name.policy, name.hash, record.payload_id):
                        return Finding.SHORT  # the next repair completes them
            # The record may come from a voter that missed a change, or from before the change.
            return Finding.UNSETTLED if await self._is_superseded(prefix, record) else Finding.LOST
        return Finding.WHOLE if count == len(numbers) else Finding.SHORT

    async def relocate(self, fragment: Fragment, source: LocalReplica, finding: Finding) -> bool:
        """Move a fragment to its own device, whether or not its write counts; return if it went.

        Readers also ask that device, so a record that arrives later still finds the fragment.

        On cancel: it is on one of the two devices, or on both.

        Args:
            finding: what `settle` has just returned for the write.
        """
        debt, epoch = debt_of(fragment, source.number), self._epochs.current
        target = self._placement.fragments(debt.policy, debt.name_hash)[fragment.number]
        if target == source.number:
            return False
        known = await self._known(debt.prefix, debt.write_id, {target})
        if target not in known:
            return False
        copies = self._candidates(debt, {source.number}, fragment.number)
        with suppress(*FAILURES):
            if fragment.is_damaged and finding is Finding.LOST:
                return await self._drop_damaged_entry(fragment, source)
            if fragment.is_damaged:  # it has no data to lose
                return bool(await self.collector.collect(copies, partial(self._is_unknown, debt)))
            if target in _holders(known, fragment.number) or await copy_fragment(
                fragment, source, self._voters.replicas[target], self._spend_copy, self._deadline_s
            ):
                _RELOCATED.reached()
                return await self._remove_duplicates(copies, epoch)
        return False

    async def _drop_damaged_entry(self, fragment: Fragment, source: LocalReplica) -> bool:
        """Remove the index entry of a lost object's damaged fragment; return whether it went.

        Its file stays in quarantine, and describes itself for a rescue without the index.
        """
        debt = debt_of(fragment, source.number)
        try:
            voters, records = await self._read_records(debt)
        except UnavailableError:
            return False
        holders = _records_of_write(records, debt.write_id)

        async def is_redundant() -> bool:
            entries = await source.read(reads.FRAGMENTS, debt.prefix, debt.write_id)
            return fragment in entries and len(holders) >= majority(len(voters))

        candidates = self._candidates(debt, {source.number}, fragment.number)
        if not await self.collector.collect(candidates, is_redundant):
            return False
        log.error(
            "an object may be lost; its damaged fragment stays in the device's quarantine",
            object=f"{holders[0].account}/{holders[0].container}/{holders[0].name}",
            device=source.number,
        )
        return True

    async def _spend_copy(self, size_bytes: int) -> None:
        self.made_bytes += size_bytes
        await self._pace.spend(size_bytes)

    async def _remove_duplicates(self, duplicates: Sequence[DeviceFragments], epoch: int) -> bool:
        """Remove second copies, unless a node with other rings may be removing the first ones.

        Returns:
            Whether any were removed. The sweep at the end of the ring change removes what stays.
        """

        async def are_rings_unchanged() -> bool:
            return epoch == self._epochs.current and not self._placement.is_changing

        with self._epochs.request(), suppress(*FAILURES):
            if await self.collector.collect(duplicates, are_rings_unchanged):
                _RETURNED.reached()
                return True
        return False

    async def _make(
        self,
        name: Name,
        record: ObjectRecord,
        fragments: FragmentMap,
        targets: Mapping[int, int],
    ) -> set[int]:
        """Restore fragments on devices; return the numbers of those that succeeded."""
        if not targets:
            return set()
        layout = fragments.layout(record.stored_size_bytes)
        reader = FragmentReader(
            self._placement, self._voters, name, record.payload_id, fragments, layout
        )
        uploads: dict[int, Upload] = {}
        try:
            for number, device in targets.items():
                upload = await self._begin(record.payload_id, number, device)
                if upload is not None:
                    uploads[number] = upload
            await self._fill(reader, layout, uploads)
            made = await self._publish(name, record, layout, targets, uploads)
        except TooFewFragmentsError:
            _LOST.reached()
            return set()
        finally:
            reader.close()
            for upload in uploads.values():
                upload.abandon()
        self.made += len(made)
        return made

    async def _begin(self, write_id: bytes, number: int, device: int) -> Upload | None:
        """Begin a fragment's file. Publishing it replaces the remains of an earlier attempt.

        Nothing may be removed here: another keeper may just have moved the only copy to the device.
        """
        try:
            replica = self._voters.replicas[device]
            return await replica.create_payload(file_name(write_id, number), UploadMode.UNCACHED)
        except FAILURES:
            return None

    async def _fill(
        self, reader: FragmentReader, layout: Layout, uploads: dict[int, Upload]
    ) -> None:
        """Compute the pieces of each segment and append them; skip devices that fail."""
        for segment in range(layout.segments):
            numbers = list(uploads)
            if not numbers:
                return
            pieces = await reader.pieces(segment, numbers)
            for number, piece in zip(numbers, pieces, strict=True):
                try:
                    await uploads[number].write(piece)
                except FAILURES:
                    uploads.pop(number).abandon()
            self.made_bytes += len(uploads) * layout.piece_bytes_of(segment)
            moved = layout.data_count + len(numbers)
            await self._pace.spend(moved * layout.piece_bytes_of(segment))

    async def _publish(
        self,
        name: Name,
        record: ObjectRecord,
        layout: Layout,
        targets: Mapping[int, int],
        uploads: Mapping[int, Upload],
    ) -> set[int]:
        made: set[int] = set()
        description = describe_payload(name.prefix, record)
        for number, upload in uploads.items():
            device = self._voters.replicas[targets[number]]
            fragment = Fragment(
                FRAGMENT_VERSION, name.policy, name.hash, record.payload_id, number, *layout
            )
            try:
                await publish_fragment(device, upload, fragment, description, self._deadline_s)
            except (*FAILURES, FileExistsError):  # another keeper was faster
                continue
            _MADE_AGAIN.reached()
            made.add(number)
        return made

    async def _known(
        self, prefix: bytes, write_id: bytes, devices: Collection[int]
    ) -> dict[int, list[Fragment]]:
        """Return the fragments of a write by device; devices that do not answer are left out."""
        known: dict[int, list[Fragment]] = {}

        async def ask(device: int) -> None:
            replica = self._voters.replicas.get(device)
            if replica is None:
                return
            try:
                known[device] = await replica.read(reads.FRAGMENTS, prefix, write_id)
            except ReplicaFailedError:
                return

        async with trio.open_nursery() as nursery:
            for device in devices:
                nursery.start_soon(ask, device)
        return known

    def _name(self, prefix: bytes) -> Name:
        policy, name_hash = int.from_bytes(prefix[:2]), prefix[2:]
        return Name(policy, name_hash, self._placement.object(policy, name_hash))

    def _is_older(self, timestamp: bytes, age_ms: float) -> bool:
        return self._time.is_older(seconds(timestamp), age_ms / 1000)


def debt_of(fragment: Fragment, device: int) -> FragmentDebt:
    """Return a debt for a fragment that needs attention, but for which no device has a debt."""
    prefix = object_prefix(fragment.policy, fragment.name_hash)
    return FragmentDebt(prefix + fragment.write_id, b"", b"", is_null=False, devices=(device,))


def _debt_of_record(prefix: bytes, record: ObjectRecord) -> FragmentDebt:
    return FragmentDebt(prefix + record.payload_id, b"", record.created, record.is_null, ())


def _records_of_write(
    found: Mapping[int, Sequence[ObjectRecord]], write_id: bytes
) -> list[ObjectRecord]:
    """Return the voters' visible records of a write; they differ if it was sent again."""
    return [
        record
        for records in found.values()
        for record in records
        if record.payload_id == write_id and record.is_visible
    ]


def _is_replaced(
    debt: FragmentDebt,
    found: Mapping[int, Sequence[ObjectRecord]],
    holders: Sequence[ObjectRecord],
    voter_count: int,
) -> bool:
    """Return whether a write was replaced for good.

    While any voter may still hold its record, a majority must have one and the same successor.
    Different ones may be failed writes, which a change of that record's metadata can supersede.
    """
    successors = [_successors(records, debt, holders) for records in found.values()]
    if len(found) == voter_count and not holders:
        return sum(map(bool, successors)) >= majority(voter_count)
    copies = Counter(changed for timestamps in successors for changed in timestamps)
    return max(copies.values(), default=0) >= majority(voter_count)


def _successors(
    records: Iterable[ObjectRecord], debt: FragmentDebt, holders: Sequence[ObjectRecord]
) -> set[bytes]:
    """Return the timestamps of a voter's records that came after a write.

    That is its deletion, a newer null version, or its transition to another storage policy.

    Args:
        holders: the write's own records. If it was sent again, they are newer than the debt.
    """
    if not debt.created:
        return set()
    return {
        record.changed
        for record in records
        if all(outranks(record, holder) for holder in holders)
        if (record.is_null and debt.is_null and record.created > debt.created)
        or (record.payload_id == debt.write_id and not record.is_visible)
        or (record.created == debt.created and TIER in record.system)
    }


def _whole(fragments: Iterable[Fragment]) -> list[int]:
    """Return the numbers of the undamaged fragments."""
    return [fragment.number for fragment in fragments if not fragment.is_damaged]


def _holders(known: Mapping[int, list[Fragment]], number: int) -> set[int]:
    """Return the devices that have a fragment undamaged."""
    return {device for device, fragments in known.items() if number in _whole(fragments)}


def _copies(known: Mapping[int, list[Fragment]], number: int) -> set[int]:
    """Return the devices that have an entry for a fragment, damaged or not."""
    return {device for device, held in known.items() if any(one.number == number for one in held)}


def _targets(
    own: Sequence[int], known: Mapping[int, list[Fragment]], gone: Collection[int] | None
) -> dict[int, int]:
    """Decide which fragments to restore, and on which devices.

    Args:
        own: the devices that the ring names, by number of the fragment.
        known: what each device that answers has; earlier ones are preferred as handoffs.
        gone: see `Repairs.repair`.
    """
    free = [device for device in known if device not in own and not _whole(known[device])]
    targets: dict[int, int] = {}
    for number, device in enumerate(own):
        holders = _holders(known, number)
        if device in known:
            if device not in holders:
                targets[number] = device
        elif not holders and free and (gone is None or device in gone):
            _ON_HANDOFF.reached()
            targets[number] = free.pop(0)
    return targets
