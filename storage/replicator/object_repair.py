"""Copies the records of objects, and their payloads, to a device that lacks some of them.

Small objects travel in bulk. One answer has the names of many ranges, the next has their records
and payloads, and one commit stores all of them. Large payloads are copied file by file.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence, Set
from contextlib import suppress
from functools import partial
from itertools import groupby
from typing import Literal

import trio

from atoll.branch import Branch
from storage.device.comparison import (
    BUNDLE_NAMES_MAX,
    NAMES_MAX,
    Copy,
    NameDigest,
    ranges_mask,
)
from storage.duties.copying import ask_for, copy_record, has_file, is_taken
from storage.duties.duty import Duty
from storage.duties.failures import isolate
from storage.duties.progress import Progress
from storage.duties.span import ObjectReport, Span
from storage.duties.worker_pool import work_off, workers_for
from storage.model.errors import MovedError, UnavailableError
from storage.model.mutation import Authority
from storage.model.object import object_prefix, outranks, record_digest
from storage.model.sums import DIGEST_SIZE_BYTES, ring_key
from storage.placement.voters import Placement, of_range
from storage.proxy.agreement.quorum import majority
from storage.proxy.registers.lock_conflicts import removes_newer_lock
from storage.proxy.store import Store
from storage.replica import reads
from storage.replica.interface import Replica, ReplicaFailedError, is_too_large
from storage.replica.local import LocalReplica
from storage.replicator.filling import Filling
from storage.replicator.shares import group_by_voters
from storage.rpc.bundles import read_bundle
from storage.writer.client import COMMIT_DEADLINE_S, CommitUnknownError, DeviceUnavailableError

SPANS_AT_ONCE = 2
"""One is read while the other is stored. More would queue up ahead of the peer's clients."""
SPAN_ATTEMPTS_MAX = 3
"""How often a new device compares a span in one pass, while records change under their copy."""
FILES_AT_ONCE = 64
LARGE_FILES_AT_ONCE = 1
"""With its read-ahead, it keeps network and disk busy."""
LARGE_SIZE_BYTES = 1024 * 1024
_PULLED = Branch("replicator: a record was brought to a device that lacked it")
_ALONE = Branch("replicator: a write that no majority holds was finished or taken back")


def limit_small_files() -> trio.CapacityLimiter:
    """Return a limit for a node's copies. More could miss their deadline on a slow link."""
    return trio.CapacityLimiter(SPANS_AT_ONCE * FILES_AT_ONCE)


