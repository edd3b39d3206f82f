"""Implements `storage.proxy.engine.Engine` on top of the other modules of this folder."""

# ruff: noqa: D102 - `Engine` describes the methods

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import Final

from atoll.cluster_time import ClusterTime
from atoll.concurrency import both
from atoll.features import FeatureGate, FixedFeatures
from atoll.invariant import invariant
from atoll.world import World
from storage.model.account import AccountRecord
from storage.model.container import ContainerRecord
from storage.model.errors import ContainerNotEmptyError, StoreError, UnavailableError
from storage.model.features import BUCKET_IDS, PACKS, SITE_MARKS, TRASH
from storage.model.listing import Entry, Query
from storage.model.object import FRAGMENTS, NULL_VERSION, PAYLOAD, STORED_SIZE, TIER, ObjectRecord
from storage.model.path import PathHasher
from storage.model.policies import Policies
from storage.model.reserved import is_reserved
from storage.model.row import Counters
from storage.model.sites import is_following, require_writable
from storage.model.timestamp import ZERO, HybridClock, Timestamp
from storage.model.version_rows import VersionEntry, VersionQuery
from storage.placement.voters import Placement
from storage.proxy.agreement.context import EngineContext
from storage.proxy.agreement.lease_terms import LeaseTerms
from storage.proxy.agreement.request_scope import request_scope, request_time
from storage.proxy.agreement.voters import Voters
from storage.proxy.engine import (
    Attributes,
    Body,
    BytesBody,
    Condition,
    ContainerCheck,
    ContainerCondition,
    Deletion,
    Lookup,
    OpenedPayload,
    PreparedAmendment,
    Shown,
    Unseal,
    Versioning,
)
from storage.proxy.garbage import Collector
from storage.proxy.imports import Imports
from storage.proxy.listings.accounts import Accounts
from storage.proxy.listings.containers import Containers
from storage.proxy.manifest import Manifest
from storage.proxy.objects.amendments import Amendments, Reseal
from storage.proxy.objects.deletions import Deletions
from storage.proxy.objects.grafts import Grafts
from storage.proxy.objects.mass_deletion import MassDeletion, delete_each
from storage.proxy.objects.move_follower import FollowedPayload, MoveFollower
from storage.proxy.objects.objects import Objects
from storage.proxy.objects.policy_migration import NameMigration
from storage.proxy.objects.put import NewObject, Puts
from storage.proxy.objects.refunds import Refunds
from storage.proxy.objects.stored import StoredPayloads
from storage.proxy.objects.tier_objects import TierObjects
from storage.proxy.objects.tier_reading import TierReader
from storage.proxy.objects.transitions import Transitions
from storage.proxy.payloads.encryption import StoreEncryption
from storage.proxy.payloads.reading import InlinePayload
from storage.proxy.payloads.sealed import NoKeys, OpenSealed, SealKeys
from storage.proxy.policy_moves import OpenEither, change_at_home
from storage.proxy.quotas.quotas import Quotas
from storage.proxy.quotas.slice_table import SliceTables
from storage.proxy.quotas.usage import Usages
from storage.proxy.registers.listing_repair import ListingRepair
from storage.proxy.registers.records import assemble
from storage.proxy.segments import Composites
from storage.proxy.settings import EngineSettings
from storage.proxy.trash.restorer import Restorer

_FIRST: Final = VersionQuery(limit=1)


