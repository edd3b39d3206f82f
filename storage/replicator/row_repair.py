"""Copies containers and accounts, and their rows, to a device that lacks some of them."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import NamedTuple

import trio

from atoll.branch import Branch
from atoll.log import get_logger
from atoll.world import wall_ms
from storage.duties.duty import Duty
from storage.duties.worker_pool import work_off, workers_for
from storage.model.collections import Collections
from storage.model.container import ContainerRecord
from storage.model.errors import StoreError
from storage.model.mutation import Mutation, PutAccount, PutContainer, PutRow, Status
from storage.model.paging import PageRequest
from storage.model.row import Counters, Row
from storage.model.shards import SHARD_MAP, is_retired, is_shard, shard_map
from storage.model.timestamp import ZERO, Timestamp, milliseconds
from storage.model.version_rows import read_version_row_name, versions_id
from storage.placement.voters import Placement, of_hash
from storage.proxy.listings.counting import ROWS_PER_SAMPLE, SAMPLE_PAUSE_S, SAMPLES_MAX
from storage.proxy.listings.listings import Owner
from storage.proxy.store import Store
from storage.replica import reads
from storage.replica.interface import Replica, ReplicaFailedError
from storage.replica.local import LocalReplica
from storage.replicator.filling import Filling
from storage.writer.client import COMMIT_DEADLINE_S, CommitUnknownError, DeviceUnavailableError

GROUP_ROWS_MAX = 256
RANGES_AT_ONCE = 4
"""For all collections together. More would queue up ahead of the peer's clients."""
RELISTS_AT_ONCE = 4
"""For all collections together. Each takes several round trips."""
ROW_SIZE_BYTES = 256  # an estimate
SPLIT_GRACE_MS = 3_600_000
"""How long a first split postpones repairs; it may be paused, or wait for a full device."""

_FAILURES = frozenset((Status.FULL, Status.DAMAGED))
_ALONE = Branch("replicator: a row that only one peer has was seen to by the records of its name")
_RELEASED = Branch("replicator: a device banned rows for a deletion that had been given up")
log = get_logger()


@dataclass(slots=True)
class RowReport:
    """The result for the rows of one collection.

    Attributes:
        brought: rows copied to the device.
        failed: copies that the device refused, and names for which it is not known yet whether
            they should be listed.
    """

    brought: int = 0
    failed: int = 0


class _Collection(NamedTuple):
    """A collection that is compared with one peer.

    Attributes:
        peer: holds the rows.
        others: the other voters of the collection, without the peer and the device.
        container: the container that the rows belong to; None for an account.
        is_settled: tells, for a row's timestamp, whether it is too old to be taken back.
        is_interrupted: tells whether to stop.
        report: collects the result.
        is_arriving: whether a change of the rings is adding the device to the collection's voters.
    """

    peer: Replica
    others: Sequence[Replica]
    owner: Owner
    container: ContainerRecord | None
    is_settled: Callable[[bytes], bool]
    is_interrupted: Callable[[], bool]
    report: RowReport
    is_arriving: bool


class _Difference(NamedTuple):
    """A range of names in which the peer and the device have different rows.

    Attributes:
        start: the first name.
        stop: the name after the last one; empty for no limit.
        is_empty: whether the device has no rows there.
    """

    start: bytes
    stop: bytes
    digest: int
    is_empty: bool


