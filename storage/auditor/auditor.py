"""The auditor: reads everything a device holds, and checks it against the device's own sums.

- It reads and verifies every payload and every fragment, and quarantines damaged ones. Packed
  ones are read pack by pack (`storage.auditor.pack_audit`).
- The checksums of all entries of a range must add up to the checksum that is stored for the range.
  If they do not, the index has lost a part of its tree, and the auditor fails the device.
- The directory and the summary of each name must match its records.
- The rows of each container, of its versions, and of each account must add up to their counters.
- Entries in the tables of due work and of debts must have valid checksums.

A record whose own checksum is wrong is only counted: reads refuse it, a peer can replace it, and
the rest of the device is good. Entries with valid checksums that do not fit together mean that a
page of the index is wrong. The ledger stores, for each range, when it was last verified. An audit
reads the oldest ranges first, so it continues where an earlier one ended, however long a pass
takes.
"""

from __future__ import annotations

import math
from bisect import bisect_left
from dataclasses import dataclass, field
from functools import partial
from itertools import islice

import trio

from atoll.world import DiskError, UnreadableError, World, wall_s
from storage.auditor.collection_audit import audit_collections
from storage.auditor.dates import CHECKSUM_ONLY_TABLES, KINDS, TABLES, oldest_first, read_dates
from storage.auditor.pack_audit import BATCH_BYTES, PackAudit, next_used_range, range_of_pack
from storage.auditor.range_audit import next_used, read_range
from storage.device import pack_index
from storage.device.folder import DeviceFolder
from storage.device.ledger import PACKS, PROOFS, UNSOUND, encode_proofs
from storage.device.pack_index import find_place, read_state
from storage.device.packed_snapshot import PackedSnapshot, read_inline
from storage.device.payload import LOOK_BLOCKS, PayloadDamagedError, PayloadReader
from storage.device.references import Reference
from storage.duties.duty import Duty
from storage.duties.failures import isolate
from storage.model.blocks import BLOCK_SIZE_BYTES
from storage.model.checksum import DamagedError, has_valid_checksum
from storage.model.collections import Collections
from storage.model.fragments import TABLE as FRAGMENTS_TABLE
from storage.model.fragments import Fragment
from storage.model.index import Index, IndexCorruptedError, IndexFailedError, lookup, prove_absent
from storage.model.mutation import MarkDamaged, MarkFragmentDamaged, Mutation, Prove
from storage.model.object import (
    POLICY_SIZE_BYTES,
    TABLE,
    ObjectRecord,
    Where,
)
from storage.model.versions import find_write
from storage.replica.interface import Replica
from storage.writer.client import COMMIT_DEADLINE_S, CommitUnknownError, DeviceUnavailableError

ENTRIES_A_SNAPSHOT = 2000
STEPS_A_TURN = 64
"""Ranges and records between two turns of the event loop, which are slow in a busy keeper."""
PIECE_SIZE_BYTES = LOOK_BLOCKS * BLOCK_SIZE_BYTES
SAVE_INTERVAL_S = 5.0
"""A restart repeats at most this much of an audit, and the range that it interrupted."""


@dataclass(slots=True)
class AuditReport:
    """The result of a pass over a device.

    Attributes:
        ranges: how many ranges were read.
        records: object records read.
        payload_bytes: how many bytes were verified.
        payloads_damaged: payloads that were quarantined.
        entries_damaged: index entries whose checksum is wrong.
        collections: containers and accounts whose rows were counted.
        unproven: ranges and collections that changed too fast to be verified.
        failures: reasons why the device must be failed; empty if it is sound.
    """

    ranges: int = 0
    records: int = 0
    payload_bytes: int = 0
    payloads_damaged: int = 0
    entries_damaged: int = 0
    collections: int = 0
    unproven: int = 0
    failures: list[str] = field(default_factory=list)


