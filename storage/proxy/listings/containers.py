"""Containers: configuration, exact counters, and listings over their replicas."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial

import trio

from storage.model.collections import Collections
from storage.model.container import (
    BUCKET_OWNER,
    MOVE,
    NAMING,
    NAMING_BY_ID,
    RECORD_VERSION,
    VERSIONING,
    ContainerRecord,
    Move,
    Stage,
    is_same_stage,
)
from storage.model.errors import (
    ContainerMissingError,
    ContainerMovingError,
    ContainerNotEmptyError,
    OutcomeUnknownError,
    UnavailableError,
)
from storage.model.listing import Entry, Query
from storage.model.metadata import merge, stamp
from storage.model.mutation import ForgetRow, Mutation, Promise, Status
from storage.model.object import ObjectRecord
from storage.model.path import collection_id
from storage.model.reserved import is_reserved, parts_of
from storage.model.row import Counters
from storage.model.shards import (
    SHARD_MAP,
    ShardMap,
    belongs_to,
    is_plain,
    is_shard,
    root_name,
    shard_map,
    with_map,
)
from storage.model.tiers import tiers_of
from storage.model.timestamp import ZERO, Timestamp
from storage.model.version_rows import VersionEntry, VersionQuery, versions_id
from storage.placement.voters import of_hash
from storage.proxy.agreement.ballots import OutvotedError
from storage.proxy.agreement.busy_leases import BusyLeases
from storage.proxy.agreement.container_registers import DELETION
from storage.proxy.agreement.key_locks import KeyLocks
from storage.proxy.agreement.lease_notice import Leased
from storage.proxy.agreement.lease_terms import LeaseTerms
from storage.proxy.agreement.leases import run_out
from storage.proxy.agreement.quorum import Verdict, majority
from storage.proxy.engine import ContainerCheck, ContainerCondition
from storage.proxy.listings.listings import Owner, exact_counters
from storage.proxy.listings.shards import ShardReader, for_each
from storage.proxy.registers.records import Records
from storage.proxy.registers.routing import Location
from storage.replica import reads

CollectRefunds = Callable[[str, str], Awaitable[None]]
"""Settles the refunds of an account's bucket; see `storage.proxy.objects.refunds`."""