class RowRepair:
    """Copies rows to one device.

    A row is copied unchanged only if two devices have the same one. A row that only one peer has
    may come from a write that failed. In that case the name is listed again, according to its
    object's records.

    Args:
        store: the engine; only a majority can say what a container is and what it contains.
        placement: the rings.
        replicas: all devices of the cluster.
        local: the device.
        duty: is charged for what is moved.
    """

    def __init__(
        self,
        store: Store,
        placement: Placement,
        replicas: Mapping[int, Replica],
        local: LocalReplica,
        duty: Duty,
    ) -> None:
        self._store = store
        self._placement = placement
        self._replicas = replicas
        self._local = local
        self._duty = duty
        self._latencies = store.records.context.voters.latencies.listings
        self._filling = Filling(local, duty)
        self._ranges = trio.CapacityLimiter(RANGES_AT_ONCE)
        self._relists = trio.CapacityLimiter(RELISTS_AT_ONCE)

    async def bring(
        self,
        peer: Replica,
        kind: Collections,
        name_hash: bytes,
        is_settled: Callable[[bytes], bool],
        is_interrupted: Callable[[], bool] = lambda: False,
    ) -> RowReport:
        """Copy a collection as a majority knows it to the device, with the rows that a peer has.

        If the device is one of only two voters, there is no majority without it. So it trusts the
        other voter until it has its own vote.

        Args:
            peer: holds the collection.
            is_settled: tells, for a row's timestamp, whether it is too old to be taken back.
            is_interrupted: ends the copy early, which the report does not show. Another call
                continues it.

        Raises:
            UnavailableError: no majority can say what the collection is.
            ReplicaFailedError: the peer failed, or the device does not accept the data.
        """
        report = RowReport()
        is_account = kind is Collections.ACCOUNTS
        voters = (self._placement.account if is_account else self._placement.container)(name_hash)
        others = [
            self._replicas[one] for one in voters if one not in (peer.number, self._local.number)
        ]
        arrivals = of_hash(self._placement.arrivals_of_collections(kind), name_hash)
        rest = is_settled, is_interrupted, report, self._local.number in arrivals
        is_peer_enough = not (others or self._local.is_filled)
        if is_account:
            account = None if is_peer_enough else await self._store.accounts.newest(name_hash)
            # The majority that answers may lack an account that only one device received, so ask
            # the peer.
            account = account or await peer.read(reads.ACCOUNT, name_hash)
            if account is not None:
                await self._take([PutAccount(name_hash, account)], report)
                owner = Owner(name_hash, name_hash, account.id)
                await self._bring_rows(_Collection(peer, others, owner, None, *rest))
            return report
        if is_peer_enough:
            container = await peer.read(reads.CONTAINER, name_hash)
        else:
            container = await self._store.records.containers.newest(name_hash)
        container = container or await self._store.records.containers.settle(name_hash)
        if container is None:
            return report
        account_hash = self._store.hasher(container.account)
        # One peer's record is decided too: with the device's copy, both voters have it.
        await self._take(
            [PutContainer(account_hash, name_hash, container, is_decided=True)], report
        )
        if is_retired(container):
            return report  # each device purges these rows
        for owner_id in (container.id, versions_id(container.id)):
            owner = Owner(account_hash, name_hash, owner_id)
            await self._bring_rows(_Collection(peer, others, owner, container, *rest))
        return report

    async def _bring_rows(self, rows: _Collection) -> None:
        """Copy rows that the peer has and the device lacks, range by range."""

        async def bring_range(differing: _Difference) -> None:
            async with self._ranges:
                if not rows.is_interrupted():
                    await self._bring_range(rows, differing)

        if await self._catches_up(rows):
            return
        start: bytes | None = b""
        while start is not None and not rows.is_interrupted():
            if start and await self._is_being_split(rows):
                return
            async with self._ranges:
                ranges = await rows.peer.read(reads.RANGES, rows.owner.id, start, None)
            stops = [stop for stop, _ in ranges]
            mine = await self._local.read(reads.RANGES, rows.owner.id, start, stops)
            begins = [start, *stops]
            differing = [
                _Difference(at, stop, theirs.digest, held == Counters())
                for at, (stop, theirs), (_, held) in zip(begins, ranges, mine, strict=False)
                if theirs.digest != held.digest
            ]
            workers = workers_for(RANGES_AT_ONCE, self._latencies.is_distant(rows.peer.number))
            self._ranges.total_tokens = workers
            await work_off(differing, bring_range, workers)
            start = begins[-1] or None

    async def _catches_up(self, rows: _Collection) -> bool:
        """Return whether a large collection only differed by writes that were in flight.

        That is so once the device has had exactly the rows that the peer had at some time since
        the call. Waiting for that is much cheaper than reading all rows on both.
        """
        ours, theirs = set[Counters](), set[Counters]()
        with suppress(ReplicaFailedError):  # the comparison of ranges needs no vote
            for sample in range(SAMPLES_MAX):
                counters = await self._local.read(reads.COUNTERS, rows.owner.id)
                if sample >= counters.rows // ROWS_PER_SAMPLE:
                    break
                ours.add(counters)
                theirs.add(await rows.peer.read(reads.COUNTERS, rows.owner.id))
                if not ours.isdisjoint(theirs):
                    return True
                await trio.sleep(SAMPLE_PAUSE_S)
        return False

    async def _is_being_split(self, rows: _Collection) -> bool:
        """Return whether a voter may leave a large container's rows to its first split.

        The copier takes them from a majority. A comparison of all of them would only slow it down.
        """
        voters = self._placement.container(rows.owner.name_hash)
        is_voter = self._local.is_filled and self._local.number in voters and not rows.is_arriving
        if rows.container is None or is_shard(rows.container.name) or not is_voter:
            return False
        record = await self._local.read(reads.CONTAINER, rows.owner.name_hash)
        if record is None or not shard_map(record).targets:
            return False
        started_ms = milliseconds(record.metadata[SHARD_MAP][1])
        return wall_ms(self._store.world.clock) < started_ms + SPLIT_GRACE_MS

    async def _bring_range(self, rows: _Collection, differing: _Difference) -> None:
        """Copy the rows of one range.

        A device that is being filled, or is new to the collection, also takes young rows, if two
        others agree on them.
        """
        start, stop, digest, is_empty = differing
        if rows.container is not None and await self._was_retired(rows.owner):
            rows.report.failed += 1  # the next pass knows whether a majority agrees
            return
        is_new = not self._local.is_filled or (rows.is_arriving and bool(rows.others))
        if is_empty and rows.container is not None and is_new:
            brought = await self._filling.fill_rows(
                rows.peer, rows.others, rows.owner, start, stop, digest
            )
            if brought:
                rows.report.brought += brought
                return
        held = dict(await read_rows(self._local, rows.owner.id, start, stop))
        lacking = {
            name: row
            for name, row in await read_rows(rows.peer, rows.owner.id, start, stop)
            if name not in held or held[name].timestamp < row.timestamp
        }
        if lacking and rows.container is None and rows.is_arriving:
            alone = await self._find_alone(rows, lacking, start, stop, digest)
            shared = {name: row for name, row in lacking.items() if name not in alone}
            lacking = shared | _settled(rows, alone)
        elif not is_new or rows.container is None:
            lacking = _settled(rows, lacking)
        if lacking and rows.container is not None:
            alone = await self._find_alone(rows, lacking, start, stop, digest)
            if alone:
                await self._relist(rows, rows.container, _settled(rows, alone))
                lacking = {name: row for name, row in lacking.items() if name not in alone}
        asks = [PutRow(*rows.owner, name.decode(), row) for name, row in lacking.items()]
        for at in range(0, len(asks), GROUP_ROWS_MAX):
            if rows.is_interrupted():
                return
            group = asks[at : at + GROUP_ROWS_MAX]
            await self._duty.spend(len(group) * ROW_SIZE_BYTES, len(group))
            await self._take_rows(rows, group)

    async def _take_rows(self, rows: _Collection, group: Sequence[PutRow]) -> None:
        statuses = await self._take(group, rows.report)
        if Status.BANNED in statuses:
            await self._release(rows)
        elif statuses == {Status.ACCEPTED}:
            rows.report.brought += len(group)
        elif Status.AHEAD in statuses and rows.container is not None:
            rows.report.failed += 1
        elif Status.AHEAD in statuses and len(group) > 1:
            # An account keeps a row from a wrong clock until the container's next report. That
            # row need not be copied, but it makes the device refuse its whole group.
            for row in group:
                await self._take_rows(rows, [row])

    async def _was_retired(self, owner: Owner) -> bool:
        """Return whether the rows were handed over to other shards since the comparison started."""
        if not self._local.is_filled:
            return False
        record = await self._local.read(reads.CONTAINER, owner.name_hash)
        return record is not None and is_retired(record)

    async def _find_alone(
        self,
        rows: _Collection,
        lacking: Mapping[bytes, Row],
        start: bytes,
        stop: bytes,
        digest: int,
    ) -> Mapping[bytes, Row]:
        """Return the peer's rows that no other voter has.

        If no other voter answers while the device is being filled, this returns none, and so the
        device takes all rows. It is compared with all voters again before it has its vote.
        """
        alone = lacking
        is_asked = self._local.is_filled
        for other in rows.others:
            try:
                ((_, counted),) = await other.read(reads.RANGES, rows.owner.id, start, [stop])
                if counted.digest == digest:
                    return {}
                theirs = dict(await read_rows(other, rows.owner.id, start, stop))
            except ReplicaFailedError:
                continue
            is_asked = True
            alone = {name: row for name, row in alone.items() if theirs.get(name) != row}
        return alone if is_asked else {}

    async def _relist(
        self, rows: _Collection, container: ContainerRecord, alone: Mapping[bytes, Row]
    ) -> None:
        """List names again as their objects' records say, so that a majority has their rows."""
        newest = max((row.timestamp for row in alone.values()), default=ZERO)
        versions = names_listed(container, rows.owner.id, alone)

        async def relist(name: str) -> None:
            try:
                async with self._relists:
                    if not rows.is_interrupted():
                        _ALONE.reached()
                        await self._store.relist(container, name, versions[name], newest)
            except StoreError as error:
                log.info(
                    "cannot repair a listing row; will retry",
                    peer=rows.peer.number,
                    reason=str(error),
                )
                rows.report.failed += 1

        await work_off(versions, relist, RELISTS_AT_ONCE)

    async def _release(self, rows: _Collection) -> None:
        """Let the device accept rows again: it had promised a deletion that never happened.

        Nobody else would tell the device. The other voters have the rows, so for them the container
        was not empty.
        """
        _RELEASED.reached()
        try:
            if rows.container is not None:
                await self._store.records.router.release(rows.container)
        except StoreError as error:
            log.info("cannot release a container; will retry", reason=str(error))
        rows.report.failed += 1

    async def _take(self, group: Sequence[Mutation], report: RowReport) -> set[int]:
        """Store a group, and return its statuses. A failure of the device goes into the report."""
        try:
            statuses = {one.status for one in await self._local.take(group, COMMIT_DEADLINE_S)}
        except (DeviceUnavailableError, CommitUnknownError) as error:
            raise ReplicaFailedError(self._local.number, str(error)) from error
        report.failed += bool(statuses & _FAILURES)
        return statuses


