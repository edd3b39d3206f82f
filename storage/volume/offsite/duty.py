"""The keeper's part: it reports the state of the schedules, and runs those that are due."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING, Final

import trio

from atoll.log import get_logger
from atoll.metrics import Metrics
from atoll.ticking import rest
from atoll.world import World, wall_s
from storage.duties.duty import Duty
from storage.metrics import OFFSITE_SCHEDULES
from storage.node.node import Node
from storage.volume.errors import ERRORS
from storage.volume.offsite.model import BackupSchedule

if TYPE_CHECKING:
    from storage.volume.offsite.scheduler import BackupScheduler

POLL_S: Final = 2.0
TARGETS_POLL_S: Final = 60.0
PROBLEMS_MAX: Final = 20

log = get_logger()


class OffsiteDuty:
    """Off-site backups on one node. It loads and reads nothing until the cluster has volumes.

    Attributes:
        ca_pems: the authorities that each target is trusted by; empty for the system's.
    """

    def __init__(self, world: World, node: Node, duty: Duty, rehearsal_interval_s: float) -> None:
        self._world = world
        self._node = node
        self._duty = duty
        self._rehearsal_interval_s = rehearsal_interval_s
        self._schedules: Sequence[BackupSchedule] = ()
        self.ca_pems: dict[str, str] = {}

    def report(self, metrics: Metrics) -> list[str]:
        """Set the gauge, and return the first problems for `atoll health`."""
        now_s = wall_s(self._world.clock)
        states = Counter((schedule.state(now_s),) for schedule in self._schedules)
        metrics.gauge(OFFSITE_SCHEDULES).set_all(dict(states.items()))
        problems = [problem for entry in self._schedules if (problem := entry.problem(now_s))]
        if (more := len(problems) - PROBLEMS_MAX) > 0:
            problems[PROBLEMS_MAX:] = [f"{more} more off-site backups are late or have failed"]
        return problems

    async def run(self) -> None:
        """Run until cancelled. While the duty is paused, the schedules are still watched."""
        while not self._node.folder.volumes.exists():
            await rest(POLL_S)
        from storage.volume.offsite.catalog import OffsiteCatalog
        from storage.volume.offsite.scheduler import BackupScheduler
        from storage.volume.offsite.transfers import OffsiteTransfers

        catalog = OffsiteCatalog.of_node(self._world, self._node)
        scheduler = BackupScheduler(
            catalog,
            OffsiteTransfers(self._world, self._node.folder.root.absolute()),
            self._node.identity.node_id,
            self._rehearsal_interval_s,
            self._duty.spend,
        )
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._duty.run, partial(self._start_runs, scheduler))
            targets_due = trio.current_time()
            while True:
                try:
                    self._schedules = await catalog.schedules.all()
                    if trio.current_time() >= targets_due:
                        self.ca_pems = {one.name: one.ca_pem for one in await catalog.targets.all()}
                        targets_due = trio.current_time() + TARGETS_POLL_S
                except ERRORS as error:
                    log.warning("keeper will try again", reason=str(error))
                await rest(POLL_S)

    async def _start_runs(self, scheduler: BackupScheduler) -> None:
        async with trio.open_nursery() as nursery:
            while True:
                try:
                    await scheduler.start_due(self._schedules, nursery)
                except ERRORS as error:
                    log.warning("keeper will try again", reason=str(error))
                await rest(POLL_S)
