"""Moves the clients' objects between storage policies while they are read, replaced and deleted.

A transition must be invisible, so it is not reported to the checker: the histories, listings and
counters must be what they would be without it. At the end, no tier object may be left over.
Some objects also get a new seal, as when a master key rotates; that must be invisible too.
"""

from __future__ import annotations

from itertools import count

import trio

from storage.device.transaction import PARTS_GRACE_S
from storage.model.container import ContainerRecord
from storage.model.errors import StoreError
from storage.model.listing import Query
from storage.model.object import SEAL, ObjectRecord
from storage.model.tiers import tier_object_of, tiers_of
from storage.model.timestamp import ClockDriftError
from storage.model.version_rows import VersionQuery
from storage.proxy.store import Store
from storage.reaper.parts import PartSweeper
from storage.s3.encryption.seal import Mode, Seal
from storage.simulation.activity import Activity, RunContext
from storage.simulation.checker import VERSIONED, ViolationError
from storage.simulation.cluster import COLD_CLASS, HOUR_S
from storage.simulation.doors.exchange import ACCOUNT
from storage.simulation.process import OperationCutError

PAUSE_S_MAX, SLOW_PAUSE_S_MAX = 0.02, 2.0
RETRY_S = 0.2
"""The pause after a transition that could not be made."""
SWEEPS_MAX = 60
_PASSING = (StoreError, ClockDriftError, OperationCutError, ConnectionRefusedError)


class Transitions(Activity):
    """The transitions of a run."""

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        self._cluster = run.cluster
        self._random = run.random
        self._containers = (*run.cluster.shape.containers, VERSIONED)

    @classmethod
    def is_wanted(cls, run: RunContext) -> bool:
        """Return whether the cluster has storage classes."""
        return run.cluster.shape.has_tiers

    async def disturb(self) -> None:
        """Move random versions to random policies, until cancelled; slowly on long days.

        A day also counts as long once there were as many transitions as clients' operations. Each
        one leaves a tier object to clean up, and hundreds of them make a run ten times as costly.
        """
        for attempts in count():
            is_slow = self._run.is_slow or attempts >= self._run.steps // 2
            await trio.sleep(self._random.random() * (SLOW_PAUSE_S_MAX if is_slow else PAUSE_S_MAX))
            workers = self._cluster.workers
            try:
                outcome = await workers[self._random.randrange(len(workers))].request(self._move)
            except _PASSING as error:
                outcome = type(error).__name__
            self._run.outcomes[f"transition {outcome}"] += 1
            self._run.note("transition", outcome)
            if outcome != "done":
                await trio.sleep(self._random.random() * RETRY_S)

    async def _move(self, store: Store) -> str:
        first = self._random.randrange(len(self._containers))
        for name in (*self._containers[first:], *self._containers[:first]):
            container = await _container(store, name)
            entries = await store.list_versions(container, VersionQuery())
            entries = [one for one in entries if not one.is_delete_marker]
            if not entries:
                continue
            entry = entries[self._random.randrange(len(entries))]
            record = await store.object(container, entry.name, entry.version)
            if record is not None and record.is_data:
                policy = self._random.randrange(len(store.policies.all))
                await store.transitions.move(container, record, COLD_CLASS, policy)
                if not policy:
                    await store.reseal(container, record.name, record.version_id, _next_seal)
                return "done"
        return "missing"

    async def finish(self) -> None:
        """Let the grace periods pass, sweep, and compare tier objects with the records.

        Raises:
            ViolationError: a tier object is missing or left over.
        """
        self._cluster.let_pass(PARTS_GRACE_S + HOUR_S)
        difference: object = None
        for sweep in range(SWEEPS_MAX):
            if sweep == SWEEPS_MAX // 2:  # a row that was repaired meanwhile has a new grace period
                self._cluster.let_pass(PARTS_GRACE_S)
            await trio.sleep(1)
            try:
                difference = await self._cluster.workers[0].call(self._sweep)
            except _PASSING as error:
                difference = error
            if not difference:
                return
        raise ViolationError(f"tier objects and records differ: {difference!r}")

    async def _sweep(self, store: Store) -> set[tuple[str, str]]:
        """Sweep all tiers; return the tier objects that are missing or left over."""
        cluster = self._cluster
        indexes = {key: one for machine in cluster.machines for key, one in machine.indexes.items()}
        sweeper = PartSweeper(store.world, store, cluster.placement, indexes, 0)
        for _ in range(len(indexes) + len(self._containers) * len(store.policies.all)):
            await sweeper.run_once()
        difference: set[tuple[str, str]] = set()
        for name in self._containers:
            difference |= await _used(store, name) ^ await _stored(store, name)
        return difference


def _next_seal(record: ObjectRecord) -> str:
    """Return a seal without a key, so that plain objects take the path of a rewrap."""
    return Seal(Mode.CLUSTER, record.changed).to_system()[SEAL]


async def _container(store: Store, name: str) -> ContainerRecord:
    container = await store.container(ACCOUNT, name)
    if container is None:
        raise ViolationError(f"{name} is gone")
    return container


async def _used(store: Store, name: str) -> set[tuple[str, str]]:
    """Return container and name of the tier objects that a container's versions point to."""
    container = await _container(store, name)
    entries = await store.list_versions(container, VersionQuery())
    records = [await store.object(container, one.name, one.version) for one in entries]
    targets = [tier_object_of(one) for one in records if one is not None]
    return {(one.container, one.name) for one in targets if one is not None}


async def _stored(store: Store, name: str) -> set[tuple[str, str]]:
    """Return container and name of a container's tier objects."""
    stored: set[tuple[str, str]] = set()
    for hidden in tiers_of(await _container(store, name), store.policies).values():
        tier = await store.container(ACCOUNT, hidden)
        entries = [] if tier is None else await store.list_objects(tier, Query())
        stored |= {(hidden, one.name) for one in entries}
    return stored