def _settled(rows: _Collection, found: Mapping[bytes, Row]) -> dict[bytes, Row]:
    """Return the rows that are too old to be taken back."""
    return {name: row for name, row in found.items() if rows.is_settled(row.timestamp)}


def names_listed(
    container: ContainerRecord, owner_id: bytes, names: Iterable[bytes]
) -> Mapping[str, set[Timestamp]]:
    """Return the objects that rows belong to, and the timestamps of the versions among them.

    Args:
        container: the container that lists them.
        owner_id: owner of the rows: the container itself, or its list of versions.
    """
    found: dict[str, set[Timestamp]] = {}
    for name in names:
        if owner_id == container.id:
            found.setdefault(name.decode(), set())
        else:
            object_name, created = read_version_row_name(name)
            found.setdefault(object_name, set()).add(created)
    return found


async def read_rows(
    replica: Replica, owner_id: bytes, start: bytes, stop: bytes
) -> Sequence[tuple[bytes, Row]]:
    """Return the rows of a collection between two names, including deleted ones.

    Args:
        replica: the device that has them.
        start: the first name.
        stop: the name after the last one; empty for no limit.
    """
    rows: list[tuple[bytes, Row]] = []
    at: bytes | None = start
    while at is not None:
        (run,) = await replica.read(reads.PAGE, owner_id, PageRequest(at))
        rows += [pair for pair in run.rows if not stop or pair[0] < stop]
        at = run.stop if run.stop and (not stop or run.stop < stop) else None
    return rows
