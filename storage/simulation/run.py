"""One run of the simulation: days with clients and faults, quiet nights, and then the checks."""

from __future__ import annotations

import math
import traceback
from collections import Counter
from dataclasses import dataclass, field, replace

import trio
from blake3 import blake3

from atoll.branch import branches
from atoll.world import Random
from atoll.world.simulated import simulated_world
from storage.model.errors import UnavailableError
from storage.proxy.store import Store
from storage.simulation.activity import Activity, RunContext, draws
from storage.simulation.adoptions import Adoptions
from storage.simulation.buckets.activity import Buckets
from storage.simulation.caches import cached
from storage.simulation.checker import VERSIONED, Checker, ViolationError
from storage.simulation.cluster import Cluster, Shape, draw_shape
from storage.simulation.deaths import Deaths
from storage.simulation.disasters import Disasters
from storage.simulation.doors.exchange import ACCOUNT
from storage.simulation.durability import Durability
from storage.simulation.faults import FaultInjector
from storage.simulation.grace_periods import GracePeriods
from storage.simulation.handler_errors import STRICT_HANDLERS
from storage.simulation.health_watch import HealthWatch
from storage.simulation.joins import Join
from storage.simulation.keeper import OPTIONAL_JOBS
from storage.simulation.key_rotations import KeyRotations
from storage.simulation.master_keys import MasterKeys
from storage.simulation.operators import Operators
from storage.simulation.pack_faults import PackFaults
from storage.simulation.policy_moves import PolicyMoves
from storage.simulation.priorities import Priorities
from storage.simulation.quiet import Quiet
from storage.simulation.reshards import Reshards
from storage.simulation.revocations import Revocations
from storage.simulation.seeded import current_scheduler, run_seeded
from storage.simulation.sites.failover import Failover
from storage.simulation.sites.imports import Imports
from storage.simulation.sites.replication import BucketReplication
from storage.simulation.sites.standby import Standby
from storage.simulation.slowness import Slowness
from storage.simulation.small_pages import SmallPages
from storage.simulation.stalls import Stalls
from storage.simulation.transitions import Transitions
from storage.simulation.trash_watch import TrashWatch
from storage.simulation.workload import Client, count_clients, draw_mixture
from storage.simulation.write_revocations import WriteRevocations
from storage.simulation.write_shortcuts import WriteShortcuts
from storage.simulation.wrong_rows import AuditWatch, WrongRows

DAYS = 2
TIERS_EVERY = 5
"""One of so many seeds has storage classes and transitions."""
SHARDS_EVERY = 3
"""One of so many seeds splits and merges containers."""
UPGRADES_EVERY = 4
"""One of so many seeds starts without packs."""
INDEX_DISKS_EVERY = 7
"""One of so many seeds has its indexes on other disks."""
STANDBY_EVERY = 11
"""One of so many seeds has a standby site; never with a rotation, which would revoke it."""
MOVES_SHARE = 0.08
"""The share of seeds in which containers move to other storage policies."""
ALL_JOBS_SHARE = 0.1
"""The share of seeds whose keepers also run the jobs that no activity needs."""
RUN_S_MAX = 3600.0
STEP_S_MAX = 30.0
REPAIR_DAY_S = 40.0
"""With deaths or policy moves, a day's operations are spread over this time, to meet them."""
STANDBY_DAY_S = 10.0
"""The same with a standby, which reports its progress twice a second."""
FRAMES = 8
"""How many stack frames are reported for an unexpected error."""


ACTIVITIES: tuple[type[Activity], ...] = (
    Durability,
    Stalls,
    PolicyMoves,
    TrashWatch,
    Slowness,
    KeyRotations,
    Standby,
    Failover,
    Imports,
    BucketReplication,
    Join,
    MasterKeys,
    Reshards,
    Transitions,
    Buckets,
    AuditWatch,
    WrongRows,
    Revocations,
    HealthWatch,
    SmallPages,
    WriteShortcuts,
    Priorities,
    Adoptions,
    WriteRevocations,
    GracePeriods,  # last, so that its day begins when it has prepared it
)
"""All that a run may have besides its plain clients, machine faults and device operators."""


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
        operations: how many operations the plain clients made.
        activities: the names of its activities.
        branches: how often it reached each `atoll.branch.Branch`.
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
    operations: int = 0
    activities: tuple[str, ...] = ()
    branches: dict[str, int] = field(default_factory=dict)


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
    shape = replace(shape, has_moves=shape.has_moves or draws(seed, "moves", MOVES_SHARE))
    has_shards = shape.has_shards or seed % SHARDS_EVERY == SHARDS_EVERY - 1
    has_packs = shape.has_packs and seed % UPGRADES_EVERY != 1
    report = Report(seed, replace(shape, has_shards=has_shards, has_packs=has_packs))
    run = _Run(report, random, steps, day_s)
    before = branches()
    try:
        with cached(), STRICT_HANDLERS.applied():
            run_seeded(seed, run.main)
    except BaseExceptionGroup as group:
        report.violation = explain(group)
    except trio.TooSlowError:
        report.violation = "somebody still waits, long after all faults ended"
    except Exception as error:
        report.violation = explain(error)
    report.branches = {name: count - before.get(name, 0) for name, count in branches().items()}
    report.trace = blake3("\n".join(report.events).encode()).hexdigest()
    return report