class ObjectRepair:
    """Copies records and payloads to one device.

    Args:
        store: the engine, for questions that only a majority can answer.
        placement: the rings.
        replicas: all devices of the cluster.
        local: the device.
        duty: is charged for what is moved.
        small_files: from `limit_small_files`, if other devices of the node share the limit.
    """

    def __init__(
        self,
        store: Store,
        placement: Placement,
        replicas: Mapping[int, Replica],
        local: LocalReplica,
        duty: Duty,
        small_files: trio.CapacityLimiter | None = None,
    ) -> None:
        self._store = store
        self._placement = placement
        self._replicas = replicas
        self._local = local
        self._duty = duty
        self._latencies = store.records.context.voters.latencies.payloads
        self._filling = Filling(local, duty)
        self._small_files = small_files or limit_small_files()
        self._large_files = trio.CapacityLimiter(LARGE_FILES_AT_ONCE)

    async def bring(
        self,
        peer: Replica,
        policy: int,
        ranges: Sequence[int],
        is_settled: Callable[[bytes], bool],
        until: bytes,
    ) -> ObjectReport:
        """Copy what the device lacks in some ranges. On cancel: what was copied remains.

        Args:
            peer: holds the objects.
            policy: storage policy.
            ranges: the ranges that differ.
            is_settled: tells, for a record's timestamp, whether it is too old to be taken back.
            until: for a device that has its vote, records that changed later than this are left
                alone: they may still be taken back.

        Raises:
            ReplicaFailedError: the peer failed, or the device.
            StoreError, DiskError: another failure prevents it.
        """
        report = ObjectReport()
        spans = self._spans(peer, policy, ranges, is_settled, until, report)
        is_distant = self._latencies.is_distant(peer.number)
        self._small_files.total_tokens = workers_for(SPANS_AT_ONCE * FILES_AT_ONCE, is_distant)
        self._large_files.total_tokens = workers_for(LARGE_FILES_AT_ONCE, is_distant)
        with self._duty.progress.part() as progress:
            progress.begin(len(ranges))
            bring = partial(self._bring_span, progress)
            await work_off(spans, bring, workers_for(SPANS_AT_ONCE, is_distant))
        return report

    def _spans(
        self,
        peer: Replica,
        policy: int,
        ranges: Sequence[int],
        is_settled: Callable[[bytes], bool],
        until: bytes,
        report: ObjectReport,
    ) -> Iterator[Span]:
        """Group ranges by their voters, and by whether the device is joining them."""
        own, of_ranges = self._local.number, self._placement.voters_of_objects(policy)
        arrivals = self._placement.arrivals_of_objects(policy)
        for is_arriving in (False, True):  # under-replicated ranges come before moving ones
            numbers = [one for one in ranges if (own in of_range(arrivals, one)) == is_arriving]
            for voters, some in group_by_voters(numbers, of_ranges):
                others = [self._replicas[one] for one in voters if one not in (peer.number, own)]
                needed = majority(len(voters)) - 1
                yield Span(
                    peer, others, needed, policy, some, is_settled, until, report, is_arriving
                )

    async def _bring_span(self, progress: Progress, span: Span) -> None:
        item = f"range {span.ranges[0]} of policy {span.policy} on device {span.peer.number}"
        with isolate(item, ReplicaFailedError) as attempt:
            left = await self._filling.fill(span)
            if left:
                await self._compare_repeatedly(span._replace(ranges=left))
        span.report.failed += attempt.has_failed
        progress.advance(len(span.ranges))

    async def _compare_repeatedly(self, span: Span) -> None:
        """Compare again at once after a failure, if the device waits for a pass without any.

        A copy fails if its object is overwritten first. Under constant writes, that happens
        somewhere in nearly every pass, but seldom in the same span several times in a row.
        """
        is_new = span.is_arriving or not self._local.is_filled
        for _ in range(SPAN_ATTEMPTS_MAX if is_new else 1):
            report = ObjectReport()
            try:
                await self._compare(span._replace(report=report))
            finally:
                span.report.scanned += report.scanned
                span.report.brought += report.brought
            if not report.failed:
                return
        span.report.failed += report.failed

    async def _compare(self, span: Span) -> None:
        """Compare name by name, and copy what differs."""
        held = {one.name_hash: one for one in await _all_names(self._local, span)}
        differing: list[NameDigest] = []
        for one in await _all_names(span.peer, span):
            span.report.scanned += 1
            if held.get(one.name_hash) != one:
                differing.append(one)
        lacking = await self._sort_out(span, differing)
        # An established voter can wait for a name to age, unless it sees that the writes continue.
        is_new = span.is_arriving or not self._local.is_filled
        recent = {one.name_hash for one in held.values() if one.changed > span.until}
        busy = {
            one.name_hash: one
            for one in differing
            if one.changed > span.until and one.name_hash not in lacking
            if is_new or (one.name_hash in recent and await self._lacks_old_version(span, one))
        }
        pending = [*lacking, *busy]
        while page := pending[:BUNDLE_NAMES_MAX]:
            done, copies = await _read_from_peer(span, page)
            _, ours = await self._local.read(
                reads.BUNDLE,
                span.policy,
                [name_hash for name_hash in page[:done] if name_hash in held],
            )
            whole = [copy for copy in copies if copy.name_hash in lacking]
            await self._take(span, _lacking(whole, ours), _decided(span.policy, whole, lacking))
            if span.is_arriving:
                _check_locks(span, [one for one in whole if lacking[one.name_hash] is None], ours)
            older = [
                copy
                for copy in _lacking([one for one in copies if one.name_hash in busy], ours)
                if copy.record.changed < busy[copy.name_hash].changed
                and span.is_settled(copy.record.changed)
            ]
            for name_hash, versions in groupby(older, lambda copy: copy.name_hash):
                await self._take_versions(span, busy[name_hash], list(versions))
            del pending[: max(1, done)]

    async def _lacks_old_version(self, span: Span, name: NameDigest) -> bool:
        """Compare without payloads, because most such names differ only by a write in flight."""
        prefix = object_prefix(span.policy, name.name_hash)
        try:
            theirs = await span.peer.read(reads.RECORDS, prefix)
        except ReplicaFailedError as error:
            if not is_too_large(error):
                raise
            return False  # one such name must not end the pass
        ours = {one.version_id: one for one in await self._local.read(reads.RECORDS, prefix)}
        return any(
            one.version_id not in ours or outranks(one, ours[one.version_id])
            for one in theirs
            if one.changed <= span.until
        )

    async def _take_versions(self, span: Span, name: NameDigest, copies: Sequence[Copy]) -> None:
        """Copy old versions of a name that may never be old, or equal on a majority, as a whole."""
        prefix, votes, heard = object_prefix(span.policy, name.name_hash), Counter[int](), 0
        for other in span.others:
            with suppress(ReplicaFailedError):
                records = await other.read(reads.RECORDS, prefix)
                votes.update(record_digest(prefix, record) for record in records)
                heard += 1
        if heard < span.needed and not self._local.is_filled:  # as in `_sort_out`
            await self._filling.owe_listing(span)
            await self._take(span, copies, frozenset())
            return
        decided = [one for one in copies if votes[record_digest(prefix, one.record)] >= span.needed]
        await self._take(span, decided, {name.name_hash})
        if len(decided) < len(copies) and await self._settle(span, name) != "moved":
            span.report.failed += 1  # the next pass sees the result

    async def _sort_out(
        self, span: Span, differing: Sequence[NameDigest]
    ) -> dict[bytes, bytes | None]:
        """Settle writes that no majority holds, so that they are finished or taken back.

        A plain copy could bring such a record to a majority without its listing rows, and then
        nobody would notice that these are missing. There is one exception: if the device is waiting
        to be filled and a voter does not answer, records are copied first. Without that voter there
        may be no majority to settle anything, and the device is compared again later.

        Records that are so young that they may still be taken back are left alone. But a device
        that is being filled, or is new to these ranges, takes them if a majority has them, and
        settles them otherwise. So it need not wait until the last writes are old enough.

        Returns:
            The names to copy, by hash; each has its digest if a majority has the same records, else
            None.
        """
        is_filled = self._local.is_filled
        waits = is_filled and not span.is_arriving
        if waits:
            differing = [one for one in differing if span.is_settled(one.changed)]
        if not differing:
            return {}
        known: Counter[NameDigest] = Counter()
        ring, mask = ring_key(span.policy), ranges_mask(iter(span.ranges))
        digests = await span.peer.read(reads.RANGE_DIGESTS, ring, mask)
        for other in span.others:
            try:
                is_equal = digests == await other.read(reads.RANGE_DIGESTS, ring, mask)
                known.update(differing if is_equal else await _all_names(other, span))
            except ReplicaFailedError:
                if not is_filled:
                    await self._filling.owe_listing(span)
                    return await self._select_old(span, differing)
        if not (span.others or is_filled):
            await self._filling.owe_listing(span)
        lacking: dict[bytes, bytes | None] = {}
        for one in differing:
            is_decided = known[one] >= span.needed
            if not (waits or is_decided or span.is_settled(one.changed)):
                if span.is_arriving or span.others:
                    await self._settle_young(span, one)
                continue
            is_alone = not known[one] and bool(span.others or is_filled)
            # A voter's promise may refuse a copy of what several hold, but no majority. A device
            # without a vote just copies that, because there may be no majority until it is filled.
            if is_alone or (is_filled and not is_decided):
                _ALONE.reached()
                outcome = await self._settle(span, one)
                if outcome == "moved" or (outcome == "failed" and is_alone):
                    span.report.failed += outcome == "failed"
                    continue
            lacking[one.name_hash] = one.digest if is_decided else None
        return lacking

    async def _select_old(
        self, span: Span, differing: Sequence[NameDigest]
    ) -> dict[bytes, bytes | None]:
        """Return the names that a device without a vote copies while a voter is silent."""
        old: dict[bytes, bytes | None] = {}
        for one in differing:
            if span.is_settled(one.changed):
                old[one.name_hash] = None
            elif len(span.others) > span.needed:  # a majority can do without the silent voter
                await self._settle_young(span, one)
        return old

    async def _settle_young(self, span: Span, name: NameDigest) -> None:
        """Settle a write as a reader does: it may hide an acknowledged one from a new voter."""
        if await self._settle(span, name) == "failed":
            span.report.failed += 1

    async def _settle(self, span: Span, name: NameDigest) -> Literal["settled", "moved", "failed"]:
        """Bring the records of a name to a majority, or take them back.

        A name that has moved to another policy needs no copy: a majority has its forwarding mark,
        and its other records only await deletion.
        """
        with isolate(f"the object with hash {name.name_hash.hex()}") as attempt:
            try:
                await self._store.objects.settle(span.policy, name.name_hash)
            except MovedError:
                return "moved"
        return "failed" if attempt.has_failed else "settled"

    async def _take(self, span: Span, copies: Sequence[Copy], decided: Set[bytes]) -> None:
        """Store records: all complete ones in one commit, the others as their files arrive."""
        files = [copy for copy in copies if has_file(copy)]
        asks = [
            ask_for(copy, span.policy, authority=_authority(copy, decided))
            for copy in copies
            if not has_file(copy)
        ]
        if asks:
            await self._duty.spend(sum(len(ask.payload) for ask in asks), len(asks))
            try:
                outcomes = await self._local.take_each([[ask] for ask in asks], COMMIT_DEADLINE_S)
            except (DeviceUnavailableError, CommitUnknownError) as error:
                raise ReplicaFailedError(self._local.number, str(error)) from error
            for ask, (outcome,) in zip(asks, outcomes, strict=True):
                _count(span.report, is_whole=is_taken(ask, outcome))
        if files:
            await self._copy_files(span, files, decided)

    async def _copy_file(self, span: Span, copy: Copy, authority: Authority) -> bool:
        """Copy from a much faster voter that has the same record, or else from the peer."""

        async def copy_from(source: Replica, own: Copy) -> bool:
            meter = self._latencies.meter(source.number)
            return await copy_record(
                own, span.policy, source, self._local, self._duty, authority, meter
            )

        record, others = copy.record, {one.number: one for one in span.others if one.is_reachable}
        prefix = object_prefix(span.policy, copy.name_hash)
        for number in self._latencies.fastest_first(others):
            if self._latencies.is_slower(span.peer.number, number):
                with suppress(ReplicaFailedError):
                    found = await others[number].read(reads.VERSION, prefix, record.version_id)
                    if found is not None and found._replace(location=record.location) == record:
                        same = copy._replace(record=found)
                        if has_file(same) and await copy_from(others[number], same):
                            return True
        return await copy_from(span.peer, copy)

    async def _copy_files(self, span: Span, copies: Sequence[Copy], decided: Set[bytes]) -> None:
        async def pull(copy: Copy) -> None:
            authority = _authority(copy, decided)
            is_large = copy.record.stored_size_bytes > LARGE_SIZE_BYTES
            record, is_whole = copy.record, False
            item = f"object {record.account}/{record.container}/{record.name}"
            with isolate(item, ReplicaFailedError):
                async with self._large_files if is_large else self._small_files:
                    is_whole = await self._copy_file(span, copy, authority)
            _count(span.report, is_whole=is_whole)

        await work_off(copies, pull, min(FILES_AT_ONCE, len(copies)))


