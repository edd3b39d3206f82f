"""What the simulation may change about a keeper."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass

from atoll.world import World
from storage.auditor.row_check import WrongRow
from storage.device.probe import Probe, probe
from storage.fleet.reweighting import Reweighting
from storage.node.node import Node
from storage.node.report import Ask
from storage.processes.keeper_rounds import Work


async def _run_job(_name: str, job: Work) -> None:
    await job()


@dataclass(frozen=True, slots=True)
class KeeperOptions:
    """What differs between a real keeper and a simulated one.

    Attributes:
        probe: see `storage.device.probe`; the real one starts a process.
        host_name: the node's name in the roster; by default the system's.
        run_job: runs a job, given its name.
        is_strict: whether an unexpected error of a job ends the keeper.
        on_wrong_row: is called before the audit repairs a listing row.
        raise_priority: see `storage.duties.duty.Duty`.
        load_per_core: returns the machine's load, for the previews of ring changes.
        reweighting: creates the job that adjusts the weights of devices.
    """

    probe: Probe = probe
    host_name: str = ""
    run_job: Callable[[str, Work], Awaitable[None]] = _run_job
    is_strict: bool = False
    reap_interval_s: float = 10.0
    sweep_interval_s: float = 10.0
    on_wrong_row: Callable[[WrongRow], None] = lambda _: None
    raise_priority: Callable[[], AbstractContextManager[None]] = nullcontext
    load_per_core: Callable[[], float] = float
    reweighting: Callable[[World, Node, Ask, float], Reweighting] = Reweighting
