"""Deletes containers and accounts from devices that are no longer their voters.

Nobody reads these copies after the rings have changed. A device deletes its copy once every voter
has all of its rows, or newer ones. If a voter lacks some, they are repaired first: a container
lists the name again according to the object's records; an account takes over the report, unless
the container was deleted.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping

from atoll.branch import Branch
from atoll.log import get_logger
from storage.device.comparison import COLLECTIONS_MAX, CollectionDigest, ranges_mask
from storage.duties.duty import Duty
from storage.duties.failures import isolate
from storage.model.account import AccountRecord
from storage.model.collections import Collections
from storage.model.container import ContainerRecord
from storage.model.errors import StoreError
from storage.model.features import KEPT_LISTINGS
from storage.model.mutation import DropCollection, PutRow, Status
from storage.model.row import Row
from storage.model.shards import is_retired
from storage.model.timestamp import ZERO, Timestamp
from storage.model.version_rows import versions_id
from storage.placement.epochs import Epochs
from storage.placement.voters import OfRanges, Placement
from storage.proxy.store import Store
from storage.replica import reads
from storage.replica.interface import ReadNotOfferedError, Replica, ReplicaFailedError
from storage.replica.local import LocalReplica
from storage.replicator.row_repair import GROUP_ROWS_MAX, names_listed, read_rows
from storage.replicator.shares import awaited_ranges, foreign_ranges
from storage.writer.client import COMMIT_DEADLINE_S, CommitUnknownError, DeviceUnavailableError

Record = ContainerRecord | AccountRecord
_FORGOTTEN = Branch("rows: a device that left forgot a container or an account")
_LISTED = Branch("rows: a name was listed anew, for a device that left had another row of it")
log = get_logger()


class CollectionReturn:
    """Deletes the collections on one device that belong to other devices.

    Args:
        store: the engine.
        placement: the rings, at rest.
        replicas: all devices of the cluster.
        local: the device.
        duty: is charged for what is examined.
        epochs: registers requests with the version of the rings that they use.
    """

    def __init__(
        self,
        store: Store,
        placement: Placement,
        replicas: Mapping[int, Replica],
        local: LocalReplica,
        duty: Duty,
        epochs: Epochs,
    ) -> None:
        self._store = store
        self._epochs = epochs
        self._placement = placement
        self._replicas = replicas
        self._local = local
        self._duty = duty

    async def run_once(self) -> int:
        """Delete collections that all voters have; return how many. On cancel: some are left.

        Raises:
            ReplicaFailedError: the device itself cannot be read or written.
        """

        async def delete(kind: Collections, collection: CollectionDigest) -> bool:
            with isolate(f"listing {collection.name_hash.hex()}", ReplicaFailedError):
                return await self._return(kind, collection)
            return False

        return await self._for_each(foreign_ranges, delete)

    async def drop_awaited(self) -> None:
        """Delete the collections that the device is about to vote on, so that it is filled anew.

        They may be left from an earlier time, with rows whose tombstones have been reclaimed.

        Raises:
            ReplicaFailedError: the device itself cannot be read or written.
        """

        async def drop(_: Collections, collection: CollectionDigest) -> bool:
            # An unfilled device does not return its records, because that read counts as a vote.
            return await self._drop(collection.name_hash, Timestamp(collection.latest))

        with self._epochs.request():  # the device is proven only after this has ended
            await self._for_each(awaited_ranges, drop)

    async def _for_each(
        self,
        ranges: Callable[[int, OfRanges, OfRanges], bytes],
        delete: Callable[[Collections, CollectionDigest], Awaitable[bool]],
    ) -> int:
        forgotten = 0
        own = self._local.number
        for kind in Collections:
            voters = self._placement.voters_of_collections(kind)
            newcomers = self._placement.newcomers_of_collections(kind)
            mask = ranges(own, voters, newcomers)
            held = await self._local.read(reads.RANGE_DIGESTS, kind.ring, mask)
            after = b""
            while held:
                page = await self._local.read(
                    reads.COLLECTIONS, kind, ranges_mask(iter(held)), after
                )
                for one in page:
                    forgotten += await delete(kind, one)
                if len(page) < COLLECTIONS_MAX:
                    break
                after = page[-1].name_hash
        return forgotten

    async def _return(self, kind: Collections, collection: CollectionDigest) -> bool:
        """Delete a collection if all voters have it; return whether it was deleted."""
        name_hash = collection.name_hash
        record = await self._read(self._local, kind, name_hash)
        if record is None:
            return False
        for number in self._voters(kind, name_hash):
            try:
                if not await self._has_all(self._replicas[number], kind, name_hash, record):
                    return False
            except (StoreError, DeviceUnavailableError, CommitUnknownError) as error:
                log.info(
                    "cannot read a voter's listing rows; will retry",
                    device=number,
                    reason=str(error),
                )
                return False
        return await self._drop(name_hash, record.latest)

    def _voters(self, kind: Collections, name_hash: bytes) -> tuple[int, ...]:
        is_account = kind is Collections.ACCOUNTS
        return (self._placement.account if is_account else self._placement.container)(name_hash)

    async def _has_failed(self, kind: Collections, name_hash: bytes, record: Record) -> bool:
        """Return whether no voter has a record, although none of them can have lost a write."""
        if not self._placement.epoch:
            return False  # the rings may have been edited by hand
        for number in self._voters(kind, name_hash):
            voter = self._replicas[number]
            theirs = await self._read(voter, kind, name_hash)
            if theirs and (theirs.generation, theirs.latest) >= (record.generation, record.latest):
                return False
            try:
                if await voter.read(reads.ACCEPTED_LOSS) >= record.latest:
                    return False
            except ReadNotOfferedError:
                return False  # older releases do not remember a loss
        return True

    async def _drop(self, name_hash: bytes, latest: Timestamp) -> bool:
        ask = DropCollection(name_hash, latest)
        is_left = True
        while is_left:
            await self._duty.spend(0, GROUP_ROWS_MAX)
            try:
                (outcome,) = await self._local.take([ask], COMMIT_DEADLINE_S)
            except (DeviceUnavailableError, CommitUnknownError) as error:
                raise ReplicaFailedError(self._local.number, str(error)) from error
            if outcome.status != Status.ACCEPTED:
                return False
            is_left = outcome.detail != ZERO
        _FORGOTTEN.reached()
        return True

    async def _read(self, replica: Replica, kind: Collections, name_hash: bytes) -> Record | None:
        if kind is Collections.ACCOUNTS:
            return await replica.read(reads.ACCOUNT, name_hash)
        return await replica.read(reads.CONTAINER, name_hash)

    async def _has_all(
        self, voter: Replica, kind: Collections, name_hash: bytes, record: Record
    ) -> bool:
        """Tell whether a voter has all that the device has; repair the rows that it lacks."""
        theirs = await self._read(voter, kind, name_hash)
        if theirs is None or theirs.generation < record.generation:
            if not await self._has_failed(kind, name_hash, record):
                return False  # the replicator brings it there from the other voters
            if theirs is None or theirs.id != record.id:
                return await self._is_empty(voter, record)
            record = theirs  # an account's next generation has the same rows
        has_ended = theirs.generation > record.generation or not theirs.alive
        keeps_rows = kind is Collections.ACCOUNTS and self._store.features.is_active(KEPT_LISTINGS)
        if theirs.id != record.id or (has_ended and not keeps_rows):
            return True  # the collection was deleted or made anew since, so these rows are obsolete
        if isinstance(theirs, ContainerRecord) and is_retired(theirs):
            return True
        if theirs.latest < record.latest and not has_ended:
            if not await self._has_failed(kind, name_hash, record):
                return False
            record = theirs
        if isinstance(record, AccountRecord):
            reports = await self._lacking(voter, record.id)
            owner = name_hash, name_hash, record.id
            asks = [
                PutRow(*owner, name.decode(), row)
                for name, row in reports.items()
                if row.deleted or await self._exists(record.name, name.decode())
            ]
            for at in range(0, len(asks), GROUP_ROWS_MAX):
                await voter.take(asks[at : at + GROUP_ROWS_MAX], COMMIT_DEADLINE_S)
            return not asks
        has_all = True
        for owner_id in (record.id, versions_id(record.id)):
            rows = await self._lacking(voter, owner_id)
            newest = max((row.timestamp for row in rows.values()), default=ZERO)
            for name, written in names_listed(record, owner_id, rows).items():
                _LISTED.reached()
                has_all = False
                with self._epochs.request():
                    await self._store.relist(record, name, written, newest)
        return has_all

    async def _is_empty(self, voter: Replica, record: Record) -> bool:
        """Tell a failed creation from what may be the last copy of a listing or a shard map."""
        if isinstance(record, ContainerRecord) and record.alive and is_retired(record):
            return False
        return not (
            await self._lacking(voter, record.id)
            or await self._lacking(voter, versions_id(record.id))
        )

    async def _exists(self, account: str, container: str) -> bool:
        """Tell whether a container exists; its deleted row may have been reclaimed already."""
        record = await self._store.records.containers.newest(self._store.hasher(account, container))
        return record is not None and record.alive

    async def _lacking(self, voter: Replica, owner_id: bytes) -> Mapping[bytes, Row]:
        """Return the rows that are newer on the device than on the voter."""
        found: dict[bytes, Row] = {}
        start: bytes | None = b""
        while start is not None:
            mine = await self._local.read(reads.RANGES, owner_id, start, None)
            theirs = await voter.read(reads.RANGES, owner_id, start, [stop for stop, _ in mine])
            at = start
            for (stop, held), (_, other) in zip(mine, theirs, strict=True):
                if held.digest != other.digest:
                    known = dict(await read_rows(voter, owner_id, at, stop))
                    held_rows = await read_rows(self._local, owner_id, at, stop)
                    found |= {
                        name: row for name, row in held_rows if _is_news(row, known.get(name))
                    }
                at = stop
            start = at or None
        return found


def _is_news(row: Row, known: Row | None) -> bool:
    """Tell whether a voter lacks a row; a missing tombstone is fine, it may have been reclaimed."""
    if known is None:
        return not row.deleted
    return known.timestamp < row.timestamp