async def _read_from_peer(span: Span, names: list[bytes]) -> tuple[int, list[Copy]]:
    """Read a bundle. If the first name's records exceed a message, only that name fails."""
    try:
        return await read_bundle(span.peer, span.policy, names)
    except ReplicaFailedError as error:
        if not is_too_large(error):
            raise
    span.report.failed += 1
    item = f"the object with hash {names[0].hex()}"
    if record := await span.peer.read(reads.NEWEST, object_prefix(span.policy, names[0])):
        item = f"object {record.account}/{record.container}/{record.name}"
    with isolate(f"the versions of {item}"):
        raise UnavailableError("they are too many to be repaired")
    return 0, []


def _check_locks(span: Span, undecided: Sequence[Copy], ours: Sequence[Copy]) -> None:
    """Fail for each of the device's deletions against which the peer has a newer object lock.

    The lock may have been acknowledged before the device joined. The ring change must wait until
    that is settled, or the deletion could become a majority when a voter with the lock leaves.
    """
    held = {(one.name_hash, one.record.version_id): one.record for one in ours}
    for copy in undecided:
        record = copy.record
        own = held.get((copy.name_hash, record.version_id))
        if own is not None and removes_newer_lock(own, record):
            span.report.failed += 1
            with isolate(f"object {record.account}/{record.container}/{record.name}"):
                raise UnavailableError("its replicas differ about a deletion and an object lock")