class Auditor:
    """Audits one device.

    Args:
        world: clock and threads.
        index: the index of the device, open for reading.
        replica: the same device, for writing.
        duty: is charged for what is read.
    """

    def __init__(
        self,
        world: World,
        index: Index,
        folder: DeviceFolder,
        replica: Replica,
        duty: Duty,
    ) -> None:
        self._world = world
        self._threads = world.threads.limited(1)  # many devices must not use up the shared pool
        self._index = index
        self._folder = folder
        folder.payloads.index = index
        self._replica = replica
        self._duty = duty
        self._packs: PackAudit  # of the current pass
        self._pack_dates: list[int] = []
        self._unsaved: dict[bytes, list[int]] = {}
        self._saved_s = world.clock.monotonic_s()

    async def run_once(self, since_s: float = math.inf) -> AuditReport:
        """Audit what was not verified recently; fail the device if its index is unsound.

        On cancel: the verified ranges count, except those of the last `SAVE_INTERVAL_S`.

        Args:
            since_s: what was verified later than this is skipped, in seconds since 1970.

        Raises:
            IndexFailedError: the index cannot be read now; this alone is no reason to fail the
                device.
        """
        report, payloads = AuditReport(), self._folder.payloads
        quarantine = partial(self._quarantine, report)
        self._packs = PackAudit(self._threads, self._index, payloads, self._duty, quarantine)
        try:
            proven = read_dates(self._index, self._now_s())
            self._pack_dates = proven[PACKS]
            due = oldest_first(proven, since_s)
            self._duty.progress.begin(sum(len(numbers) for _, numbers in due))
            for ring, numbers in due:
                await self._audit_ring(ring, numbers, proven[ring], report)
            await self._save_dates()
            await self._packs.report_anonymous()
            report.payload_bytes += self._packs.verified_bytes
        except IndexCorruptedError as error:
            report.failures.append(str(error))
        finally:
            self._duty.progress.end()
        if report.failures:
            await self._world.threads.run(self._folder.fail, "; ".join(report.failures[:8]))
        return report

    async def _audit_ring(
        self, ring: bytes, numbers: list[int], dates: list[int], report: AuditReport
    ) -> None:
        """Audit ranges of a ring and store when each was verified; empty ones are quick."""
        done = steps = 0
        records = report.records
        while done < len(numbers):
            number, damaged = numbers[done], report.entries_damaged
            used = self._next_used(ring, number)
            stop = bisect_left(numbers, used, done) if used > number else done + 1
            if used > number or await self._audit_range(ring, number, report):
                _fill(dates, numbers[done:stop], self._now_s())
            elif report.entries_damaged > damaged:
                dates[number] = UNSOUND
            self._duty.progress.advance(stop - done)
            done = stop
            self._unsaved[ring] = dates
            if self._world.clock.monotonic_s() >= self._saved_s + SAVE_INTERVAL_S:
                await self._save_dates()
            steps += 1
            if steps + report.records - records >= STEPS_A_TURN or done == len(numbers):
                steps, records = 0, report.records
                await trio.lowlevel.checkpoint()

    async def _save_dates(self) -> None:
        unsaved = self._unsaved.items()
        group: list[Mutation] = [Prove(PROOFS + r, encode_proofs(dates)) for r, dates in unsaved]
        if group and await self._commit(group):
            self._unsaved.clear()
        self._saved_s = self._world.clock.monotonic_s()

    def is_due(self, since_s: float) -> bool:
        """Tell whether anything has to be audited; see `run_once`."""
        try:
            return any(
                min(dates) < since_s for dates in read_dates(self._index, self._now_s()).values()
            )
        except IndexFailedError:
            return True  # the audit notices it, too, and fails the device

    def _now_s(self) -> int:
        return int(wall_s(self._world.clock))

    def _next_used(self, ring: bytes, number: int) -> int:
        """Return the first range, from `number` on, that may have something to audit."""
        if ring == TABLES:
            return number
        tables = [KINDS[ring].table] if ring in KINDS else [TABLE, FRAGMENTS_TABLE]
        with self._index.snapshot() as snapshot:
            if ring == PACKS:
                return next_used_range(snapshot, number)
            return next_used(snapshot, ring, tables, number)

    async def _audit_range(self, ring: bytes, number: int, report: AuditReport) -> bool:
        """Audit a range of a ring; return whether it was verified."""
        report.ranges += 1
        item = f"device {self._replica.number}, range {ring.hex()}/{number:03x}"
        with isolate(item, IndexFailedError):
            return await self._verify_range(ring, number, report)
        return False

    async def _verify_range(self, ring: bytes, number: int, report: AuditReport) -> bool:
        try:
            if ring == TABLES:
                return await self._audit_checksums(CHECKSUM_ONLY_TABLES[number], report)
            if ring == PACKS:
                return await self._packs.audit_range(number)
            if ring in KINDS:
                return await self._audit_collections(KINDS[ring], number, report)
            return await self._audit_objects(int.from_bytes(ring), number, report)
        except DamagedError:  # it was damaged while it was being read
            report.entries_damaged += 1
            return False

    # Objects

    async def _audit_objects(self, policy: int, number: int, report: AuditReport) -> bool:
        with self._index.snapshot() as snapshot:
            found = read_range(snapshot, policy, number)
        report.records += len(found.records)
        report.entries_damaged += found.damaged
        if found.fault:
            report.failures.append(f"policy {policy}, range {number:03x}: {found.fault}")
            return False
        await self._duty.spend(0, len(found.records) + len(found.fragments))
        is_settled, damaged = not found.damaged, report.entries_damaged
        # File systems allocate the files of a folder together, in the order of their creation.
        path = self._folder.payloads.path
        for prefix, record in sorted(found.records, key=lambda one: path(one[1].payload_id)):
            has_payload = record.location.where in (Where.INLINE, Where.FILE)
            if has_payload and self._needs_reading(
                record.payload_id, record.location.checksum, report
            ):
                is_settled &= await self._audit_payload(prefix, record, report)
        for fragment in sorted(found.fragments, key=lambda one: path(one.file_name)):
            if self._needs_reading(fragment.file_name, fragment.checksum, report):
                is_settled &= await self._audit_fragment(fragment, report)
        return is_settled and report.entries_damaged == damaged

    def _needs_reading(self, name: bytes, checksum: bytes, report: AuditReport) -> bool:
        """Tell whether a payload can be located, but the audit of packs does not cover it."""
        try:
            with self._index.snapshot() as snapshot:
                place = find_place(snapshot, name)
                return (
                    place is None
                    or checksum not in (b"", place.checksum)
                    or self._pack_dates[range_of_pack(place.pack)] == UNSOUND
                    or not read_state(snapshot, place.pack).live_bytes
                )
        except DamagedError:
            report.entries_damaged += 1
            return False

    async def _quarantine(self, report: AuditReport, reference: Reference) -> bool:
        report.payloads_damaged += 1
        return await self._commit([reference.mark])

    async def _audit_payload(
        self, prefix: bytes, record: ObjectRecord, report: AuditReport
    ) -> bool:
        """Verify a payload; return whether it is undamaged, or was quarantined."""
        damaged: int | None = None
        try:
            if record.location.where == Where.INLINE:
                self._verify_inline(prefix, record, report)
            elif record.location.where == Where.FILE:
                size_bytes, checksum = record.stored_size_bytes, record.location.checksum
                damaged = await self._find_damage(record.payload_id, size_bytes, checksum)
            else:
                return True
        except DamagedError:
            damaged = 0
        except DiskError:
            return False  # for example, too many files are open; the next pass reads it
        if damaged is None:
            report.payload_bytes += record.stored_size_bytes
            return True
        with self._index.snapshot() as snapshot:
            now = find_write(snapshot, prefix, record.write_id)
        if now is None or not now.is_visible:
            return True  # it was replaced or deleted while it was read
        report.payloads_damaged += 1
        policy = int.from_bytes(prefix[:POLICY_SIZE_BYTES])
        ask = MarkDamaged(policy, prefix[POLICY_SIZE_BYTES:], record.write_id, damaged)
        return await self._commit([ask])

    def _verify_inline(self, prefix: bytes, record: ObjectRecord, report: AuditReport) -> None:
        """Check an inline payload; without a value or a place, the index has lost an entry."""
        name = record.payload_id
        with self._index.snapshot() as snapshot:
            if read_inline(PackedSnapshot(snapshot, self._folder.payloads), name) is not None:
                return
            if find_place(snapshot, name) is not None:
                return  # it was deleted after the snapshot began
            prove_absent(snapshot, "inline", name)
            prove_absent(snapshot, pack_index.TABLE, pack_index.NAMES + name)
            if find_write(snapshot, prefix, record.write_id) == record:
                report.failures.append(f"inline: payload {record.payload_id.hex()} is missing")

    async def _audit_fragment(self, fragment: Fragment, report: AuditReport) -> bool:
        """Verify the archive of a fragment; return whether it is undamaged, or was quarantined."""
        size_bytes = fragment.layout.archive_bytes
        try:
            damaged = await self._find_damage(fragment.file_name, size_bytes, fragment.checksum)
        except DiskError:
            return False
        if damaged is None:
            report.payload_bytes += size_bytes
            return True
        with self._index.snapshot() as snapshot:
            if lookup(snapshot, FRAGMENTS_TABLE, fragment.key) is None:
                return True  # it was dropped while it was read
        report.payloads_damaged += 1
        return await self._commit([MarkFragmentDamaged(*fragment[1:5], damaged)])

    async def _find_damage(self, name: bytes, size_bytes: int, checksum: bytes) -> int | None:
        """Read a file; return the number of its first damaged block, or None if it is undamaged.

        Raises:
            DiskError: the disk failed without reporting that data is lost.
        """
        reader: PayloadReader | None = None
        buffer, at = memoryview(bytearray(min(PIECE_SIZE_BYTES, _whole_blocks(size_bytes)))), 0

        def read_until(end: int) -> None:
            nonlocal reader, at
            reader = reader or self._folder.payloads.open(name, size_bytes, checksum)
            while at < end:
                reader.read_blocks(buffer, at // BLOCK_SIZE_BYTES)
                at += PIECE_SIZE_BYTES

        try:
            while reader is None or at < size_bytes:
                end = min(at + BATCH_BYTES, size_bytes)
                await self._duty.spend(end - at, math.ceil((end - at) / PIECE_SIZE_BYTES))
                await self._threads.run(read_until, end)
        except (PayloadDamagedError, FileNotFoundError, UnreadableError):
            return at // BLOCK_SIZE_BYTES
        finally:
            if reader is not None:
                reader.close()
        return None

    # Containers, accounts, and tables that have no sums

    async def _audit_collections(self, kind: Collections, number: int, report: AuditReport) -> bool:
        found = await audit_collections(self._index, kind, number, self._duty)
        report.collections += found.collections
        report.entries_damaged += found.damaged
        report.unproven += found.unproven
        report.failures += found.faults
        return not (found.damaged or found.unproven or found.faults)

    async def _audit_checksums(self, table: str, report: AuditReport) -> bool:
        """Count the wrong checksums of a table, page by page."""
        damaged = 0
        start: bytes | None = b""
        while start is not None:
            with self._index.snapshot() as snapshot:
                page = list(islice(snapshot.scan(table, start), ENTRIES_A_SNAPSHOT))
                damaged += sum(not has_valid_checksum(*entry) for entry in page)
                start = bytes(page[-1][0]) + b"\0" if len(page) == ENTRIES_A_SNAPSHOT else None
            await trio.lowlevel.checkpoint()
        report.entries_damaged += damaged
        return not damaged

    async def _commit(self, group: list[Mutation]) -> bool:
        """Write mutations; if that fails, the next pass finds the same things again."""
        try:
            await self._replica.commit(group, COMMIT_DEADLINE_S)
        except (DeviceUnavailableError, CommitUnknownError):
            return False
        return True


def _fill(dates: list[int], numbers: list[int], at_s: int) -> None:
    """Set the dates of ranges, whose numbers ascend."""
    if numbers[-1] - numbers[0] == len(numbers) - 1:
        dates[numbers[0] : numbers[-1] + 1] = [at_s] * len(numbers)
    else:
        for number in numbers:
            dates[number] = at_s


def _whole_blocks(size_bytes: int) -> int:
    return -(-size_bytes // BLOCK_SIZE_BYTES) * BLOCK_SIZE_BYTES
