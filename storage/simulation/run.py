"""One run of the simulation: days with clients and faults, quiet nights, and then the checks."""

from __future__ import annotations

import math
import traceback
from collections import Counter
from dataclasses import dataclass, field, replace

import trio
from blake3 import blake3

from atoll.world import Random
from atoll.world.simulated import simulated_world
from storage.model.errors import UnavailableError
from storage.proxy.store import Store
from storage.simulation.checker import VERSIONED, Checker, ViolationError
from storage.simulation.cluster import Cluster, Shape, draw_shape
from storage.simulation.deaths import Deaths
from storage.simulation.disasters import Disasters
from storage.simulation.doors.exchange import ACCOUNT
from storage.simulation.faults import FaultInjector
from storage.simulation.fragment_watch import FragmentWatch
from storage.simulation.key_rotations import rotate_keys
from storage.simulation.operators import Operators
from storage.simulation.pack_faults import PackFaults
from storage.simulation.quiet import Quiet
from storage.simulation.reshards import Reshards
from storage.simulation.seeded import run_seeded
from storage.simulation.slowness import Slowness
from storage.simulation.standby import Standby
from storage.simulation.transitions import Transitions
from storage.simulation.workload import Client, count_clients, draw_mixture

DAYS = 2
TIERS_EVERY = 5
"""One of so many seeds has storage classes and transitions."""
SHARDS_EVERY = 3
"""One of so many seeds splits and merges containers."""
UPGRADES_EVERY = 4
"""One of so many seeds starts without packs."""
INDEX_DISKS_EVERY = 7
"""One of so many seeds has its indexes on other disks."""
ROTATIONS_EVERY = 11
"""One of so many seeds replaces the cluster's secret."""
STANDBY_EVERY = 11
"""One of so many seeds has a standby site; never with a rotation, which would revoke it."""
RUN_S_MAX = 3600.0
STEP_S_MAX = 30.0
REPAIR_DAY_S = 40.0
"""If devices may die, a day's operations are spread over this time, so that some meet repairs."""
STANDBY_DAY_S = 10.0
"""The same with a standby, which reports its progress twice a second."""
FRAMES = 8
"""How many stack frames are reported for an unexpected error."""


@dataclass(slots=True)
class Report:
    """The result of one run.

    Attributes:
        seed: the seed of the run.
        shape: the size of its cluster.
        outcomes: how often each operation had each outcome.
        faults: how often each fault happened.
        trace: hash of everything that happened, in order.
        seconds: how much virtual time passed.
        violation: the promise that was broken; empty if there was none.
        undecided: how many histories were too long for a verdict.
        events: the trace itself.
    """

    seed: int
    shape: Shape
    outcomes: Counter[str] = field(default_factory=Counter)
    faults: Counter[str] = field(default_factory=Counter)
    trace: str = ""
    seconds: float = 0.0
    violation: str = ""
    undecided: int = 0
    events: list[str] = field(default_factory=list)

    @property
    def operations(self) -> int:
        """How many operations clients made."""
        others = ("transition", "reshard", "standby")
        return sum(count for what, count in self.outcomes.items() if not what.startswith(others))


def simulate(seed: int, steps: int, nodes: int | None = None, day_s: float = math.inf) -> Report:
    """Run a cluster from a seed.

    Args:
        seed: decides everything else.
        steps: the maximum number of operations, over all clients.
        nodes: number of machines; by default the seed decides.
        day_s: the maximum length of each of the two days.
    """
    random = simulated_world(seed).random
    shape = replace(draw_shape(random, nodes), has_tiers=seed % TIERS_EVERY == TIERS_EVERY - 1)
    shape = replace(shape, has_index_disks=seed % INDEX_DISKS_EVERY == 5)
    shape = replace(shape, is_paired=shape.is_paired or seed % STANDBY_EVERY == 8)
    has_shards = shape.has_shards or seed % SHARDS_EVERY == SHARDS_EVERY - 1
    has_packs = shape.has_packs and seed % UPGRADES_EVERY != 1
    report = Report(seed, replace(shape, has_shards=has_shards, has_packs=has_packs))
    run = _Run(report, random, steps, day_s)
    try:
        run_seeded(seed, run.main)
    except BaseExceptionGroup as group:
        report.violation = explain(group)
    except trio.TooSlowError:
        report.violation = "somebody still waits, long after all faults ended"
    report.trace = blake3("\n".join(report.events).encode()).hexdigest()
    return report


def explain(raised: BaseException) -> str:
    """Return a description of an error; an unexpected error counts as a broken promise, too.

    Raises:
        KeyboardInterrupt: the operator has interrupted the run.
    """
    error = _first(raised)
    if isinstance(error, ViolationError):
        return str(error)
    if not isinstance(error, Exception):
        raise error
    frames = traceback.extract_tb(error.__traceback__)
    way = [f"{frame.filename}:{frame.lineno}" for frame in frames if "/trio/" not in frame.filename]
    return f"unexpected {type(error).__name__}: {error}; " + " ".join(way[-FRAMES:])


def _first(group: BaseException) -> BaseException:
    while isinstance(group, BaseExceptionGroup):
        group = group.exceptions[0]
    return group


