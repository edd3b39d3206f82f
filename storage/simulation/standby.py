"""A second cluster that follows the first, with faults of its own and of the link between them.

If it states that it is complete up to some time, then its contents must be a valid result for a
listing of the primary that began at that time. In the end, both sites must be equal.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial

import trio

from atoll.world import Random, wall_ms
from atoll.world.interface import T
from storage.duties.failures import EXPECTED
from storage.model.object import NULL_VERSION
from storage.model.version_rows import VersionQuery
from storage.node.decisions import read_payload
from storage.node.site_record import Rollback
from storage.simulation.checker import SPARE, VERSIONED, Checker, Name, ViolationError
from storage.simulation.cluster import Cluster, Shape
from storage.simulation.deaths import Deaths
from storage.simulation.disasters import Disasters
from storage.simulation.doors.exchange import ACCOUNT
from storage.simulation.doors.site import ADDRESS
from storage.simulation.faults import (
    DATA,
    LOGS_LOST,
    SITES_APART,
    STANDBY_RESTORED,
    TRANSIENT_KINDS,
    FaultInjector,
)
from storage.simulation.inspection import inspect_indexes
from storage.simulation.process import OperationCutError
from storage.sites.change_feed import ChangeFeed
from storage.sites.operations import Operations
from storage.sites.site import Site

SHAPES = (Shape(1, 1, 1, 1), Shape(1, 3, 3, 1), Shape(3, 1, 3, 1))
INTERVAL_S = 0.25
LINK_PHASE_S_MAX = 4.0
CATCH_UP_S_MAX = 200
_FAILURES = (*EXPECTED, OperationCutError)


class Standby:
    """The standby site of a run. Its clocks are exact.

    Attributes:
        checks: how many stated times were checked.
    """

    def __init__(self, primary: Cluster, checker: Checker, random: Random) -> None:
        def note(who: str, what: str) -> None:
            primary.faults.note(f"standby's {who}", what)

        shape = replace(SHAPES[random.randrange(len(SHAPES))], is_paired=True)
        self._faults = FaultInjector(random, shape.devices_of_all, note)
        self._faults.kinds &= set(TRANSIENT_KINDS)
        self._cluster = primary.standby = Cluster(shape, random, self._faults)
        self._disasters = Disasters(self._cluster, Deaths(self._cluster, random), random)
        self._primary = primary
        self._checker = checker
        self._random = random
        self._first_day = int(random.random() < 0.25)
        self._running = trio.CancelScope()
        self._moments: list[tuple[int, int]] = []
        self._checked_ms = self.checks = 0
        self._is_following = False
        self._rollbacks = {Rollback.NONE}

    async def run(self) -> None:
        """Run the site and check what it states, until `finish` or cancellation."""
        with self._running:
            async with trio.open_nursery() as nursery:
                for work in (self._cluster.run, self._route, self._record_moments):
                    nursery.start_soon(work)
                while True:
                    await trio.sleep(INTERVAL_S)
                    with suppress(*_FAILURES):
                        await self._call(self._cluster, self._check_stated_time)

    async def prepare(self, day: int) -> None:
        """Start following. On the second day, the first comparison runs under faults."""

        async def follow() -> None:
            token = await self._call(self._primary, partial(Operations.invite, accounts=()))
            url = f"http://{ADDRESS}"
            offer = await self._call(self._cluster, lambda site: site.examine(url, "", token))
            await self._call(self._cluster, lambda site: site.follow(offer))

        if day == self._first_day:
            await _retry(follow)
            self._is_following = True
            if not day:
                await _retry(self._compare)

    async def cause_faults(self) -> None:
        """Cause the faults of a day, until cancelled."""
        self._faults.is_quiet = False
        try:
            async with trio.open_nursery() as nursery:
                for work in (self._faults.trouble, self._disasters.run, self._lose_logs):
                    nursery.start_soon(work)
                nursery.start_soon(self._restore)
        finally:
            self._faults.is_quiet = True

    async def finish(self) -> None:
        """Check that the sites become equal, and stop the standby; raises ViolationError."""
        await _retry(self._compare)
        inspect_indexes(self._cluster)
        self._running.cancel()

    async def _route(self) -> None:
        """Act as the primary's load balancer, which closes its connections whenever it switches."""
        internet, primary = self._cluster.internet, self._primary
        while True:
            former = internet.hosts.pop(ADDRESS, None)
            for pipe in internet.connections():
                if former in (pipe.source, pipe.target):
                    pipe.break_off()
            if not primary.faults.happens(SITES_APART, 0.3):
                machine = primary.alive[self._random.randrange(len(primary.alive))]
                internet.hosts[ADDRESS] = machine.host
            await trio.sleep(self._random.random() * LINK_PHASE_S_MAX)

    async def _lose_logs(self) -> None:
        while True:
            await trio.sleep(self._random.random() * LINK_PHASE_S_MAX)
            if self._primary.faults.happens(LOGS_LOST, 0.2):
                with suppress(*_FAILURES):
                    await self._call(self._primary, lambda at: ChangeFeed(at.site).close_local())

    async def _restore(self) -> None:
        """Take a snapshot of the running standby, and put it back a little later."""
        await trio.sleep(self._random.random() * LINK_PHASE_S_MAX)
        machines = self._cluster.machines
        copies = {
            number: machine.copy(number) for machine in machines for number in machine.devices
        }
        await trio.sleep(self._random.random() * LINK_PHASE_S_MAX)
        if self._is_following and self._primary.faults.happens(STANDBY_RESTORED, 0.7):
            self._rollbacks.add(Rollback.STANDBY)
            for machine in machines:
                machine.cut_power()
                for number in machine.devices:
                    machine.set_back(number, copies[number])
                for files in machine.disk.files, machine.disk.durable:
                    files.pop(DATA.past, None)

    async def _record_moments(self) -> None:
        """Relate the time to the checker's order of events."""
        while True:
            self._moments.append((wall_ms(self._cluster.machines[0].clock), self._checker.moment()))
            await trio.sleep(INTERVAL_S / 2)

    async def _check_stated_time(self, operations: Operations) -> None:
        record = await operations.record()
        if record.rollback not in self._rollbacks:
            raise ViolationError(f"the {record.rollback} is wrongly said to have gone back in time")
        complete_ms = record.complete_ms
        if complete_ms > wall_ms(self._cluster.machines[0].clock):
            raise ViolationError(f"the standby states a time in the future: {complete_ms}")
        earlier = bisect_left(self._moments, (complete_ms, 0))
        if not earlier or complete_ms == self._checked_ms or self._faults.is_quiet:
            return
        store, checker, started = (
            operations.site.store,
            self._checker,
            self._moments[earlier - 1][1],
        )
        etags: dict[str, dict[str, str]] = {name: {} for name in self._primary.shape.containers}
        versions: dict[Name, set[bytes]] = {}
        for name in checker.names:
            if name[0] == SPARE or (container := await store.container(ACCOUNT, name[0])) is None:
                continue
            for version in checker.versions(name):
                if await store.object(container, name[1], version):
                    versions.setdefault(name, set()).add(version)
            if name[0] in etags and (stored := await store.object(container, name[1])):
                etags[name[0]][name[1]] = stored.etag
        self._faults.note("contents", f"are checked as a listing since {started}")
        checker.check_versions_listed(started, versions)
        for container_name, listed in etags.items():
            checker.listed(container_name, started, listed)
        self._checked_ms, self.checks = complete_ms, self.checks + 1

    async def _compare(self) -> str:
        """Return what differs between the sites, or why the standby has not caught up."""
        record = await self._call(self._cluster, Operations.record)
        if record.scan or record.complete_ms < self._moments[-1][0] - 1000 * LINK_PHASE_S_MAX:
            return f"it is complete up to {record.complete_ms}; {record.scan} {record.problem}"
        ours, theirs = [await self._call(at, self._read) for at in (self._cluster, self._primary)]
        if ours == theirs:
            return ""
        return f"only it has {sorted(ours - theirs)}, and it lacks {sorted(theirs - ours)}"

    async def _read(self, operations: Operations) -> set[str]:
        """Describe all that clients can see of a site, and check its payloads."""
        store, checker, facts = operations.site.store, self._checker, list[object]()
        for name in (*self._primary.shape.containers, SPARE, VERSIONED):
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

    async def _call(self, cluster: Cluster, command: Callable[[Operations], Awaitable[T]]) -> T:
        """Run a command in any worker of a site."""
        worker = cluster.workers[self._random.randrange(len(cluster.workers))]
        if worker.node is None:
            raise ConnectionRefusedError("the worker is not running")
        site = Site.of(worker.node)
        if cluster is self._cluster:  # all simulated clusters have the same id
            site = replace(site, cluster_id="standby")
        return await worker.call(lambda _: command(Operations(site)))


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
