"""Copies the records of objects without an intact payload to a device that is being filled.

Digests omit damaged records, so no comparison finds them. If new voters lacked them, a lost object
would look like a deleted one, and nobody would learn of the loss.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass

from atoll.log import get_logger
from storage.device.comparison import Copy
from storage.device.ledger import Damage
from storage.duties.copying import copy_record
from storage.duties.duty import Duty
from storage.model.mutation import Authority
from storage.model.object import ObjectRecord, Where, object_prefix, outranks
from storage.placement.voters import Placement, of_hash
from storage.proxy.agreement.quorum import majority
from storage.replica import reads
from storage.replica.interface import Replica, ReplicaFailedError
from storage.replica.local import LocalReplica
from storage.replicator.damage_repair import DAMAGES_A_ROUND
from storage.rpc.bundles import read_bundle

log = get_logger()


@dataclass(slots=True)
class LostRecords:
    """One pass over the damaged records of a device's peers.

    Attributes:
        peers: the filled peers of the device.
        silent: peers that did not answer; the pass skips them, and adds those that fail.
        is_settled: tells whether a timestamp is old enough. More recent writes are skipped, because
            they may still be withdrawn or get their payload.
    """

    placement: Placement
    peers: Mapping[int, Replica]
    local: LocalReplica
    duty: Duty
    silent: set[int]
    is_settled: Callable[[bytes], bool]

    async def pull(self) -> int:
        """Copy what is damaged on a majority; return how many records the device did not store.

        The peers' lists are merged, so that a straggler's backlog costs no request per record.
        """
        failed, after, unfinished = 0, b"", list(self.peers)
        while pages := await self._read_pages(unfinished, after):
            ends = [page[-1].key for page in pages.values()]
            full = [page[-1].key for page in pages.values() if len(page) == DAMAGES_A_ROUND]
            after, unfinished = min(full, default=max(ends)), list(pages) if full else []
            holders: dict[Damage, set[int]] = {}
            for number, page in pages.items():
                for damage in page:
                    if damage.key <= after:
                        holders.setdefault(damage, set()).add(number)
            for damage, numbers in holders.items():
                voters = self._old_voters(damage)
                if voters and len(numbers.intersection(voters)) >= majority(len(voters)):
                    failed += not await self._copy_if_lost(damage, voters)
        return failed

    async def _read_pages(self, numbers: Iterable[int], after: bytes) -> dict[int, list[Damage]]:
        pages: dict[int, list[Damage]] = {}
        for number in sorted(set(numbers) - self.silent):
            try:
                if page := await self.peers[number].read(reads.DAMAGES, after, DAMAGES_A_ROUND):
                    pages[number] = page
            except ReplicaFailedError as error:
                self.silent.add(number)
                log.warning("cannot list damaged records", device=number, reason=str(error))
        return pages

    def _old_voters(self, damage: Damage) -> list[int]:
        """Return the voters from which the device is filled with this name, if it is."""
        if damage.policy not in self.placement.policies:
            return []
        own = self.local.number
        voters = of_hash(self.placement.voters_of_objects(damage.policy), damage.name_hash)
        arrivals = of_hash(self.placement.arrivals_of_objects(damage.policy), damage.name_hash)
        if own in arrivals or (own in voters and not self.local.is_filled):
            return [number for number in voters if number != own and number not in arrivals]
        return []

    async def _copy_if_lost(self, damage: Damage, voters: Sequence[int]) -> bool:
        """Return false if the device needs the record and has not stored it."""
        records = await self._read_versions(damage, voters)
        for number, record in records.items():
            current = [other for other in records.values() if not outranks(record, other)]
            is_lost = all(
                other.location.where == Where.DAMAGED and other.write_id == record.write_id
                for other in current
            )
            has_majority = len(current) >= majority(len(voters))
            if is_lost and has_majority and self.is_settled(record.changed):
                # A replaced disk was a voter too, and may never have accepted this write.
                is_decided = len(current) >= majority(len(voters) + (not self.local.is_filled))
                if not await self._needs(damage, record, is_decided):
                    return True
                copy, source = Copy(damage.name_hash, record, None), self.peers[number]
                await copy_record(
                    copy, damage.policy, source, self.local, self.duty, Authority.MAJORITY
                )
                return not await self._needs(damage, record, is_decided)
        return True

    async def _read_versions(
        self, damage: Damage, voters: Sequence[int]
    ) -> dict[int, ObjectRecord]:
        prefix = object_prefix(damage.policy, damage.name_hash)
        records: dict[int, ObjectRecord] = {}
        for number in voters:
            if number in self.peers and number not in self.silent:
                try:
                    record = await self.peers[number].read(reads.VERSION, prefix, damage.version_id)
                except ReplicaFailedError:
                    self.silent.add(number)
                    continue
                if record is not None:
                    records[number] = record
        return records

    async def _needs(self, damage: Damage, record: ObjectRecord, is_decided: bool) -> bool:
        """Return whether the device lacks a record. Only a decided one may displace a payload."""
        # A device without a vote refuses to read a single version.
        _, copies = await read_bundle(self.local, damage.policy, [damage.name_hash])
        own = next(
            (one.record for one in copies if one.record.version_id == damage.version_id), None
        )
        if own is None:
            return True
        if own.changed >= record.changed or not outranks(record, own):
            return False
        if own.write_id == record.write_id:
            return own.location.where == Where.DAMAGED
        return is_decided