class _Run:
    def __init__(self, report: Report, random: Random, steps: int, day_s: float) -> None:
        shape = report.shape
        self._report = report
        self._random = random
        self._steps = steps
        self._day_s = day_s
        self._checker = Checker()
        self._faults = FaultInjector(random, shape.devices_of_all, self._note)
        report.faults = self._faults.counts
        self._cluster = Cluster(shape, random, self._faults)
        self._faults.writer_step = PackFaults(self._cluster, random).step
        self._faults.check_commit = FragmentWatch(self._cluster).check
        self._deaths = Deaths(self._cluster, random)
        self._disasters = Disasters(self._cluster, self._deaths, random)
        self._operators = Operators(self._cluster, random)
        self._transitions = Transitions(self._cluster, random, self._note)
        mixture = draw_mixture(random, shape)
        containers = {container for container, _ in mixture.names}
        self._reshards = Reshards(self._cluster, random, containers, self._note)
        clients = count_clients(mixture, steps)
        self._is_slow = self._deaths.are_possible or shape.is_paired
        if self._is_slow:
            spread_s = REPAIR_DAY_S if self._deaths.are_possible else STANDBY_DAY_S
            mixture = replace(mixture, period_s=spread_s * DAYS * clients / steps)
        self._clients = [
            Client(number, self._cluster, self._checker, random, mixture, self._note)
            for number in range(clients)
        ]
        self._quiet = Quiet(self._cluster, self._checker, self._clients[0])
        self._standby = Standby(self._cluster, self._checker, random) if shape.is_paired else None

    def _note(self, who: str, what: str) -> None:
        self._report.events.append(f"{trio.current_time():.6f} {who}: {what}")

    async def main(self) -> None:
        """Run all phases."""
        started = trio.current_time()
        with trio.fail_after(RUN_S_MAX + min(self._steps * STEP_S_MAX, 2 * DAYS * self._day_s)):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._cluster.run)
                await self._prepare()
                if self._standby:
                    nursery.start_soon(self._standby.run)
                elif self._report.seed % ROTATIONS_EVERY == ROTATIONS_EVERY - 1:
                    nursery.start_soon(rotate_keys, self._cluster, self._random)
                for day in range(DAYS):
                    if self._standby:
                        await self._standby.prepare(day)
                    if day == DAYS - 1:
                        self._cluster.finish_upgrade()
                    await self._live_a_day(self._steps * (day + 1) // DAYS)
                    await self._rest()
                if await self._deaths.bring_back_late():
                    await self._rest()
                if self._standby:
                    await self._standby.finish()
                    self._report.outcomes["standby checked"] += self._standby.checks
                may_rot = self._faults.counts["bits rot"] > 0
                await self._quiet.check(
                    may_rot=may_rot,
                    check_tiers=self._transitions.check,
                    wait_for_shards=self._reshards.wait,
                )
                nursery.cancel_scope.cancel()
        self._report.seconds = trio.current_time() - started
        self._report.undecided = self._checker.undecided
        self._report.outcomes += self._transitions.outcomes + self._reshards.outcomes
        for client in self._clients:
            self._report.outcomes += client.outcomes

    async def _prepare(self) -> None:
        async def create(store: Store) -> None:
            for container, policy in self._report.shape.containers.items():
                await store.create_container(ACCOUNT, container, {}, policy)
            await store.create_container(ACCOUNT, VERSIONED, {})

        while True:
            try:
                return await self._cluster.workers[0].call(create)
            except (ConnectionRefusedError, UnavailableError):
                await trio.sleep(0.1)

    async def _live_a_day(self, steps: int) -> None:
        """Let clients work under faults, up to this many steps or to the end of the day."""
        self._faults.is_quiet = False
        async with trio.open_nursery() as faults:
            faults.start_soon(self._faults.trouble)
            faults.start_soon(self._disasters.run)
            faults.start_soon(Slowness(self._cluster, self._random).run)
            faults.start_soon(self._operators.run)
            if self._report.shape.has_tiers:
                faults.start_soon(lambda: self._transitions.run(is_slow=self._is_slow))
            if self._report.shape.has_shards:
                faults.start_soon(lambda: self._reshards.run(is_slow=self._is_slow))
            if self._standby:
                faults.start_soon(self._standby.cause_faults)
            ends_at = trio.current_time() + self._day_s
            async with trio.open_nursery() as clients:
                for client in self._clients:
                    clients.start_soon(client.run, steps // len(self._clients), ends_at)
            faults.cancel_scope.cancel()

    async def _rest(self) -> None:
        """Stop all faults, wait for running operations, and let tombstones grow old.

        All clients read as soon as all nodes are back, because replicas differ most at that moment.
        """
        self._note("run", "quiet")
        self._faults.is_quiet = True
        for machine in self._cluster.machines:  # pack faults fill disks until this moment
            machine.free_disk()
        while any(worker.node is None for worker in self._cluster.workers):
            await trio.sleep(0.1)
        async with trio.open_nursery() as nursery:
            for client in self._clients:
                nursery.start_soon(client.look_around)
        self._disasters.open_ways()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._deaths.lift_guards)
            if waiting := await self._operators.wait():
                raise ViolationError(waiting)
            nursery.cancel_scope.cancel()
        await self._quiet.heal()
        if waiting := await self._operators.pull_out():
            raise ViolationError(waiting)