def _count(report: ObjectReport, *, is_whole: bool) -> None:
    if is_whole:
        _PULLED.reached()
        report.brought += 1
    else:
        report.failed += 1


def _decided(
    policy: int, copies: Sequence[Copy], digests: Mapping[bytes, bytes | None]
) -> Set[bytes]:
    """Return the names whose records at the peer are still those that a majority had."""
    found: dict[bytes, int] = {}
    for copy in copies:
        prefix = object_prefix(policy, copy.name_hash)
        found[copy.name_hash] = found.get(copy.name_hash, 0) ^ record_digest(prefix, copy.record)
    return {
        name_hash
        for name_hash, digest in found.items()
        if digest.to_bytes(DIGEST_SIZE_BYTES) == digests[name_hash]
    }


def _authority(copy: Copy, decided: Set[bytes]) -> Authority:
    """Return the authority of a copy: a promise refuses records that only some replicas have."""
    return Authority.MAJORITY if copy.name_hash in decided else Authority.PEER


def _lacking(theirs: Sequence[Copy], ours: Sequence[Copy]) -> list[Copy]:
    """Return the peer's records that are newer than the device's, or whose payload it lacks."""
    held = {(one.name_hash, one.record.version_id): one for one in ours}
    return [
        copy
        for copy in theirs
        if _is_lacking(copy, held.get((copy.name_hash, copy.record.version_id)))
    ]


def _is_lacking(theirs: Copy, mine: Copy | None) -> bool:
    if mine is None:
        return True
    if mine.record.payload_id == theirs.record.payload_id:
        if mine.record.changed < theirs.record.changed:
            return True
        if mine.record.changed > theirs.record.changed:
            return False
        return mine.is_hollow and not theirs.is_hollow
    return outranks(theirs.record, mine.record)


async def _all_names(replica: Replica, span: Span) -> list[NameDigest]:
    """Return all names that a device has in the ranges of a span."""
    names: list[NameDigest] = []
    mask, after = ranges_mask(iter(span.ranges)), b""
    while True:
        page = await replica.read(reads.NAMES_OF_RANGES, span.policy, mask, after)
        names += page
        if len(page) < NAMES_MAX:
            return names
        after = page[-1].name_hash
