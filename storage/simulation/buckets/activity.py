"""Runs some of the bucket workloads, and checks their buckets at rest."""

from __future__ import annotations

from contextlib import suppress
from functools import partial

import trio

from storage.device.transaction import PARTS_GRACE_S
from storage.duties.failures import EXPECTED
from storage.proxy.multipart.multipart import MultipartSettings
from storage.simulation.activity import Activity, RunContext
from storage.simulation.buckets.composites import Copies, LargeObjects, Uploads, Versions
from storage.simulation.buckets.leftovers import find_leftovers
from storage.simulation.buckets.rules import Lifecycle, Policies, Quotas, VersionLimits
from storage.simulation.buckets.session import GaveUpError
from storage.simulation.buckets.successors import (
    LateUploads,
    RacingCreators,
    RecreatedAccounts,
    RecreatedBuckets,
)
from storage.simulation.buckets.watch import NeedWatch
from storage.simulation.buckets.workload import Workload
from storage.simulation.checker import ViolationError
from storage.simulation.faults import (
    DELETION_STALLS,
    PACK_KINDS,
    TRANSIENT_KINDS,
    WRITER_STALLS,
    Commit,
)

WORKLOADS: dict[type[Workload], float] = {
    Uploads: 0.12,
    Copies: 0.04,
    Versions: 0.04,
    LargeObjects: 0.04,
    Lifecycle: 0.08,
    VersionLimits: 0.04,
    Policies: 0.04,
    Quotas: 0.08,
    RecreatedBuckets: 0.15,
    RacingCreators: 0.06,
    RecreatedAccounts: 0.08,
    LateUploads: 0.08,
}
"""Each workload, and the share of the runs that have it."""
CALM_SHARE = 0.4
"""The share of these runs without crashes and outages, which few rounds or stalls survive."""
_DELAYS = {"a node pauses", "client hangs up", "disk is slow", DELETION_STALLS, WRITER_STALLS}
SHORT_RUN_STEPS = 100
ROUNDS_FACTOR_MAX = 10
WORK_S_MAX = 12.0
"""Then the clients of a short run hang up, because each second of a day costs CPU time."""
SLOW_WORK_S_MAX = 35.0
CLEANUP_POLLS_MAX = 40
CLEANUP_POLL_S = 2.0


def draw_workloads(run: RunContext) -> list[type[Workload]]:
    """Return the workloads of a run."""
    return [kind for kind, share in WORKLOADS.items() if run.draws(kind.__name__, share)]


class Buckets(Activity):
    """The bucket workloads of a run."""

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        run.cluster.configure(MultipartSettings, part_size_bytes_min=1, completion_s_max=3.0)
        if run.draws("calm buckets", CALM_SHARE):
            run.cluster.faults.kinds -= {*TRANSIENT_KINDS, *PACK_KINDS} - _DELAYS
        self._workloads = [kind(run) for kind in draw_workloads(run)]
        self._watch = NeedWatch(run.cluster, [workload.bucket for workload in self._workloads])

    @classmethod
    def is_wanted(cls, run: RunContext) -> bool:
        """Return false with a standby: the model has no promotion and no restored site."""
        return bool(draw_workloads(run)) and not run.cluster.shape.is_paired

    async def prepare(self, day: int) -> None:
        """Set the buckets up."""
        for workload in () if day else self._workloads:
            await workload.prepare()

    async def work(self, day: int) -> None:
        """Run a day's rounds; a longer run has more of them."""
        factor = min(max(1, self._run.steps // SHORT_RUN_STEPS), ROUNDS_FACTOR_MAX)
        with trio.move_on_after(factor * (SLOW_WORK_S_MAX if self._run.is_slow else WORK_S_MAX)):
            async with trio.open_nursery() as nursery:
                for workload in self._workloads:
                    for _ in range(workload.clients):
                        nursery.start_soon(self._run_rounds, workload, factor * workload.rounds)

    async def _run_rounds(self, workload: Workload, rounds: int) -> None:
        for _ in range(rounds):
            await workload.client.pause(SLOW_WORK_S_MAX / rounds if self._run.is_slow else 0.5)
            with suppress(GaveUpError):
                await workload.run_round()
            self._watch.check()  # an acknowledgement may follow the commit that destroyed a part

    def check_commit(self, commit: Commit) -> None:
        """Check that nothing that clients rely on was destroyed."""
        self._watch.check_commit(commit)
        for workload in self._workloads:
            workload.check_commit(commit)

    async def check_at_rest(self) -> None:
        """Read everything."""
        for workload in self._workloads:
            await workload.client.check_all()
        self._watch.check()

    async def finish(self) -> None:
        """Abort open uploads."""
        for workload in self._workloads:
            await workload.finish()

    async def check_leftovers(self) -> None:
        """Wait until the keepers have removed all garbage; check that they took nothing else."""
        for poll in range(CLEANUP_POLLS_MAX):
            if not (problems := await self._find_problems()):
                return await self.check_at_rest() if poll else None
            if poll % 3 == 0:  # each removal may begin the grace period of another
                self._run.cluster.let_pass(PARTS_GRACE_S)
            await trio.sleep(CLEANUP_POLL_S)
        raise ViolationError(f"the keepers do not finish cleaning up: {'; '.join(problems)}")

    async def _find_problems(self) -> list[str]:
        cluster = self._run.cluster
        for workload in self._workloads:
            find = partial(find_leftovers, cluster, workload.bucket)
            try:
                if problems := await workload.pending() or await cluster.workers[0].call(find):
                    return problems
            except EXPECTED as error:
                return [repr(error)]
        return []
