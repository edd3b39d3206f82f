"""Runs the real keeper on a simulated machine. Every job runs, unless it is listed here."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from pathlib import Path

import trio

from atoll.roles import RoleContext
from storage.device.space import DeviceSpace
from storage.fleet.reweighting import Reweighting
from storage.node.node import Node
from storage.placement.rings import Rings
from storage.placement.weights import Weight
from storage.processes.keeper import run_keeper
from storage.processes.keeper_options import KeeperOptions
from storage.processes.keeper_rounds import Work
from storage.simulation.faults import FaultInjector

NOT_SIMULATED = {
    "backup": "it reads volumes from the real disk; `atoll simulate --volumes` simulates backups",
    "certificate": "the simulated network has no TLS",
}
"""The jobs that do not run, each with the reason."""
OPTIONAL_JOBS = ("audit-ages", "importer", "inventory", "ledger", "messenger", "mover", "roster")
"""To save CPU time, these run only if an activity needs them, and in some other seeds."""
BASIC_JOBS = ("rings", "ring-queue", "commit-counts", "features")
"""These also run in the tests of single duties."""


async def keep(
    context: RoleContext,
    node: Node,
    only: Collection[str] | None,
    omitted: Collection[str],
    faults: FaultInjector,
    relieved: set[int],
) -> None:
    """Run a keeper's jobs, or only some duties, until the node's devices change or it stops.

    Args:
        relieved: collects the devices whose weight the keeper lowers for lack of space.
    """

    class RecordedReweighting(Reweighting):
        async def _start(
            self, rings: Rings, weights: Mapping[int, Weight], spaces: Mapping[int, DeviceSpace]
        ) -> str:
            added = {number for number in weights if spaces[number].is_nearly_full} - relieved
            relieved.update(added)  # first, because an interrupted change may still take effect
            if obstacle := await super()._start(rings, weights, spaces):
                relieved.difference_update(added)
            return obstacle

    async def run_job(name: str, job: Work) -> None:
        is_selected = only is None or name in (*only, *BASIC_JOBS)
        if is_selected and name not in (*NOT_SIMULATED, *omitted):
            await job()

    options = KeeperOptions(
        _survive,
        context.name,
        run_job,
        is_strict=True,
        reap_interval_s=2.0,
        sweep_interval_s=0.5,
        on_wrong_row=faults.check_wrong_row,
        reweighting=RecordedReweighting,
    )
    await run_keeper(context, node, trio.Event(), options)


async def _survive(device: Path) -> None:
    """The probe for indexes: does nothing, because an index in memory cannot kill its reader."""
    await trio.lowlevel.checkpoint()