def draw_activities(run: RunContext) -> list[type[Activity]]:
    """Return the activities of a run."""
    return [kind for kind in ACTIVITIES if kind.is_wanted(run)]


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
        for machine in self._cluster.machines:
            machine.omitted_jobs.update(OPTIONAL_JOBS)
        if draws(report.seed, "all jobs", ALL_JOBS_SHARE):
            self._cluster.need_jobs(*OPTIONAL_JOBS)
        self._faults.writer_step = PackFaults(self._cluster, random).step
        self._deaths = Deaths(self._cluster, random)
        self._disasters = Disasters(self._cluster, self._deaths, random)
        self._operators = Operators(self._cluster, random)
        mixture = draw_mixture(random, shape)
        clients = count_clients(mixture, steps)
        is_long = self._deaths.are_possible or shape.has_moves
        is_slow = is_long or shape.is_paired
        if is_slow:
            spread_s = REPAIR_DAY_S if is_long else STANDBY_DAY_S
            mixture = replace(mixture, period_s=spread_s * DAYS * clients / steps)
        self._clients = [
            Client(number, self._cluster, self._checker, random, mixture, self._note)
            for number in range(clients)
        ]
        self._quiet = Quiet(self._cluster, self._checker, self._clients[0])
        containers = tuple(sorted({container for container, _ in mixture.names}))
        context = RunContext(
            report.seed,
            steps,
            self._cluster,
            random,
            self._checker,
            containers,
            self._note,
            report.outcomes,
            is_slow,
        )
        self._activities = [kind(context) for kind in draw_activities(context)]
        self._faults.commit_checks += [activity.check_commit for activity in self._activities]
        report.activities = tuple(type(activity).__name__ for activity in self._activities)

    def _note(self, who: str, what: str) -> None:
        self._report.events.append(f"{trio.current_time():.6f} {who}: {what}")

    async def main(self) -> None:
        """Run all phases."""
        started = trio.current_time()
        with trio.fail_after(RUN_S_MAX + min(self._steps * STEP_S_MAX, 2 * DAYS * self._day_s)):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(current_scheduler().raise_failure)
                nursery.start_soon(self._cluster.run)
                await self._prepare()
                for activity in self._activities:
                    nursery.start_soon(activity.background)
                for day in range(DAYS):
                    for activity in self._activities:
                        await activity.prepare(day)
                    if day == DAYS - 1:
                        self._cluster.finish_upgrade()
                    await self._live_a_day(day)
                    await self._rest()
                if await self._deaths.bring_back_late():
                    await self._rest()
                await self._quiet.check(self._activities)
                nursery.cancel_scope.cancel()
        self._report.seconds = trio.current_time() - started
        self._report.undecided = self._checker.undecided
        for client in self._clients:
            self._report.outcomes += client.outcomes
            self._report.operations += client.outcomes.total()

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

    async def _live_a_day(self, day: int) -> None:
        """Let clients and activities work under faults, until all have done the day's share."""
        steps = self._steps * (day + 1) // DAYS
        self._faults.is_quiet = False
        async with trio.open_nursery() as faults:
            faults.start_soon(self._faults.trouble)
            faults.start_soon(self._disasters.run)
            faults.start_soon(self._operators.run)
            for activity in self._activities:
                faults.start_soon(activity.disturb)
            ends_at = trio.current_time() + self._day_s
            async with trio.open_nursery() as clients:
                for client in self._clients:
                    clients.start_soon(client.run, steps // len(self._clients), ends_at)
                for activity in self._activities:
                    clients.start_soon(activity.work, day)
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
            async with trio.open_nursery() as settling:
                for activity in self._activities:
                    settling.start_soon(activity.settle)
                if waiting := await self._operators.wait():
                    raise ViolationError(waiting)
            nursery.cancel_scope.cancel()
        await self._quiet.heal()
        if waiting := await self._operators.pull_out():
            raise ViolationError(waiting)
        for activity in self._activities:
            await activity.check_at_rest()