class Containers:
    """The containers of a store."""

    def __init__(self, records: Records, lease_terms: LeaseTerms) -> None:
        self._lease_terms = lease_terms
        self._clock = records.context.clock
        self._hasher = records.context.hasher
        self._placement = records.context.placement
        self._voters = records.context.voters
        self._registers = records.containers
        self._write_leases = records.write_leases
        self._reachable = records.reachable
        self._key_locks = KeyLocks(records.context.settings.request_deadline_s)
        self._late_rows = records.writes.late_rows
        self._router = records.router
        self._leases = records.router.leases
        self._busy: BusyLeases[bytes, ContainerRecord] = BusyLeases(
            lease_terms, Leased.BUCKETS, lambda record: BUCKET_OWNER in record.metadata
        )
        self._reader = ShardReader(records, self.find, self.recent)

    # reading

    async def find(self, account: str, container: str) -> ContainerRecord | None:
        """Return a living container's record, or None."""
        name_hash = self._hasher(account, container)
        record: ContainerRecord | None
        try:
            if len(self._placement.container(name_hash)) == 1:
                record = await self._registers.newest(name_hash)
            else:
                record = await self._renew_lease(name_hash)
        except UnavailableError as error:
            record = await self._reachable.container(name_hash, error)
        return record if record is not None and record.alive else None

    async def find_root(self, record: ContainerRecord) -> ContainerRecord | None:
        """Return the present record of a container, or of a shard's root; None once deleted."""
        if is_shard(record.name):
            root = await self.find(record.account, root_name(record.name))
            return root if root is not None and belongs_to(record.name, root) else None
        root = await self.find(record.account, record.name)
        return root if root is not None and root.id == record.id else None

    async def recent(
        self, account: str, container: str, at: float | None = None
    ) -> ContainerRecord | None:
        """Return what `find` does, from a lease that is valid at a time, by default now.

        A record with one voter is leased only for requests, which pass a time.
        """
        name_hash = self._hasher(account, container)
        if len(self._placement.container(name_hash)) == 1:
            if at is None:
                return await self.find(account, container)
            return self._busy.valid(name_hash, at) or await self._busy.read(
                name_hash, partial(self.find, account, container)
            )
        try:
            return await self._leases.record(name_hash, at)
        except UnavailableError as error:
            record = await self._reachable.container(name_hash, error)
            return record if record is not None and record.alive else None

    def expired(self, account: str, container: str, at: float) -> ContainerRecord | None:
        """Return a container's last known record if `recent` would have to read it again."""
        return self._leases.expired(self._hasher(account, container), at)

    async def _renew_lease(self, name_hash: bytes) -> ContainerRecord | None:
        """Read a record from a majority. A listing that follows confirms its map by the lease."""
        read_at = trio.current_time()
        record: ContainerRecord | None = await self._registers.newest(name_hash)
        if record is not None and record.alive:
            self._leases.grant(name_hash, record, read_at)
        return record

    async def _let_leases_run_out(
        self, name_hash: bytes, before: ContainerRecord | None, write_term_s: float = 0.0
    ) -> None:
        """Wait until no request uses the record that was replaced.

        Of the records with a single voter, only those of buckets have grants or leases. So the step
        that makes a new container a bucket does not wait for those.

        Args:
            write_term_s: how long writes may rely on the record, if the change matters to them.
                That is longer than all other leases.
        """
        is_replicated = len(self._placement.container(name_hash)) > 1
        if write_term_s:
            await run_out(write_term_s)
        elif before is not None and BUCKET_OWNER in before.metadata:
            await self._lease_terms.run_out(Leased.BUCKETS, is_replicated=is_replicated)
        elif is_replicated:
            await run_out()

    async def counters(
        self, record: ContainerRecord, collect: CollectRefunds | None = None
    ) -> Counters:
        """Return a container's exact counters.

        The bytes include those of all versions, and of the multipart parts and tier objects stored
        beside the container. `collect` is called before those are counted, if there are any.
        """
        return (await self.counters_with_tiers(record, collect))[0]

    async def counters_with_tiers(
        self,
        record: ContainerRecord,
        collect: CollectRefunds | None = None,
        *,
        confirmed_only: bool = False,
    ) -> tuple[Counters, dict[int, int]]:
        """Return what `counters` does, and how many of the bytes are tier objects, by policy.

        Args:
            confirmed_only: whether to leave out what only a minority has; see `exact_counters`.
        """
        count = partial(self._reader.counters, confirmed_only=confirmed_only)
        await self._late_rows.flush()  # replicas that differ would have to count all their rows
        own = await count(record, of_versions=False)
        if is_reserved(record.name):
            return own, {}
        size_bytes = own.size_bytes + (await count(record, of_versions=True)).size_bytes
        hidden = await self._payload_containers(record)
        if hidden and collect is not None:
            await collect(record.account, record.name)
        tiers: dict[int, int] = {}
        for container in hidden:
            counters = await count(container, of_versions=False)
            size_bytes += counters.size_bytes
            if container.name != parts_of(record):
                tiers[container.policy] = counters.size_bytes
        return own._replace(size_bytes=size_bytes), tiers

    async def _payload_containers(self, bucket: ContainerRecord) -> list[ContainerRecord]:
        """Return a bucket's existing containers of parts and of tier objects."""
        containers: list[ContainerRecord | None] = []
        for name in (parts_of(bucket), *tiers_of(bucket, self._placement.known).values()):
            try:
                containers.append(await self.find(bucket.account, name))
            except UnavailableError:
                if not self._reachable.allows(bucket):
                    raise
        return [container for container in containers if container is not None]

    async def version_counters(
        self, record: ContainerRecord, *, confirmed_only: bool = False
    ) -> Counters:
        """Return the exact counters of a container's versions."""
        return await self._reader.counters(record, of_versions=True, confirmed_only=confirmed_only)

    async def versions(
        self, record: ContainerRecord, query: VersionQuery, marked: bytes | None
    ) -> list[VersionEntry]:
        """List a container's versions; see `storage.model.version_rows.list_versions`."""
        return await self._reader.versions(record, query, marked)

    async def null_versions(self, record: ContainerRecord, name: str) -> list[Timestamp]:
        """Return the creation times under which a name's null version has version rows.

        Each write of that version has a new time, so its record does not lead to an outdated row.
        """
        if record.versioned_since == ZERO:
            return []
        return await self._reader.null_versions(record, name)

    async def versions_to_list(
        self, record: ContainerRecord, version: ObjectRecord
    ) -> list[Timestamp]:
        """Return the creation times of a version, and of the listed ones that it has replaced."""
        replaced = await self.null_versions(record, version.name) if version.is_null else []
        return [version.created, *replaced]

    async def entries(self, record: ContainerRecord, query: Query) -> list[Entry]:
        """List a container's objects."""
        return await self._reader.entries(record, query)

    def locations(self, record: ContainerRecord) -> list[Location]:
        """Return where a container's rows are: in its active shards, or in itself."""
        return self._router.active(record)

    # writing

    async def create(
        self,
        account: str,
        container: str,
        values: Mapping[str, str],
        policy: int,
        check_existing: ContainerCheck | None = None,
        *,
        names_by_id: bool = False,
    ) -> bool:
        """Create a container or merge metadata into it; tell whether it was created.

        Args:
            names_by_id: whether the names of a new container's hidden containers have its id.
        """
        name_hash = self._hasher(account, container)
        drawn: set[bytes] = set()
        awaited: set[bytes] = set()  # two creations that waited in every round might never end

        async def change(
            held: ContainerRecord | None, now: Timestamp, _: Sequence[int]
        ) -> ContainerRecord:
            if held is not None and held.alive:
                if check_existing is not None:
                    check_existing(held)
                return _described(held, values, now)
            drawn.add(now)
            if held is not None and held.id not in awaited:  # its deletion may still be waiting
                term_s = self._write_leases.term_after_deletion_s()
                await self._let_leases_run_out(name_hash, held, term_s)
                awaited.add(held.id)
            record = self._successor(account, container, held, now, policy, values)
            # If an older bucket's record was lost, its objects return now and need their parts.
            if not names_by_id or (held is None and await self._payload_containers(record)):
                return record
            return _described(record, {NAMING: NAMING_BY_ID}, now)

        async with self._key_locks.of(name_hash):
            held = await self._registers.change(name_hash, change)
            if held is not None and held.alive and values:
                await self._finish_update(name_hash, held, values)
        return held is None or not held.alive or held.created in drawn

    def _successor(
        self,
        account: str,
        container: str,
        previous: ContainerRecord | None,
        now: Timestamp,
        policy: int,
        values: Mapping[str, str],
    ) -> ContainerRecord:
        """Return the record of the next container of a name."""
        generation = 1 if previous is None else previous.generation + 1
        return ContainerRecord(
            RECORD_VERSION,
            account,
            container,
            collection_id(self._hasher(account, container), generation),
            generation,
            now,
            now,
            ZERO,
            policy,
            stamp(values, now),
        )

    async def cancel_creation(self, account: str, container: str, policy: int) -> None:
        """Supersede an interrupted creation that a minority may have, and that would spread.

        This never deletes a container that a majority has. On cancel: the outcome is unknown.

        Raises:
            UnavailableError: too few replicas answer, or the creation has taken effect.
        """
        name_hash = self._hasher(account, container)
        numbers = self._placement.container(name_hash)
        records = await self._voters.read(
            numbers,
            lambda replica: replica.read(reads.CONTAINER, name_hash),
            everyone=True,
            skips_slow=True,
        )
        if sum(record is None or not record.alive for record in records.values()) == len(numbers):
            return

        async def change(
            stored: ContainerRecord | None, now: Timestamp, _: Sequence[int]
        ) -> ContainerRecord:
            if stored is not None and stored.alive:
                raise UnavailableError(f"an interrupted creation of {container} has taken effect")
            record = self._successor(account, container, stored, now, policy, {DELETION: ""})
            return record._replace(deleted=now)

        async with self._key_locks.of(name_hash):
            await self._registers.change(name_hash, change)

    async def update(
        self,
        account: str,
        container: str,
        values: Mapping[str, str],
        only_if: ContainerCondition | None = None,
    ) -> None:
        """Merge metadata into a container; see `Engine.update_container`."""
        name_hash = self._hasher(account, container)

        async def change(
            held: ContainerRecord | None, now: Timestamp, _: Sequence[int]
        ) -> ContainerRecord:
            if held is None or not held.alive or (only_if is not None and not only_if(held)):
                raise ContainerMissingError(container)
            return _described(held, values, now)

        async with self._key_locks.of(name_hash):
            before = await self._registers.change(name_hash, change)
            await self._finish_update(name_hash, before, values)

    async def _finish_update(
        self, name_hash: bytes, before: ContainerRecord | None, values: Mapping[str, str]
    ) -> None:
        await self._publish_versioning(before, values)
        term_s = self._write_leases.term_after_update_s(values)
        await self._let_leases_run_out(name_hash, before, term_s)

    async def _publish_versioning(
        self, before: ContainerRecord | None, values: Mapping[str, str]
    ) -> None:
        """After a switch of versioning, make the shards refuse writers that do not know of it."""
        if before is not None and not is_plain(before) and VERSIONING in values:
            try:
                is_published = await self._publish(before)
            except UnavailableError:
                is_published = False
            if not is_published:
                raise OutcomeUnknownError("too few devices of the shards confirmed the change")

    async def _publish(self, before: ContainerRecord) -> bool:
        """Update the records of a root's shards after a change; return whether all confirmed."""
        root = await self._registers.newest(self._hasher(before.account, before.name)) or before
        shards = shard_map(before)
        locations = [
            self._router.location(before, one.number) for one in shards.active + shards.targets
        ]
        return all(await for_each(locations, lambda one: self._router.publish(root, one.name)))

    async def replace_map(self, root: ContainerRecord, shards: ShardMap) -> None:
        """Give a container another shard map, unless it was deleted or its map changed since.

        Args:
            root: the container, as it was when the new map was planned.
        """
        name_hash = self._hasher(root.account, root.name)

        async def change(
            current: ContainerRecord | None, now: Timestamp, _: Sequence[int]
        ) -> ContainerRecord:
            if current is None or not current.alive or current.id != root.id:
                raise ContainerMissingError(root.name)
            if current.metadata.get(SHARD_MAP) != root.metadata.get(SHARD_MAP):
                raise ContainerMissingError(root.name)
            return with_map(current, shards, now)

        async with self._key_locks.of(name_hash):
            with suppress(ContainerMissingError):
                await self._registers.change(name_hash, change)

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
            if found is None or not is_same_stage(found, held) or not found.alive:
                raise ContainerMissingError(held.name)
            told = stamp({MOVE: "" if move is None else move.text()}, now)
            return found._replace(changed=now, policy=policy, metadata=merge(found.metadata, told))

        async with self._key_locks.of(name_hash):
            try:
                await self._registers.change(name_hash, change)
            except ContainerMissingError:
                return

    async def delete(
        self, account: str, container: str, only_if: ContainerCondition | None = None
    ) -> None:
        """Delete an empty container; see `Engine.delete_container`.

        Its rows are counted twice: before new rows are refused, and again after.
        """
        name_hash = self._hasher(account, container)

        async def change(
            held: ContainerRecord | None, now: Timestamp, voters: Sequence[int]
        ) -> ContainerRecord:
            root = _deletable(held, container, only_if)
            await for_each(self.locations(root), partial(self._check_empty, root, now, voters))
            return root._replace(deleted=now, metadata=merge(root.metadata, {DELETION: ("", now)}))

        async with self._key_locks.of(name_hash):
            root = _deletable(await self._registers.newest(name_hash), container, only_if)
            for of_versions in (False, True):
                if (await self._reader.counters(root, of_versions=of_versions)).rows:
                    raise ContainerNotEmptyError(container)
            before = await self._registers.change(name_hash, change, is_deletion=True)
            if before is not None and not is_plain(before):
                with suppress(UnavailableError):  # the sharder deletes the shards that miss this
                    await self._publish(before)
            await self._let_leases_run_out(name_hash, before)

    async def _ban(self, shard: Location, ballot: Timestamp) -> Sequence[int]:
        """Make a majority of a shard refuse new rows until the root has a record after the ballot.

        Returns:
            The devices that refuse them.
        """
        ask: list[Mutation] = [Promise(shard.name_hash, ballot, True)]
        votes = await self._voters.write(dict.fromkeys(shard.voters, ask), shard.voters)
        if votes.verdict is Verdict.ENOUGH:
            return votes.accepted_by()
        if votes.refusal is Status.PROMISED:
            self._clock.observe(votes.newest_detail())
            raise OutvotedError("another deletion came between")
        raise UnavailableError("too few devices of a shard answered")

    async def _check_empty(
        self, root: ContainerRecord, ballot: Timestamp, banned: Sequence[int], location: Location
    ) -> None:
        """Count rows on devices that refuse new ones; `banned` are those of the root."""
        if is_shard(location.name):
            banned = await self._ban(location, ballot)
        needed = majority(len(location.voters))
        for owner_id in (location.id, versions_id(location.id)):
            owner = Owner(self._hasher(root.account), location.name_hash, owner_id)
            if (await exact_counters(self._voters, banned, owner, needed)).rows:
                raise ContainerNotEmptyError(root.name)

    async def reclaim(
        self, account: str, container: str, owner_id: bytes, name: str, timestamp: Timestamp
    ) -> bool:
        """Forget a deleted row once all replicas agree, and no device is about to become one.

        The row belongs to a container or, if the container's name is empty, to an account.

        Returns:
            Whether the row is forgotten, or does not matter any more.
        """
        if container:
            kind, owner_hash = Collections.CONTAINERS, self._hasher(account, container)
            numbers = self._placement.container(owner_hash)
        else:
            kind, owner_hash = Collections.ACCOUNTS, self._hasher(account)
            numbers = self._placement.account(owner_hash)
        if of_hash(self._placement.newcomers_of_collections(kind), owner_hash):
            return False
        found = await self._voters.read(
            numbers, lambda replica: replica.read(reads.ROW, owner_id, name), everyone=True
        )
        if len(found) < len(numbers):
            return False
        rows = [row for row in found.values() if row is not None]
        if not rows or any(row.timestamp > timestamp for row in rows):
            return True
        if any(row.timestamp != timestamp for row in rows):
            return False
        ask = ForgetRow(owner_hash, owner_id, name, timestamp)
        votes = await self._voters.write({number: [ask] for number in numbers}, numbers)
        return not votes.unsent


def _deletable(
    record: ContainerRecord | None, name: str, only_if: ContainerCondition | None
) -> ContainerRecord:
    """Return a container's record if nothing but its rows can prevent its deletion."""
    if record is None or not record.alive or (only_if is not None and not only_if(record)):
        raise ContainerMissingError(name)
    if record.move is not None:
        raise ContainerMovingError(name)
    return record


def _described(held: ContainerRecord, values: Mapping[str, str], now: Timestamp) -> ContainerRecord:
    """Return a container's record with metadata merged into it."""
    return held._replace(changed=now, metadata=merge(held.metadata, stamp(values, now)))
