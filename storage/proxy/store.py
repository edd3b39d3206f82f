"""Implements `storage.proxy.engine.Engine` on top of the other modules of this folder."""

from __future__ import annotations

from collections.abc import Mapping

from atoll.world import World
from storage.model.container import ContainerRecord
from storage.model.object import PAYLOAD, STORED_SIZE, ObjectRecord
from storage.model.path import PathHasher
from storage.model.policies import Policies
from storage.model.timestamp import HybridClock
from storage.model.version_rows import VersionEntry, VersionQuery
from storage.placement.voters import Placement
from storage.proxy.agreement.ballots import Ballots
from storage.proxy.agreement.container_registers import ContainerRegisters
from storage.proxy.agreement.voters import Voters
from storage.proxy.engine import OpenedPayload, Unseal
from storage.proxy.listings.accounts import Accounts
from storage.proxy.listings.containers import Containers
from storage.proxy.manifest import Manifest
from storage.proxy.objects.objects import Objects
from storage.proxy.payloads.sealed import OpenSealed, refuse
from storage.proxy.policy_moves import Homes, OpenEither
from storage.proxy.quotas.ledger import Ledgers
from storage.proxy.quotas.quotas import Quotas
from storage.proxy.quotas.usage import Usages
from storage.proxy.registers.reachable import Reachable
from storage.proxy.segments import Composites
from storage.proxy.settings import EngineSettings


class Store:
    """The engine of one process. Its methods are described in `storage.proxy.engine.Engine`.

    Args:
        world: clock and threads.
        clock: of this process.
        hasher: of paths.
        placement: the rings.
        voters: the devices.
        settings: limits.

    Attributes:
        hasher: of paths.
        unseal: has the store's own keys; until it is set, sealed objects cannot be opened.
        expire_object: see `storage.proxy.objects.deletions.Deletions.expire`.
        relist: see `storage.proxy.registers.listing_repair.ListingRepair.relist`.
    """

    def __init__(
        self,
        world: World,
        clock: HybridClock,
        hasher: PathHasher,
        placement: Placement,
        voters: Voters,
        settings: EngineSettings,
    ) -> None:
        self.unseal: Unseal = refuse
        self.world = world
        self.clock = clock
        self.hasher = hasher
        self._placement = placement
        ballots = Ballots(world, clock, voters, settings.attempts_max)
        registers = ContainerRegisters(
            clock, hasher, placement, voters, ballots, settings.attempts_max
        )
        reachable = Reachable(world.clock, placement, voters)
        self.containers = Containers(
            clock, hasher, placement, voters, registers, settings, reachable
        )
        self.accounts = Accounts(clock, hasher, placement, voters, self.containers, settings)
        usages = Usages(hasher, placement, voters, self.containers, self.accounts)
        self.quotas = Quotas(world, Ledgers(self), usages, settings.request_deadline_s)
        self.objects = Objects(
            world,
            clock,
            hasher,
            placement,
            voters,
            ballots,
            registers,
            settings,
            self.quotas,
            reachable,
        )
        self.container = self.containers.find
        self.recent_container = self.containers.recent
        self.counters = self.containers.counters
        self.version_counters = self.containers.version_counters
        self.update_container = self.containers.update
        self.delete_container = self.containers.delete
        self.list_objects = self.containers.entries
        self.account = self.accounts.summary
        self.counters_by_policy = self.accounts.counters_by_policy
        self.update_account = self.accounts.update
        self.delete_account = self.accounts.delete
        self.list_containers = self.accounts.entries
        homes = Homes(self.objects.find_current, self.objects.carry)
        self.object = homes.reading(self.objects.find)
        self.trace_object = homes.reading(self.objects.trace)
        self.current_version = homes.reading(self.objects.find_current)
        self._find_with_payload = homes.reading(self.objects.find_with_payload)
        self.composites = Composites(self.container, self._find_with_payload)
        self.put_object = homes.storing(self.objects.put)
        self.put_composite = homes.storing(self.objects.put_composite)
        self.amend_object = homes.changing(self.objects.amend)
        self.delete_object = homes.changing(self.objects.deletions.delete)
        self.delete_objects = self.objects.mass_deletion(self.delete_object).delete
        self.delete_version = homes.changing(self.objects.deletions.delete_version)
        self.expire_object = homes.changing(self.objects.deletions.expire)
        self.relist = homes.changing(self.objects.relist)

    @property
    def policies(self) -> Policies:
        """The storage policies of the cluster."""
        return self._placement.known

    async def create_container(
        self, account: str, container: str, values: Mapping[str, str], policy: int | None = None
    ) -> bool:
        """Create a container and, where it is missing, its account."""
        await self.accounts.ensure(account)
        if policy is None:
            policy = self.policies.default.number
        return await self.containers.create(account, container, values, policy)

    async def list_versions(
        self, container: ContainerRecord, query: VersionQuery
    ) -> list[VersionEntry]:
        """List versions. The marked version shows where to begin, even if it is deleted by now."""
        marked: bytes | None = None
        if query.version_marker:
            held = await self.trace_object(container, query.key_marker, query.version_marker)
            marked = held and held.created
        return await self.containers.versions(container, query, marked)

    async def get_object(
        self, container: ContainerRecord, name: str, version: bytes | None = None
    ) -> tuple[ObjectRecord, OpenedPayload] | None:
        """Return an object's record, and a context manager that opens its payload."""
        found = await self._find_with_payload(container, name, version)
        if found is None:
            return None
        record, stored = found
        if record.manifest_size_bytes:
            return record, self.composites.open(record, stored, self.unseal)
        if STORED_SIZE in record.system:
            return record, OpenSealed(record, stored, self.unseal)
        return found

    def open(
        self, container: ContainerRecord, record: ObjectRecord, unseal: Unseal | None = None
    ) -> OpenedPayload:
        """Open an object's payload."""
        stored = self._open_stored(container, record)
        if record.manifest_size_bytes:
            return self.composites.open(record, stored, unseal or self.unseal)
        if STORED_SIZE in record.system:
            return OpenSealed(record, stored, unseal or self.unseal)
        return stored

    async def manifest(self, container: ContainerRecord, record: ObjectRecord) -> Manifest | None:
        """Return the manifest of a composite; None for a plain object."""
        if not record.manifest_size_bytes:
            return None
        return await self.composites.manifest(record, self._open_stored(container, record))

    def _open_stored(self, container: ContainerRecord, record: ObjectRecord) -> OpenedPayload:
        name_hash = self.hasher(record.account, record.container, record.name)
        stored = self.objects.payloads.open(record, container.policy, name_hash)
        if not container.is_moving:
            return stored
        moved = self.objects.payloads.open(record, container.moved.policy, name_hash)
        return OpenEither((moved, stored) if PAYLOAD in record.system else (stored, moved))
