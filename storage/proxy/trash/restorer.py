"""Finds a missing record, payload or fragment in the trash of any device, and puts it back."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import suppress
from functools import partial

import trio

from atoll.concurrency import gather
from atoll.log import get_logger
from storage.device.payload import PayloadDamagedError
from storage.model.container import ContainerRecord
from storage.model.due import owed_row_key
from storage.model.errors import UnavailableError
from storage.model.features import TRASH
from storage.model.lineage import reissued
from storage.model.mutation import (
    ACCEPTED,
    Authority,
    Mutation,
    OweRow,
    PutObject,
    RestoreFragment,
    RestoreObject,
)
from storage.model.object import ObjectRecord, Where
from storage.model.timestamp import TIMESTAMP_SIZE_BYTES, ZERO, Timestamp
from storage.model.trash import PAGE, TrashEntry
from storage.proxy.agreement.name import Name
from storage.proxy.engine import Engine
from storage.proxy.garbage import Collector, DeviceRecord
from storage.proxy.objects.policy_migration import NameMigration
from storage.proxy.payloads.copying import copy_payload
from storage.proxy.payloads.fanout import FAILURES
from storage.proxy.registers.listing_repair import ListingRepair
from storage.proxy.registers.records import Records
from storage.proxy.system_containers import ensure_container
from storage.proxy.trash.evidence import Evidence, Gap
from storage.replica import reads
from storage.replica.interface import Replica

Entries = Mapping[int, Sequence[TrashEntry]]
"""By device."""
log = get_logger()


class Restorer:
    """Restores from the trash. Each method returns whether it did, and is safe to repeat.

    Another process may have been faster, so a caller looks again in either case. The methods raise
    StoreError if too few devices answer. On cancel: reads and repairs complete what was begun.
    """

    def __init__(self, engine: Engine, records: Records, migration: NameMigration) -> None:
        self._engine = engine
        self._evidence = Evidence(engine, records)
        self._listing_repair = ListingRepair(records)
        self._migration = migration
        self._writes = records.writes
        self._voters = records.context.voters
        self._deadline_s = records.context.settings.write_deadline_s

    async def review(self, entry: TrashEntry) -> bool:
        """Restore an entry that is needed, although nobody has missed it yet."""
        if entry.record is not None:
            gap = await self._evidence.find_gap(entry.record, is_replaced=entry.is_replaced)
            return gap is not None and await self.restore_name(entry.name_hash)
        if entry.fragment is None:
            return False
        write = entry.policy, entry.name_hash, entry.write_id
        lost = await self._evidence.find_lost(*write)
        return lost is not None and await self.restore_fragments(*write)

    async def restore_name(
        self, name_hash: bytes, devices: Collection[int] | None = None, version: bytes | None = None
    ) -> bool:
        """Restore the needed versions of a name that some devices, by default any, have trashed.

        Args:
            version: the only version to consider, because each one costs a read of all records.
        """
        found = await self._search(partial(_entries_of_name, name_hash), devices)
        states = {
            (entry.record.changed, entry.name, entry.is_replaced): (entry, entry.record)
            for entries in found.values()
            for entry in entries
            if entry.record is not None and version in (None, entry.record.version_id)
        }
        has_restored = False
        for state in sorted(states, reverse=True):  # the newest fills the gap of its version
            entry, record = states[state]
            if gap := await self._evidence.find_gap(record, is_replaced=entry.is_replaced):
                has_restored |= await self._fill(gap, entry, record)
        return has_restored

    async def restore_fragments(self, policy: int, name_hash: bytes, payload_id: bytes) -> bool:
        """Restore the fragments of a payload that is in use, and would be lost without them."""
        groups = _fragment_groups(await self._search_write(payload_id))
        lost = await self._evidence.find_lost(policy, name_hash, payload_id) if groups else None
        if lost is None or not await self._send(groups):
            return False
        _report("fragments", lost)
        return True

    async def _fill(self, gap: Gap, entry: TrashEntry, record: ObjectRecord) -> bool:
        names = record.account, record.container, record.name
        container = gap.container or await ensure_container(self._engine, *names[:2], entry.policy)
        is_reissued = entry.is_replaced and gap.damaged is None
        record = gap.damaged or record  # it may have been amended since the copy was trashed
        if is_reissued:
            # Only the inferred deletion is outranked: whatever a client writes after it still wins.
            later = int.from_bytes(max(gap.deleted, record.changed)) + 1
            record = reissued(record, Timestamp(later.to_bytes(TIMESTAMP_SIZE_BYTES)))
            record = record._replace(container_id=container.id)
        name = self._writes.name_of(names, entry.policy)
        is_listed = container.versioned_since != ZERO
        holders = await self._put_back(
            name, RestoreObject(name.policy, name.hash, record, is_listed)
        )
        if not holders:
            return False
        _report("payload" if gap.damaged else "record", record)
        if container.policy != name.policy:
            await self._move(name, container, record, holders, is_listed=is_listed)
        if is_reissued:
            await self._listing_repair.relist(
                container, record.name, [record.created], record.changed
            )
        return True

    async def _put_back(self, name: Name, restore: RestoreObject) -> list[int]:
        """Bring a record back to its voters; return the devices that restored their copy."""
        record = restore.record
        found = await self._search_write(record.payload_id)
        await self._send(_fragment_groups(found))
        copies = {n: one.record for n, some in found.items() for one in some if one.record}
        names = record.account, record.container, record.container_id, record.name
        note = OweRow(owed_row_key(name.prefix, record.changed), *names, record.created)
        holders = await self._send([(device, [restore, note]) for device in sorted(copies)])
        if holders:
            copy = record._replace(location=copies[holders[0]].location)
            lacking = [device for device in name.voters if device not in holders]
            clear = restore._replace(is_restored_elsewhere=True)
            with suppress(UnavailableError):  # a tombstone that stays causes another restore
                await self._send([(device, [clear, note]) for device in lacking])
            await gather(partial(self._copy, name, copy, holders[0]), lacking)
        return holders

    async def _copy(self, name: Name, record: ObjectRecord, holder: int, voter: int) -> None:
        source, target = self._voters.replicas[holder], self._voters.replicas[voter]
        put = PutObject(name.policy, name.hash, record, authority=Authority.MAJORITY)
        with suppress(*FAILURES, FileNotFoundError, PayloadDamagedError):  # left to the replicator
            if record.location.where == Where.INLINE:
                put = put._replace(payload=await source.inline_payload(record))
            elif record.location.where == Where.FILE:
                location = await copy_payload(name.prefix, record, source, target)
                if location is None:
                    return
                put = put._replace(record=record._replace(location=location))
            await target.take([put], self._deadline_s)

    async def _move(
        self,
        old: Name,
        container: ContainerRecord,
        record: ObjectRecord,
        holders: Sequence[int],
        *,
        is_listed: bool,
    ) -> None:
        """Copy a restored record to its container's policy; the original returns to the trash."""
        new = self._writes.target(container, record.name)
        originals = [
            DeviceRecord(self._voters.replicas[device], old.policy, old.hash, record)
            for device in sorted({*holders, *old.voters})
        ]
        try:
            await self._migration.copy(old, new, record, None, is_listed=is_listed)
        finally:  # also after a failure, because the next attempt looks only in the trash
            with trio.move_on_after(self._deadline_s, shield=True), suppress(*FAILURES):
                await Collector(self._engine).delete_proven(originals, is_inferred=True)

    async def _search(
        self,
        read: Callable[[Replica], Awaitable[list[TrashEntry]]],
        devices: Collection[int] | None = None,
    ) -> Entries:
        if not self._engine.features.is_active(TRASH):
            return {}
        if devices is None:
            devices = [n for n, replica in self._voters.replicas.items() if replica.is_reachable]
        return await self._voters.read_each(read, devices)

    async def _search_write(self, payload_id: bytes) -> Entries:
        return await self._search(lambda replica: replica.read(reads.TRASH_OF_WRITE, payload_id))

    async def _send(self, groups: Sequence[tuple[int, list[Mutation]]]) -> list[int]:
        """Send groups to their devices; return those that accepted."""
        accepted: list[int] = []
        failures: list[Exception] = []

        async def send(item: tuple[int, list[Mutation]]) -> None:
            device, group = item
            try:
                outcomes = await self._voters.replicas[device].take(group, self._deadline_s)
            except FAILURES as error:
                failures.append(error)
            else:
                if outcomes[0] == ACCEPTED:
                    accepted.append(device)

        await gather(send, groups)
        if failures and not accepted:
            raise UnavailableError(f"cannot restore from the trash: {failures[0]}")
        return accepted


async def _entries_of_name(name_hash: bytes, replica: Replica) -> list[TrashEntry]:
    entries: list[TrashEntry] = []
    while True:
        after = entries[-1].name_key if entries else b""
        entries += (page := await replica.read(reads.TRASH_OF_NAME, name_hash, after))
        if len(page) < PAGE:
            return entries


def _fragment_groups(found: Entries) -> list[tuple[int, list[Mutation]]]:
    return [
        (device, [RestoreFragment(entry.name)])
        for device, entries in found.items()
        for entry in entries
        if entry.fragment is not None
    ]


def _report(kind: str, record: ObjectRecord) -> None:
    log.error(
        "needed data was deleted as garbage, and restored from the trash; please report this bug",
        kind=kind,
        account=record.account,
        container=record.container,
        object=record.name,
    )
