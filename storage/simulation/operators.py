"""Simulated operators, who change the devices while clients work, as `atoll device` does."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

import trio

from atoll.errors import OperatorError
from atoll.world import DiskError, Random
from ring import RingInputError
from ring.builder import Builder
from storage.fleet.devices import Change, Place, add_device, prepare_device
from storage.fleet.proof import prove_whole
from storage.model.errors import StoreError
from storage.model.timestamp import ClockDriftError
from storage.node.running import Running
from storage.placement.rings_file import Stage
from storage.simulation.cluster import HOUR_S, Cluster
from storage.simulation.faults import DATA
from storage.simulation.machine import Worker
from storage.simulation.process import OperationCutError
from storage.simulation.quiet import SETTLE_S

WEIGHTS = (0.0, 0.25, 1.0, 4.0)
BEGUN, REFUSED = "begun", "refused"
ENDS = (BEGUN, REFUSED)
PAUSE_S_MAX = 0.5
MOVE_S_MAX = 300
"""The longest time that a change of the rings may take once no faults happen any more."""
PROOF_S_MAX = 60
_FAILURES = (
    DiskError,
    OperatorError,
    StoreError,
    ClockDriftError,
    ConnectionError,
    OperationCutError,
)
_Plan = Callable[[Running], Change]


class Operators:
    """Changes the devices of a cluster.

    Args:
        cluster: the cluster.
    """

    def __init__(self, cluster: Cluster, random: Random) -> None:
        self._cluster = cluster
        self._random = random

    async def run(self) -> None:
        """Start one change after another, until cancelled; a change that has started continues."""
        shape, faults = self._cluster.shape, self._cluster.faults
        while shape.devices_of_all > shape.replicas:
            await trio.sleep(self._random.random() * PAUSE_S_MAX)
            self._plan()
            if faults.happens("an operator changes the devices", 0.7):
                what, plan = self._draw()
                outcome = ""
                while outcome not in ENDS:
                    await trio.sleep(self._random.random())
                    workers = self._cluster.workers
                    worker = workers[self._random.randrange(len(workers))]
                    outcome = await _begin(worker, plan)
                    faults.note("operator", f"{what}: {outcome}")

    def _plan(self) -> None:
        """Start serving new devices, because their operator may not know that they were added."""
        for machine in self._cluster.machines:
            machine.plan()

    def _draw(self) -> tuple[str, _Plan]:
        """Draw a change; return its description and its plan."""
        devices, choice = self._cluster.devices, self._random.randrange(len(WEIGHTS) + 2)
        number = devices[self._random.randrange(len(devices))]
        if choice < len(WEIGHTS):
            weight = WEIGHTS[choice]
            plan = _edit(lambda builder: builder.set_weight(number, weight))
            return f"weight {weight} for {number}", plan
        if choice == len(WEIGHTS) or len(self._cluster.machine_of(number).devices) == 1:
            return "another device", _add  # a node without devices would leave the cluster
        return f"drain {number}", _edit(lambda builder: builder.remove_device(number))

    async def wait(self) -> str:
        """Wait until no change of the rings is under way; return the reason if it takes too long.

        If a clock was an hour ahead, that hour may have to pass first. Until then nobody may be
        able to judge the fragments that remain of that node's writes.
        """
        waiting = await self._rest()
        if waiting and self._cluster.faults.counts["a clock is an hour off"]:
            self._cluster.let_pass(HOUR_S)
            waiting = await self._rest()
        return waiting

    async def _rest(self) -> str:
        """Wait until the rings rest for `SETTLE_S`: no node may know the last decision yet."""
        until = trio.current_time() + MOVE_S_MAX
        still = -1
        while trio.current_time() < until:
            self._plan()
            files = [rings.file for rings in self._cluster.rings()]
            is_still = len({file.epoch for file in files}) == 1 and files[0].stage is Stage.REST
            if is_still and files[0].epoch == still:
                return ""
            still = files[0].epoch if is_still else -1
            await trio.sleep(SETTLE_S if is_still else 1)
        return f"rings still move: {[(file.epoch, file.stage.name) for file in files]}"

    async def pull_out(self) -> str:
        """Remove the drained devices once that is safe; otherwise return why it is not."""
        drained = self._cluster.drained
        if drained:
            with trio.move_on_after(PROOF_S_MAX) as patience:
                await _ask(self._cluster.workers[0], lambda one: prove_whole(one, lambda _: None))
            if patience.cancelled_caught:
                return f"{drained} are drained, and still not safe to remove"
        for number in drained:
            self._cluster.machine_of(number).pull_out(number)
        return ""


def _edit(edit: Callable[[Builder], None]) -> _Plan:
    return lambda running: Change(running, edit)


def _add(running: Running) -> Change:
    number, change = add_device(running, Place(weight=1.0))
    prepare_device(running, number)
    return change


async def _begin(worker: Worker, plan: _Plan) -> str:
    """Start a change; return the result in one word."""
    try:
        await _ask(worker, lambda running: plan(running).begin())
    except RingInputError:
        return REFUSED
    except _FAILURES as error:
        return type(error).__name__
    return BEGUN


async def _ask(worker: Worker, work: Callable[[Running], Awaitable[None]]) -> None:
    """Run a function on a running node, as a command does."""
    process, node = worker.process, worker.node
    if process is None or node is None:
        raise ConnectionRefusedError("nobody there")
    running = Running(process.world, DATA.root, worker.machine.config, node)
    await process.ask(lambda: work(running))
