"""Reads the limit of a quota and its present usage from the store."""

from __future__ import annotations

from collections.abc import Sequence
from functools import reduce
from typing import NamedTuple

from storage.model.account import AccountRecord
from storage.model.collections import Collections
from storage.model.container import ContainerRecord
from storage.model.quotas import (
    NOTHING,
    UNLIMITED,
    Amount,
    Scope,
    account_limit,
    container_limit,
)
from storage.model.reserved import parts_of
from storage.model.row import Counters
from storage.model.tiers import tiers_of
from storage.proxy.agreement.context import EngineContext
from storage.proxy.agreement.request_scope import request_time
from storage.proxy.listings.accounts import Accounts
from storage.proxy.listings.containers import CollectRefunds, Containers
from storage.replica import reads


class Usage(NamedTuple):
    """A quota and its usage.

    Attributes:
        used: what is stored and acknowledged.
    """

    limit: Amount
    used: Amount

    @property
    def available(self) -> Amount:
        """What is left of the quota; below 0 if it is exceeded."""
        return self.limit - self.used


class Usages:
    """Looks up quotas and their usage."""

    def __init__(
        self,
        context: EngineContext,
        containers: Containers,
        accounts: Accounts,
        collect: CollectRefunds,
    ) -> None:
        self._collect = collect
        self._hasher = context.hasher
        self._placement = context.placement
        self._voters = context.voters
        self._containers = containers
        self._accounts = accounts

    async def container(self, account: str, container: str) -> ContainerRecord | None:
        """Return a living container's record, with all quotas in force, or None."""
        return await self._containers.recent(account, container, request_time())

    async def account(self, account: str) -> AccountRecord | None:
        """Return a living account's record, with all quotas in force, or None."""
        return await self._accounts.leased(account)

    async def is_deleted(self, account: str) -> bool:
        """Return whether an account was deleted; false if no record of it exists."""
        record = await self._accounts.newest(self._hasher(account))
        return record is not None and not record.alive

    async def find(
        self, scope: Scope, *, with_refunds: bool = False, confirmed_only: bool = False
    ) -> Usage:
        """Return a quota and its usage, which includes all writes acknowledged before this call.

        In a container with versioning, all versions count. Parts of multipart objects and open
        uploads count in their bucket.

        Args:
            with_refunds: whether to settle refunds first. Without that, the bytes may be too high.
            confirmed_only: whether to leave out rows that no majority is known to have. The usage
                may then be too low, so it must never be used to grant a slice.

        Raises:
            UnavailableError: too few replicas answer.
        """
        if scope.container:
            collect = self._collect if with_refunds else None
            return await self._of_container(scope, collect, confirmed_only)
        if with_refunds:
            await self._collect(scope.account, "")
        found = await self._accounts.summary(scope.account)
        if found is None:
            return Usage(UNLIMITED, NOTHING)
        record, counters = found
        limit = account_limit(record.values, scope.policy)
        if scope.policy is not None or confirmed_only:
            by_policy = await self._accounts.counters_by_policy(
                record, confirmed_only=confirmed_only
            )
            in_scope = [by_policy[policy] for policy in by_policy if scope.policy in (None, policy)]
            counters = reduce(Counters.add, in_scope, Counters())
        return Usage(limit, Amount(counters.size_bytes, counters.objects))

    async def _of_container(
        self, scope: Scope, collect: CollectRefunds | None, confirmed_only: bool
    ) -> Usage:
        record = await self._containers.find(scope.account, scope.container)
        if record is None:
            return Usage(UNLIMITED, NOTHING)
        counters, _ = await self._containers.counters_with_tiers(
            record, collect, confirmed_only=confirmed_only
        )
        versions = await self._containers.version_counters(record, confirmed_only=confirmed_only)
        used = Amount(counters.size_bytes, max(counters.objects, versions.objects))
        return Usage(container_limit(record.values), used)

    async def is_settled(self, scope: Scope) -> bool:
        """Tell whether all voters answer and agree, so that no write is on only some of them."""
        if scope.container:
            bucket = await self._containers.find(scope.account, scope.container)
            if bucket is None:
                return True
            tiers = tiers_of(bucket, self._placement.known)
            for name in (bucket.name, parts_of(bucket), *tiers.values()):
                container = await self._containers.find(scope.account, name)
                for location in () if container is None else self._containers.locations(container):
                    if not await self._are_alike(location.voters, location.id):
                        return False
            return True
        await self._accounts.summary(scope.account)  # delivers reports that the updater delays
        account_hash = self._hasher(scope.account)
        owed = await self._voters.read_each(
            lambda replica: replica.read(reads.OWED, account_hash, 1)
        )
        groups = set(self._placement.voters_of_collections(Collections.CONTAINERS))
        if any(owed.values()) or not all(map(set(owed).issuperset, groups)):
            return False
        account = await self._accounts.find(scope.account)
        numbers = self._placement.account(account_hash)
        return account is None or await self._are_alike(numbers, account.id)

    async def _are_alike(self, numbers: Sequence[int], owner_id: bytes) -> bool:
        found = await self._voters.read(
            numbers, lambda replica: replica.read(reads.COUNTERS, owner_id), everyone=True
        )
        return len(found) == len(numbers) and len(set(found.values())) == 1
