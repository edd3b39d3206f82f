"""Creates the containers of tier objects, and deletes the tier objects that no record points to.

`storage.model.tiers` explains what they are. An unused one is deleted by its writer if the record
was refused, through the table `due` if the record was replaced, and otherwise by the sweeper.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

import trio

from atoll.branch import Branch
from atoll.world import wall_ms
from storage.model.container import ContainerRecord
from storage.model.errors import (
    OutcomeUnknownError,
    StoreError,
    UnavailableError,
)
from storage.model.tiers import COMMIT_S_MAX, TierObject
from storage.model.timestamp import Timestamp, milliseconds
from storage.proxy.garbage import Collector, HiddenObject
from storage.proxy.listings.containers import Containers
from storage.proxy.registers.records import Records
from storage.replica import reads

_RECLAIMED = Branch("tier: an object that no record points to was deleted")


class TierObjects:
    """The tier objects of a store."""

    def __init__(self, records: Records, containers: Containers, collector: Collector) -> None:
        self._clock = records.context.world.clock
        self._hasher = records.context.hasher
        self._voters = records.context.voters
        self._container_registers = records.containers
        self._registers = records.registers
        self._writes = records.writes
        self._containers = containers
        self._collector = collector

    async def container(self, account: str, target: TierObject) -> ContainerRecord:
        """Return the container of a tier object; create it on first use.

        Raises:
            UnavailableError: the container vanished right after it was created.
        """
        container = await self._containers.find(account, target.container)
        if container is None:
            await self._containers.create(account, target.container, {}, target.policy)
            container = await self._containers.find(account, target.container)
        if container is None:
            raise UnavailableError(f"{target.container!r} of {account!r} vanished")
        return container

    @asynccontextmanager
    async def committing(
        self, account: str, target: TierObject, stored: Timestamp | None = None
    ) -> AsyncIterator[None]:
        """Limit the time to store a record that points to a new tier object; clean up if it fails.

        Args:
            stored: when the tier object was stored; by default just now.

        Raises:
            UnavailableError: that was so long ago that the sweeper may delete it.
            OutcomeUnknownError: the time has passed.
        """
        if stored is not None and wall_ms(self._clock) - milliseconds(stored) > 1000 * COMMIT_S_MAX:
            raise UnavailableError(f"{target.owner_name}: storing its payload took too long")
        with trio.move_on_after(COMMIT_S_MAX):
            try:
                yield
            except (OutcomeUnknownError, ExceptionGroup):
                raise
            except Exception:  # not if cancelled: the record may have been sent
                with suppress(StoreError):  # the sweeper tries again
                    await self.reclaim(account, target)
                raise
            return
        raise OutcomeUnknownError(f"the record was not confirmed within {COMMIT_S_MAX:g} s")

    async def reclaim(
        self, account: str, target: TierObject, replaced: bytes = b"", *, is_inferred: bool = False
    ) -> bool:
        """Delete a tier object unless a record points to it; return whether it was deleted.

        Its writer must have finished, or be past `COMMIT_S_MAX`.

        Args:
            replaced: timestamp of the record that replaced the one that pointed to it, if known.
            is_inferred: whether it goes to the trash; see `Collector.delete_proven`.

        Raises:
            UnavailableError: too few replicas answer to be sure.
        """
        if not await self.is_unused(account, target, replaced):
            return False
        container = await self._containers.find(account, target.container)
        if container is None:
            return False
        _RECLAIMED.reached()
        garbage = [HiddenObject(container, target.name, None)]
        return await self._collector.delete_proven(garbage, is_inferred=is_inferred) > 0

    async def is_unused(self, account: str, target: TierObject, replaced: bytes = b"") -> bool:
        """Return whether no record points to a tier object; see `reclaim`."""
        name_hash = self._hasher(account, target.owner_container)
        owner: ContainerRecord | None = await self._container_registers.newest(name_hash)
        if owner is None:
            return False  # a deletion leaves a record, so the bucket was lost and may come back
        return not owner.alive or not await self._may_be_used(owner, target, replaced)

    async def _may_be_used(
        self, owner: ContainerRecord, target: TierObject, replaced: bytes
    ) -> bool:
        """Tell whether a record that points to a tier object exists, if only on one device.

        A reader may still bring such a record to a majority, unless the majority has a newer one.
        """
        if owner.is_moving:
            return True  # its records may be in either policy; the sweeper looks again later
        name, version = self._writes.name(owner, target.owner_name), target.owner_version
        agreed = await self._registers.version(name, version)
        if target.is_used_by(agreed):
            return True
        prefix = name.prefix
        records = await self._voters.read(
            name.voters, lambda replica: replica.read(reads.VERSION, prefix, version), everyone=True
        )
        if any(map(target.is_used_by, records.values())):
            return True
        if len(records) == len(name.voters):
            return False
        newest = b"" if agreed is None else agreed.changed
        if b"" < replaced <= newest and not await self._may_be_resent(
            owner.account, target, newest
        ):
            return False
        raise UnavailableError(f"{target.owner_name}: a device that may hold it is down")

    async def _may_be_resent(self, account: str, target: TierObject, after: bytes) -> bool:
        """Tell whether `committing` still let a writer send its record after a given time."""
        container = await self._containers.find(account, target.container)
        if container is None:
            return False
        stored = await self._registers.current(self._writes.name(container, target.name))
        if stored is None:
            return False
        return milliseconds(after) - milliseconds(stored.created) <= 2 * 1000 * COMMIT_S_MAX