class Store:
    """The engine of one process: makes its parts, and hands each request to the right one.

    `Engine` describes the methods, and `EngineContext` the arguments.

    Attributes:
        features: decides which formats may be written. The node sets it.
        keys: for sealed objects. The node sets them; roles add the key file's at each reload.
        imports: serves the containers that are being imported. Roles that use those set it.
        guard: implements `check_writable`, in the processes that act for clients.
    """

    def __init__(
        self,
        world: World,
        clock: HybridClock,
        hasher: PathHasher,
        placement: Placement,
        voters: Voters,
        settings: EngineSettings,
        time: ClusterTime | None = None,
    ) -> None:
        self.features: FeatureGate = FixedFeatures()
        self.keys: SealKeys = NoKeys()
        self.imports: Imports | None = None
        self.guard: Callable[[str], Awaitable[None]] | None = None
        self.world = world
        self.clock = clock
        self.time = time or ClusterTime(world.clock)
        self.hasher = hasher
        self._placement = placement
        context = EngineContext(world, clock, hasher, placement, voters, settings, self.time)
        self.records = records = assemble(context, lambda: self.features.is_active(PACKS))
        self.payloads = StoredPayloads(context, lambda one: self.features.is_active(one))
        self.lease_terms = LeaseTerms(context, lambda: self.features)
        self.containers = Containers(records, self.lease_terms)
        self.accounts = Accounts(records, self.containers, self.lease_terms, lambda: self.features)
        self.moves = MoveFollower(self.containers, settings.attempts_max)
        self.objects = Objects(records, self.payloads, self.moves)
        self._tier_reader = TierReader(placement, self.containers, self.objects, self.restore)
        self.composites = Composites(self.containers.recent, self._find_segment, self.restore)
        self._amendments = Amendments(records)
        self.refunds = Refunds(context, self, self._amendments)
        usages = Usages(context, self.containers, self.accounts, self.refunds.collect)
        self.quotas = Quotas(context, SliceTables(self), usages)  # the tables are stored objects
        self.collector = Collector(self)
        self.migration = NameMigration(records, self.payloads, self.collector)
        self.deletions = Deletions(records)
        self.tiers = TierObjects(records, self.containers, self.collector)
        self.encryption = StoreEncryption(lambda: self.features)
        self.puts = Puts(
            records, self.payloads, self.quotas, self.migration, self.tiers, self.encryption
        )
        self.grafts = Grafts(records)
        self.transitions = Transitions(
            clock, self.objects, self._tier_reader, self.tiers, self.puts, self._amendments
        )
        self._mass_deletion = MassDeletion(records, self.deletions)
        self.trash = Restorer(self, records, self.migration)
        records.registers.restore = self.trash.restore_name
        records.registers.has_trash = lambda: self.features.is_active(TRASH)
        self.payloads.restore = self.trash.restore_fragments
        self._listing_repair = ListingRepair(
            records, self.trash.restore_name, lambda: self.features.is_active(SITE_MARKS)
        )

    @property
    def policies(self) -> Policies:
        """The storage policies of the cluster."""
        return self._placement.known

    def _imports_of(self, container: ContainerRecord) -> Imports:
        if self.imports is None:
            raise UnavailableError(f"{container.name} is being imported; use the S3 or Swift API")
        return self.imports

    # accounts

    async def check_writable(self, account: str) -> None:
        if self.guard is not None and not is_reserved(account) and not is_following.get():
            await self.guard(account)

    async def account(
        self, account: str, *, with_refunds: bool = True
    ) -> tuple[AccountRecord, Counters] | None:
        if with_refunds:
            await self.refunds.try_collect(account)
        return await self.accounts.summary(account)

    async def account_record(self, account: str) -> AccountRecord | None:
        return await self.accounts.find(account)

    async def request_account(self, account: str) -> AccountRecord | None:
        return await self.accounts.leased(account)

    async def counters_by_policy(self, record: AccountRecord) -> Mapping[int, Counters]:
        return await self.accounts.counters_by_policy(record)

    async def update_account(self, account: str, values: Mapping[str, str]) -> None:
        await self.check_writable(account)
        await self.accounts.update(account, values)

    async def delete_account(self, account: str) -> None:
        await self.check_writable(account)
        await self.accounts.delete(account)

    async def list_containers(self, account: str, query: Query) -> list[Entry]:
        return await self.accounts.entries(account, query)

    # containers

    async def container(self, account: str, container: str) -> ContainerRecord | None:
        return await self.containers.find(account, container)

    async def trace_container(self, account: str, container: str) -> ContainerRecord | None:
        return await self.records.containers.newest(self.hasher(account, container))

    async def recent_container(self, account: str, container: str) -> ContainerRecord | None:
        return await self.containers.recent(account, container)

    async def request_container(self, account: str, container: str) -> ContainerRecord | None:
        return await self.containers.recent(account, container, request_time())

    def needs_lookup(self, container: ContainerRecord, *, with_account: bool) -> bool:
        account, at = container.account, request_time()
        if with_account and self.accounts.is_expired(account, at):
            return True
        return self.containers.expired(account, container.name, at) is not None

    def has_peers(self) -> bool:
        return not all(one.is_local for one in self.records.context.voters.replicas.values())

    def has_replicas(self, container: ContainerRecord) -> bool:
        return len(self._placement.container(self.hasher(container.account, container.name))) > 1

    async def counters(self, container: ContainerRecord, *, with_refunds: bool = True) -> Counters:
        collect = self.refunds.try_collect if with_refunds else None
        return await self.containers.counters(container, collect)

    async def version_counters(self, container: ContainerRecord) -> Counters:
        return await self.containers.version_counters(container)

    async def create_container(
        self,
        account: str,
        container: str,
        values: Mapping[str, str],
        policy: int | None = None,
        check_existing: ContainerCheck | None = None,
    ) -> bool:
        """Create a container and, where it is missing, its account."""
        await self.check_writable(account)
        await self.accounts.ensure(account)
        policy = self.policies.default.number if policy is None else policy
        is_bucket = not is_reserved(account) and not is_reserved(container)
        by_id = is_bucket and self.features.is_active(BUCKET_IDS)
        create = partial(self.containers.create, names_by_id=by_id)
        return await create(account, container, values, policy, check_existing)

    async def update_container(
        self,
        account: str,
        container: str,
        values: Mapping[str, str],
        only_if: ContainerCondition | None = None,
    ) -> None:
        await self.check_writable(account)
        await self.containers.update(account, container, values, only_if)

    async def delete_container(
        self, account: str, container: str, only_if: ContainerCondition | None = None
    ) -> None:
        await self.check_writable(account)
        record = await self.containers.find(account, container)
        is_importing = record is not None and record.is_importing
        if record is not None and is_importing and await self.list_versions(record, _FIRST):
            raise ContainerNotEmptyError(container)
        await self.containers.delete(account, container, only_if)

    async def list_objects(self, container: ContainerRecord, query: Query) -> list[Entry]:
        if container.is_importing:
            return await self._imports_of(container).list_objects(container, query)
        return await self.containers.entries(container, query)

    async def list_versions(
        self, container: ContainerRecord, query: VersionQuery
    ) -> list[VersionEntry]:
        """List versions. The marked version shows where to begin, even if it is deleted by now."""
        if container.is_importing:
            return await self._imports_of(container).list_versions(container, query)
        marked: bytes | None = None
        if query.version_marker:
            held = await self.trace_object(container, query.key_marker, query.version_marker)
            marked = held and held.created
        return await self.containers.versions(container, query, marked)

    # reading objects

    async def object(
        self, container: ContainerRecord, name: str, version: bytes | None = None
    ) -> ObjectRecord | None:
        if container.is_importing:
            record = await self._imports_of(container).find(container, name, version)
            is_shown = version is not None or self.records.recorder.lives(record, container)
            return record if is_shown else None
        return await self.objects.find(container, name, version)

    async def look_up(
        self, account: str, container: str, name: str, *, with_payload: bool = False
    ) -> Lookup:
        guess = self.containers.expired(account, container, request_time())
        if guess is None or guess.is_importing:
            current = await self.request_container(account, container)
        else:
            current, peeked = await both(
                partial(self.request_container, account, container),
                partial(self.objects.peek, guess, name, with_payload),
            )
            if peeked is not None and current == guess:
                if peeked.record is None or peeked.payload is None:
                    return peeked
                return peeked._replace(payload=self._readable(guess, peeked.record, peeked.payload))
        if current is None:
            return Lookup(None)
        if not with_payload:
            return Lookup(current, await self.object(current, name))
        found = await self.get_object(current, name)
        return Lookup(current) if found is None else Lookup(current, found[0], found[1])

    async def restore(self, account: str, container: str, name: str) -> None:
        await self.trash.restore_name(self.hasher(account, container, name))

    async def prefetch_versions(self, container: ContainerRecord, name: str) -> None:
        await self.objects.prefetch_versions(container, name)

    async def trace_object(
        self, container: ContainerRecord, name: str, version: bytes
    ) -> ObjectRecord | None:
        return await self.objects.trace(container, name, version)

    async def all_copies(self, container: ContainerRecord, name: str) -> list[ObjectRecord]:
        return await self.objects.all_copies(container, name)

    async def current_version(self, container: ContainerRecord, name: str) -> ObjectRecord | None:
        if container.is_importing:
            return await self._imports_of(container).find(container, name, None)
        return await self.objects.find_current(container, name)

    async def get_object(
        self, container: ContainerRecord, name: str, version: bytes | None = None
    ) -> tuple[ObjectRecord, OpenedPayload] | None:
        """Return an object's record, and a context manager that opens its payload."""
        if container.is_importing:
            merged = await self.object(container, name, version)
            return None if merged is None else (merged, self.open(container, merged))
        if request_scope.get() is None:
            find = partial(self.objects.find_with_payload, name=name, version=version)
            found = await self.moves.read(container, find)
        else:
            found = await self.objects.find_with_payload(container, name, version)
        if found is None:
            return None
        record, stored = found
        return record, self._readable(container, record, stored)

    def _readable(
        self, container: ContainerRecord, record: ObjectRecord, stored: OpenedPayload
    ) -> OpenedPayload:
        if self._placement.known.has_tiers or TIER in record.system:
            stored = self._tier_reader.open(container, record, stored)
        if request_scope.get() is None and not isinstance(stored, InlinePayload):
            stored = self._followed(container, record, stored)
        return self._decode(record, stored, None)

    def _followed(
        self, container: ContainerRecord, record: ObjectRecord, stored: OpenedPayload
    ) -> OpenedPayload:
        reopen = partial(self._tier_reader.reopen, record)
        return FollowedPayload(self.moves, container, lambda _: stored, reopen)

    def open(
        self, container: ContainerRecord, record: ObjectRecord, unseal: Unseal | None = None
    ) -> OpenedPayload:
        """Open an object's payload."""
        return self._decode(record, self.open_stored(container, record), unseal)

    def _decode(
        self, record: ObjectRecord, stored: OpenedPayload, unseal: Unseal | None
    ) -> OpenedPayload:
        if record.manifest_size_bytes:
            return self.composites.open(record, stored, unseal or self.keys.unseal)
        if STORED_SIZE in record.system:
            return OpenSealed(record, stored, unseal or self.keys.unseal)
        return stored

    async def manifest(self, container: ContainerRecord, record: ObjectRecord) -> Manifest | None:
        """Return the manifest of a composite; None for a plain object."""
        if not record.manifest_size_bytes:
            return None
        return await self.composites.manifest(record, self.open_stored(container, record))

    async def _find_segment(
        self, container: ContainerRecord, name: str
    ) -> tuple[ObjectRecord, OpenedPayload] | None:
        if not container.is_importing:
            return await self._tier_reader.find_with_payload(container, name)
        record = await self.object(container, name)
        return None if record is None else (record, self.open_stored(container, record))

    def open_stored(self, container: ContainerRecord, record: ObjectRecord) -> OpenedPayload:
        """Open the bytes as they are stored: ciphertext, or a manifest."""
        if record.changed == ZERO:
            return self._imports_of(container).open(container, record)
        if request_scope.get() is not None:
            return self._open_in(record, container)
        reopen = partial(self._tier_reader.reopen, record)
        return FollowedPayload(self.moves, container, partial(self._open_in, record), reopen)

    def _open_in(self, record: ObjectRecord, container: ContainerRecord) -> OpenedPayload:
        name_hash = self.hasher(record.account, record.container, record.name)
        if not container.is_moving:
            stored = self.payloads.open(record, container.policy, name_hash)
            return self._tier_reader.open(container, record, stored)
        policies = [container.policy, container.moved.policy]
        if PAYLOAD in record.system:
            policies.reverse()
        if FRAGMENTS in record.system:
            policies = [policy for policy in policies if self._placement.erasure(policy)]
        either = OpenEither([self.payloads.open(record, policy, name_hash) for policy in policies])
        return self._tier_reader.open(container, record, either)

    # writing objects

    async def put_object(
        self,
        container: ContainerRecord,
        name: str,
        attributes: Attributes,
        body: Body,
        *,
        size_bytes: int | None = None,
        etag: str | None = None,
        condition: Condition | None = None,
        versioned: Versioning = Versioning.OFF,
        write_id: Timestamp | None = None,
    ) -> ObjectRecord:
        require_writable(container)
        if request_scope.get() is None:
            container = await self.moves.current(container)
        if condition is not None and container.is_importing:
            await self._imports_of(container).fetch(container, name, None, condition)
        new = NewObject(container, name, attributes, body, size_bytes, etag, condition, versioned)
        return await self.puts.put(new, write_id)

    async def put_composite(
        self,
        container: ContainerRecord,
        name: str,
        attributes: Attributes,
        manifest: bytes,
        *,
        size_bytes: int,
        etag: str,
        condition: Condition | None = None,
        versioned: Versioning = Versioning.OFF,
        write_id: Timestamp | None = None,
    ) -> ObjectRecord:
        require_writable(container)
        if request_scope.get() is None:
            container = await self.moves.current(container)
        invariant(bool(manifest), "a manifest has bytes", container=container.name, name=name)
        if condition is not None and container.is_importing:
            await self._imports_of(container).fetch(container, name, None, condition)
        body, shown = BytesBody(manifest), Shown(size_bytes, etag)
        new = NewObject(
            container, name, attributes, body, len(manifest), None, condition, versioned, shown
        )
        return await self.puts.put(new, write_id)

    async def prepare_amendment(
        self, container: ContainerRecord, record: ObjectRecord
    ) -> PreparedAmendment | None:
        return await self._amendments.prepare(container, record)

    async def amend_object(
        self,
        container: ContainerRecord,
        name: str,
        change: Callable[[ObjectRecord], Attributes],
        version: bytes | None = None,
        *,
        bypass_governance: bool = False,
        prepared: PreparedAmendment | None = None,
    ) -> ObjectRecord:
        require_writable(container)
        if request_scope.get() is None:
            container = await self.moves.current(container)
        if container.is_importing:
            await self._imports_of(container).fetch(container, name, version)
        return await change_at_home(
            self._amendments.amend,
            container,
            name,
            change,
            version,
            bypass_governance=bypass_governance,
            prepared=prepared,
        )

    async def reseal(
        self, container: ContainerRecord, name: str, version: bytes, seal_for: Reseal
    ) -> None:
        """Replace a version's seal, if it exists and needs that; see `Amendments.reseal`."""
        container = await self.moves.current(container)
        record = await self.objects.trace(container, name, version)
        if record is not None and record.is_data and seal_for(record) is not None:
            await change_at_home(self._amendments.reseal, container, name, version, seal_for)

    async def delete_object(
        self,
        container: ContainerRecord,
        name: str,
        condition: Condition | None = None,
        *,
        versioned: Versioning = Versioning.OFF,
        marked: Mapping[str, str] | None = None,
        is_exact: bool = True,
    ) -> Deletion:
        require_writable(container)
        if request_scope.get() is None:
            container = await self.moves.current(container)
        if container.is_importing:
            imports = self._imports_of(container)
            return await imports.delete_object(container, name, condition, versioned, marked)
        if versioned is not Versioning.OFF:
            await self.migration.carry_if_new(container, name)
        return await change_at_home(
            self.deletions.delete,
            container,
            name,
            condition,
            versioned=versioned,
            marked=marked,
            is_exact=is_exact,
        )

    async def delete_objects(
        self, container: ContainerRecord, names: Sequence[str], *, is_exact: bool = True
    ) -> list[Deletion | StoreError]:
        require_writable(container)
        if request_scope.get() is None:
            try:
                container = await self.moves.current(container)
            except StoreError as failure:
                return [failure for _ in names]
        if not container.is_importing:
            return await self._mass_deletion.delete(container, names, is_exact)
        return await delete_each(partial(self.delete_object, container), names)

    async def delete_version(
        self,
        container: ContainerRecord,
        name: str,
        version: bytes,
        condition: Condition | None = None,
        *,
        bypass_governance: bool = False,
        marked: Mapping[str, str] | None = None,
    ) -> ObjectRecord:
        require_writable(container)
        if request_scope.get() is None:
            container = await self.moves.current(container)
        if container.is_importing:
            return await self._imports_of(container).delete_version(
                container, name, version, condition, bypass_governance, marked
            )
        return await change_at_home(
            self.deletions.delete_version,
            container,
            name,
            version,
            condition,
            bypass_governance=bypass_governance,
            marked=marked,
        )

    async def expire_object(
        self, container: ContainerRecord, name: str, version: bytes, write_id: bytes
    ) -> bool:
        """Delete an expired object; see `Deletions.expire`."""
        container = await self.moves.current(container)
        if container.is_importing and version == NULL_VERSION:
            await self._imports_of(container).record_deletion(container, name, version)
        return await change_at_home(self.deletions.expire, container, name, version, write_id)

    async def relist(
        self,
        container: ContainerRecord,
        name: str,
        versions: Iterable[Timestamp],
        newest: Timestamp,
    ) -> None:
        """Write the rows of a name again; see `ListingRepair.relist`.

        Args:
            container: the name's container, or the shard in which its rows are in doubt. The record
                may be from before a move, so the container's current one is used instead.
                Nothing is done if the container was deleted.
        """
        if root := await self.containers.find_root(container):
            await change_at_home(self._listing_repair.relist, root, name, versions, newest)

    async def ensure_listed(self, container: ContainerRecord, record: ObjectRecord) -> None:
        is_listed = await self._listing_repair.is_listed(container, record)
        root = await self.containers.find_root(container)  # after the row, to notice any split
        if root is not None and not (is_listed and root.latest == container.latest):
            versions = await self.containers.versions_to_list(root, record)
            await self.relist(root, record.name, versions, record.changed)
