"""A second cluster that follows the first while all of its clients work.

If it states that it is complete up to some time, then its contents must be a valid result for a
listing of the primary that began at that time. In the end, both sites must be equal.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial

import trio

from storage.duties.failures import EXPECTED
from storage.model.object import NULL_VERSION
from storage.model.version_rows import VersionQuery
from storage.node.decisions import read_payload
from storage.node.site_record import Rollback
from storage.simulation.activity import RunContext
from storage.simulation.checker import SPARE, VERSIONED, Name, ViolationError
from storage.simulation.doors.exchange import ACCOUNT
from storage.simulation.faults import (
    LOGS_LOST,
    STANDBY_RESTORED,
)
from storage.simulation.procedure import FAILURES
from storage.simulation.process import OperationCutError
from storage.simulation.sites.failover import operate, pair
from storage.simulation.sites.second import LINK_PHASE_S_MAX, WithSecondCluster
from storage.simulation.sites.transient_account import TransientAccount
from storage.sites.change_feed import ChangeFeed
from storage.sites.operations import Operations

INTERVAL_S = 0.25
CATCH_UP_S_MAX = 200
_FAILURES = (*EXPECTED, OperationCutError)


class Standby(WithSecondCluster):
    """The standby site of a run."""

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        self._checker = run.checker
        self._random = run.random
        self._first_day = int(run.random.random() < 0.25)
        self._moments: list[tuple[int, int]] = []
        self._checked_ms = 0
        self._rollbacks = {Rollback.NONE}
        self._transient = TransientAccount(run)

    @classmethod
    def is_wanted(cls, run: RunContext) -> bool:
        """Follow the shape."""
        return run.cluster.shape.is_paired

    async def prepare(self, day: int) -> None:
        """Start following. On the second day, the first comparison runs under faults."""
        await self._fill_account()
        if day == self._first_day:
            self._start_second()
            await _retry(partial(pair, self._main, self._second, ()))
            if not day:
                await _retry(self._compare)

    async def disturb(self) -> None:
        """Cause the faults of a day, and check what the standby states."""
        await self._is_needed.wait()
        async with trio.open_nursery() as nursery:
            for work in (super().disturb, self._lose_logs, self._restore, self._record_moments):
                nursery.start_soon(work)
            nursery.start_soon(self._transient.run)
            while True:
                await trio.sleep(INTERVAL_S)
                with suppress(*_FAILURES):
                    await operate(self._second, self._check_stated_time)

    async def finish(self) -> None:
        """Check that the sites become equal, and stop the standby."""
        if self._run.draws("the followed account returns", 0.7):
            await self._fill_account()
        await _retry(self._compare)
        self._stop_second()

    async def _fill_account(self) -> None:
        with suppress(*FAILURES):
            await self._transient.fill()

    async def _lose_logs(self) -> None:
        while True:
            await trio.sleep(self._random.random() * LINK_PHASE_S_MAX)
            if self._main.faults.happens(LOGS_LOST, 0.2):
                with suppress(*_FAILURES):
                    await operate(self._main, lambda at: ChangeFeed(at.site).close_local())

    async def _restore(self) -> None:
        """Take a snapshot of the running standby, and put it back a little later."""
        await trio.sleep(self._random.random() * LINK_PHASE_S_MAX)
        restore = self._take_snapshot()
        await trio.sleep(self._random.random() * LINK_PHASE_S_MAX)
        if self._main.faults.happens(STANDBY_RESTORED, 0.7):
            self._rollbacks.add(Rollback.STANDBY)
            restore()

    async def _record_moments(self) -> None:
        """Relate the time to the checker's order of events."""
        while True:
            self._moments.append((self._second.true_time_ms, self._checker.moment()))
            await trio.sleep(INTERVAL_S / 2)

    async def _check_stated_time(self, operations: Operations) -> None:
        record = await operations.record()
        if record.rollback not in self._rollbacks:
            raise ViolationError(f"the {record.rollback} is wrongly said to have gone back in time")
        complete_ms = record.complete_ms
        if complete_ms > self._second.true_time_ms:
            raise ViolationError(f"the standby states a time in the future: {complete_ms}")
        earlier = bisect_left(self._moments, (complete_ms, 0))
        if not earlier or complete_ms == self._checked_ms:
            return
        store, checker, started = (
            operations.site.store,
            self._checker,
            self._moments[earlier - 1][1],
        )
        etags: dict[str, dict[str, str]] = {name: {} for name in self._main.shape.containers}
        versions: dict[Name, set[bytes]] = {}
        for name in checker.names:
            if name[0] == SPARE or (container := await store.container(ACCOUNT, name[0])) is None:
                continue
            for version in checker.versions(name):
                if await store.object(container, name[1], version):
                    versions.setdefault(name, set()).add(version)
            if name[0] in etags and (stored := await store.object(container, name[1])):
                etags[name[0]][name[1]] = stored.etag
        self._second.faults.note("contents", f"are checked as a listing since {started}")
        checker.check_versions_listed(started, versions)
        for container_name, listed in etags.items():
            checker.listed(container_name, started, listed)
        await self._transient.check(store, complete_ms)
        self._checked_ms = complete_ms
        self._run.outcomes["standby checked"] += 1

    async def _compare(self) -> str:
        """Return what differs between the sites, or why the standby has not caught up."""
        record = await operate(self._second, Operations.record)
        if record.scan or record.complete_ms < self._second.true_time_ms - 1000 * LINK_PHASE_S_MAX:
            return f"it is complete up to {record.complete_ms}; {record.scan} {record.problem}"
        ours, theirs = [await operate(at, self._read) for at in (self._second, self._main)]
        if ours == theirs:
            return await self._transient.compare(self._second)
        return f"only it has {sorted(ours - theirs)}, and it lacks {sorted(theirs - ours)}"

    async def _read(self, operations: Operations) -> set[str]:
        """Describe all that clients can see of a site, and check its payloads."""
        store, checker, facts = operations.site.store, self._checker, list[object]()
        for name in (*self._main.shape.containers, SPARE, VERSIONED):
            if (container := await store.container(ACCOUNT, name)) is None:
                continue
            facts.append((name, container.values.get("x-container-meta-by")))
            entries = await store.list_versions(container, VersionQuery())
            facts += [(name, "listed", entry.name[:9], *entry[1:4]) for entry in entries]
            known = {(key, NULL_VERSION) for inside, key in checker.names if inside == name}
            for key, version in sorted(known | {entry[:2] for entry in entries}):
                if record := await store.object(container, key, version):
                    facts.append((name, key[:9], version, record.etag, record.metadata))
                    if record.is_data:
                        data = await read_payload(store, container, record)
                        checker.check_bytes(checker.payload_of(record.etag), 0, data)
        return set(map(repr, facts))


async def _retry(attempt: Callable[[], Awaitable[str | None]]) -> None:
    """Repeat a function until it returns no problem; raises ViolationError."""
    problem: str | None = "a command does not end"
    with trio.move_on_after(CATCH_UP_S_MAX):
        while problem:
            await trio.sleep(1)
            try:
                problem = await attempt()
            except _FAILURES as error:
                problem = repr(error)
    if problem:
        raise ViolationError(f"the standby does not catch up: {problem}")
