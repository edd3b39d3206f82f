"""Starts splits and merges at random while clients work; the keepers have to finish them.

The clients' containers have too few names to be split often for their size, and one with a single
name never would be. Like a transition, a replacement of shards must be invisible, so it is not
reported to the checker.
"""

from __future__ import annotations

import trio

from storage.duties.duty import free_duty
from storage.model.container import TABLE, read_container
from storage.model.errors import StoreError
from storage.model.row import scan_rows
from storage.model.shards import belongs_to, is_retired, is_shard, root_name, shard_map
from storage.model.timestamp import ClockDriftError
from storage.model.version_rows import versions_id
from storage.placement.epochs import Epochs
from storage.proxy.store import Store
from storage.sharder.resharding import Resharding
from storage.simulation.activity import Activity, RunContext
from storage.simulation.checker import SPARE, VERSIONED, ViolationError
from storage.simulation.doors.exchange import ACCOUNT
from storage.simulation.process import OperationCutError

PAUSE_S_MAX, SLOW_PAUSE_S_MAX = 0.1, 3.0
WAIT_S_MAX = 90
BOUNDARIES = (b"a", b"b", b"b/x", b"b/y", b"c", b"n" * 599, b"o", b"v", b"w")
"""At, between and inside the names and prefixes that clients use."""
_PASSING = (StoreError, ClockDriftError, OperationCutError, ConnectionRefusedError)


class Reshards(Activity):
    """The random splits and merges of a run."""

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        self._cluster = run.cluster
        self._random = run.random
        self._containers = (*run.containers, *run.containers, SPARE, VERSIONED)

    @classmethod
    def is_wanted(cls, run: RunContext) -> bool:
        """Return whether the cluster has shards."""
        return run.cluster.shape.has_shards

    async def disturb(self) -> None:
        """Replace random shards until cancelled; slowly on long days."""
        pause_s_max = SLOW_PAUSE_S_MAX if self._run.is_slow else PAUSE_S_MAX
        while True:
            await trio.sleep(self._random.random() * pause_s_max)
            workers = self._cluster.workers
            try:
                outcome = await workers[self._random.randrange(len(workers))].request(self._replace)
            except _PASSING as error:
                outcome = type(error).__name__
            self._run.outcomes[f"reshard {outcome}"] += 1
            self._run.note("reshard", outcome)

    async def _replace(self, store: Store) -> str:
        """Start a replacement, or compete with the keepers to finish one."""
        name = self._containers[self._random.randrange(len(self._containers))]
        root = await store.container(ACCOUNT, name)
        if root is None:
            return "missing"
        duty = free_duty(store.world.clock)
        resharding = Resharding(store, Epochs(), duty, 0)
        if shard_map(root).targets:
            return "finished" if await resharding.run_once(ACCOUNT, name) else "overtaken"
        active = shard_map(root).active
        first = self._random.randrange(len(active))
        run = range(first, first + 1 + self._random.randrange(len(active) - first))
        start = active[first].start
        stop = active[run.stop].start if run.stop < len(active) else b"\xff"
        inner = [one for one in BOUNDARIES if start < one < stop and self._random.random() < 0.25]
        await resharding.replace(root, run, [start, *inner], [1] * len(active))
        return "started"

    async def check_leftovers(self) -> None:
        """Wait until the keepers have finished all replacements, and purged the retired shards.

        Raises:
            ViolationError: they do not.
        """
        for _ in range(WAIT_S_MAX):
            if not (problem := self._unfinished()):
                return
            await trio.sleep(1)
        raise ViolationError(problem)

    def _unfinished(self) -> str:
        for machine in self._cluster.machines:
            for number, index in machine.indexes.items():
                with index.snapshot() as snapshot:
                    for key, _ in snapshot.scan(TABLE, b""):
                        record = read_container(snapshot, key)
                        if record is None:
                            continue
                        where = f"device {number}, {record.name!r}"
                        if record.alive and shard_map(record).targets:
                            return f"{where}: a replacement of shards does not end"
                        owners = (record.id, versions_id(record.id)) if is_retired(record) else ()
                        if any(next(scan_rows(snapshot, one, b""), None) for one in owners):
                            return f"{where}: the rows of a retired shard are not purged"
                        if record.alive and self._is_orphan(record.account, record.name):
                            return f"{where}: a shard outlives its place in the map"
        return ""

    def _is_orphan(self, account: str, container: str) -> bool:
        if not is_shard(container):
            return False
        key = self._cluster.hasher(account, root_name(container))
        for machine in self._cluster.machines:
            for index in machine.indexes.values():
                with index.snapshot() as snapshot:
                    root = read_container(snapshot, key)
                if root is not None and belongs_to(container, root):
                    return False
        return True
