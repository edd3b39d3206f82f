"""Containers: configuration, exact counters, and listings over their replicas."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from storage.model.container import MOVE, RECORD_VERSION, ContainerRecord, Move, Stage
from storage.model.errors import (
    ContainerMissingError,
    ContainerMovingError,
    ContainerNotEmptyError,
    UnavailableError,
)
from storage.model.listing import Entry, Query
from storage.model.metadata import merge, stamp
from storage.model.mutation import ForgetRow
from storage.model.path import collection_id
from storage.model.reserved import is_reserved, parts_of
from storage.model.row import Counters
from storage.model.tiers import tiers_of
from storage.model.timestamp import ZERO, Timestamp
from storage.model.version_rows import VersionEntry, VersionQuery, versions_id
from storage.proxy.agreement.container_registers import DELETION
from storage.proxy.agreement.key_locks import KeyLocks
from storage.proxy.agreement.leases import Leases, run_out
from storage.proxy.agreement.quorum import majority
from storage.proxy.listings.listings import Owner, exact_counters, list_merged, list_versions_merged
from storage.proxy.registers.records import Records
from storage.replica import reads


class Containers:
    """The containers of a store."""

    def __init__(self, records: Records) -> None:
        self._clock = records.context.clock
        self._hasher = records.context.hasher
        self._placement = records.context.placement
        self._voters = records.context.voters
        self._registers = records.containers
        self._reachable = records.reachable
        self._key_locks = KeyLocks(records.context.settings.request_deadline_s)
        self._leases = Leases(self._living)

    # reading

    async def find(self, account: str, container: str) -> ContainerRecord | None:
        """Return a living container's record, or None."""
        name_hash = self._hasher(account, container)
        record: ContainerRecord | None
        try:
            record = await self._registers.newest(name_hash)
        except UnavailableError as error:
            record = await self._reachable.container(name_hash, error)
        return record if record is not None and record.alive else None

    async def recent(self, account: str, container: str) -> ContainerRecord | None:
        """Return what `find` does, from a lease: for requests about objects, which are frequent."""
        name_hash = self._hasher(account, container)
        if len(self._placement.container(name_hash)) == 1:
            return await self.find(account, container)
        try:
            return await self._leases.record(name_hash)
        except UnavailableError as error:
            record = await self._reachable.container(name_hash, error)
            return record if record is not None and record.alive else None

    async def _living(self, name_hash: bytes) -> ContainerRecord | None:
        record: ContainerRecord | None = await self._registers.newest(name_hash)
        return record if record is not None and record.alive else None

    async def _let_leases_run_out(self, name_hash: bytes) -> None:
        """Wait until no request uses the record that was replaced."""
        if len(self._placement.container(name_hash)) > 1:
            await run_out()

    async def counters(self, record: ContainerRecord) -> Counters:
        """Return a container's exact counters.

        The bytes include those of all versions, and of the multipart parts and tier objects stored
        beside the container.
        """
        return (await self.counters_with_tiers(record))[0]

    async def counters_with_tiers(self, record: ContainerRecord) -> tuple[Counters, dict[int, int]]:
        """Return what `counters` does, and how many of the bytes are tier objects, by policy."""
        own = await self._count(record, *self._rows(record))
        tiers: dict[int, int] = {}
        if is_reserved(record.name):
            return own, tiers
        size_bytes = own.size_bytes + (await self.version_counters(record)).size_bytes
        size_bytes += await self._bytes_beside(record, parts_of(record.name))
        for policy, name in tiers_of(record.name, self._placement.known).items():
            tiers[policy] = await self._bytes_beside(record, name)
        return own._replace(size_bytes=size_bytes + sum(tiers.values())), tiers

    async def _bytes_beside(self, record: ContainerRecord, hidden: str) -> int:
        """Return the bytes in one of a container's hidden containers; 0 if it does not exist."""
        try:
            beside = await self.find(record.account, hidden)
        except UnavailableError:
            if not self._reachable.allows(record):
                raise
            return 0
        return 0 if beside is None else (await self._count(beside, *self._rows(beside))).size_bytes

    async def version_counters(self, record: ContainerRecord) -> Counters:
        """Return the exact counters of a container's versions."""
        return await self._count(record, *self._version_rows(record))

    async def versions(
        self, record: ContainerRecord, query: VersionQuery, marked: bytes | None
    ) -> list[VersionEntry]:
        """List a container's versions; see `storage.model.version_rows.list_versions`."""
        place = self._rows(record)
        try:
            return await list_versions_merged(self._voters, *place, query, marked)
        except UnavailableError:
            if not self._reachable.allows(record):
                raise
            return await list_versions_merged(self._voters, *place, query, marked, needed=1)

    async def entries(self, record: ContainerRecord, query: Query) -> list[Entry]:
        """List a container's objects."""
        place = self._rows(record)
        try:
            return await list_merged(self._voters, *place, query)
        except UnavailableError:
            if not self._reachable.allows(record):
                raise
            return await list_merged(self._voters, *place, query, needed=1)

    async def _count(
        self, record: ContainerRecord, numbers: Sequence[int], owner: Owner
    ) -> Counters:
        try:
            return await exact_counters(self._voters, numbers, owner)
        except UnavailableError:
            if not self._reachable.allows(record):
                raise
            return await exact_counters(self._voters, numbers, owner, needed=1)

    def _rows(self, record: ContainerRecord) -> tuple[Sequence[int], Owner]:
        account_hash = self._hasher(record.account)
        name_hash = self._hasher(record.account, record.name)
        return self._placement.container(name_hash), Owner(account_hash, name_hash, record.id)

    def _version_rows(self, record: ContainerRecord) -> tuple[Sequence[int], Owner]:
        numbers, owner = self._rows(record)
        return numbers, owner._replace(id=versions_id(record.id))

    # writing

    async def create(
        self, account: str, container: str, values: Mapping[str, str], policy: int
    ) -> bool:
        """Create a container or merge metadata into it; tell whether it was created."""
        name_hash = self._hasher(account, container)
        drawn: set[bytes] = set()

        async def change(
            held: ContainerRecord | None, now: Timestamp, _: Sequence[int]
        ) -> ContainerRecord:
            if held is not None and held.alive:
                return _described(held, values, now)
            drawn.add(now)
            if held is not None:  # a client that saw the deletion may be ahead of it
                await self._let_leases_run_out(name_hash)
            generation = 1 if held is None else held.generation + 1
            return ContainerRecord(
                RECORD_VERSION,
                account,
                container,
                collection_id(name_hash, generation),
                generation,
                now,
                now,
                ZERO,
                policy,
                stamp(values, now),
            )

        async with self._key_locks.of(name_hash):
            held = await self._registers.change(name_hash, change)
            if held is not None and held.alive and values:
                await self._let_leases_run_out(name_hash)
        return held is None or not held.alive or held.created in drawn

    async def update(self, account: str, container: str, values: Mapping[str, str]) -> None:
        """Merge metadata into a container."""
        name_hash = self._hasher(account, container)

        async def change(
            held: ContainerRecord | None, now: Timestamp, _: Sequence[int]
        ) -> ContainerRecord:
            if held is None or not held.alive:
                raise ContainerMissingError(container)
            return _described(held, values, now)

        async with self._key_locks.of(name_hash):
            await self._registers.change(name_hash, change)
            await self._let_leases_run_out(name_hash)

    async def move(self, held: ContainerRecord, move: Move | None) -> None:
        """Record how far a container's move to another storage policy has come.

        Nothing happens if the container was deleted or its move went on since.

        Args:
            held: the container, as it was when this step was decided.
            move: the new state of the move; None if the container does not move any more.
        """
        is_there = move is not None and move.stage is Stage.DONE
        policy = held.moved.policy if is_there else held.policy
        name_hash = self._hasher(held.account, held.name)

        async def change(
            found: ContainerRecord | None, now: Timestamp, _: Sequence[int]
        ) -> ContainerRecord:
            if found is None or (found.id, found.move) != (held.id, held.move) or not found.alive:
                raise ContainerMissingError(held.name)
            told = stamp({MOVE: "" if move is None else move.text()}, now)
            return found._replace(changed=now, policy=policy, metadata=merge(found.metadata, told))

        async with self._key_locks.of(name_hash):
            try:
                await self._registers.change(name_hash, change)
            except ContainerMissingError:
                return

    async def delete(self, account: str, container: str) -> None:
        """Delete an empty container.

        Its rows are counted twice: before new rows are refused, and again after.
        """
        name_hash = self._hasher(account, container)
        needed = majority(len(self._placement.container(name_hash)))

        async def change(
            held: ContainerRecord | None, now: Timestamp, voters: Sequence[int]
        ) -> ContainerRecord:
            if held is None or not held.alive:
                raise ContainerMissingError(container)
            if held.move is not None:
                raise ContainerMovingError(container)
            for _, owner in (self._rows(held), self._version_rows(held)):
                if (await exact_counters(self._voters, voters, owner, needed)).rows:
                    raise ContainerNotEmptyError(container)
            metadata = merge(held.metadata, {DELETION: ("", now)})
            return held._replace(deleted=now, metadata=metadata)

        async with self._key_locks.of(name_hash):
            if needed > 1:
                held = await self._registers.newest(name_hash)
                await change(held, self._clock.now(), self._placement.container(name_hash))
            await self._registers.change(name_hash, change, is_deletion=True)
            await self._let_leases_run_out(name_hash)

    async def reclaim(
        self, account: str, container: str, owner_id: bytes, name: str, timestamp: Timestamp
    ) -> bool:
        """Forget a deleted row once all replicas agree.

        The row belongs to a container or, if the container's name is empty, to an account.

        Returns:
            Whether the row is forgotten, or does not matter any more.
        """
        if container:
            owner_hash = self._hasher(account, container)
            numbers = self._placement.container(owner_hash)
        else:
            owner_hash = self._hasher(account)
            numbers = self._placement.account(owner_hash)
        found = await self._voters.read(
            numbers, lambda replica: replica.read(reads.ROW, owner_id, name), everyone=True
        )
        if len(found) < len(numbers):
            return False
        rows = [row for row in found.values() if row is not None]
        if any(row.timestamp > timestamp for row in rows):
            return True
        if any(row.timestamp != timestamp for row in rows):
            return False
        ask = ForgetRow(owner_hash, owner_id, name, timestamp)
        votes = await self._voters.write({number: [ask] for number in numbers}, numbers)
        return not votes.unsent


def _described(held: ContainerRecord, values: Mapping[str, str], now: Timestamp) -> ContainerRecord:
    """Return a container's record with metadata merged into it."""
    return held._replace(changed=now, metadata=merge(held.metadata, stamp(values, now)))
