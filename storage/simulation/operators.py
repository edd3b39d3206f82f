"""Simulated operators, who change the devices while clients work, as `atoll device` does."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence

import trio

from atoll.errors import OperatorError
from atoll.world import DiskError, Random
from ring import RingInputError
from storage.fleet.devices import DeviceSpec, add_device, change_weight, prepare_device
from storage.fleet.mover import PATIENCE_S
from storage.fleet.proof import prove_whole
from storage.fleet.removal import cancel_change, plan_removal
from storage.model.errors import StoreError
from storage.model.timestamp import ClockDriftError
from storage.node.change import REPLACEMENT_ADVICE
from storage.node.running import Running
from storage.placement.rings_file import Stage
from storage.simulation.cluster import HOUR_S, Cluster
from storage.simulation.inspection import expect
from storage.simulation.process import OperationCutError
from storage.simulation.quiet import SETTLE_S

WEIGHTS = (0.0, 0.25, 1.0, 4.0)
BEGUN, REFUSED = "begun", "refused"
ENDS = (BEGUN, REFUSED)
PAUSE_S_MAX = 0.5
RARE_PAUSE_S_MAX = 30.0
MOVE_S_MAX = 300
"""The longest time until the rings rest once no faults happen any more, after several changes."""
CHANGE_S_MAX = 60
"""The longest time that one of these changes may take; its copying takes nearly no time here."""
PROOF_S_MAX = 60
QUEUE_RATE = 0.02
QUEUED_MAX = 2
_FAILURES = (
    DiskError,
    OperatorError,
    StoreError,
    ClockDriftError,
    ConnectionError,
    OperationCutError,
    trio.TooSlowError,
)
_Command = Callable[[Running], Awaitable[object]]


class Operators:
    """Changes the devices of a cluster.

    Args:
        cluster: the cluster.
    """

    def __init__(self, cluster: Cluster, random: Random) -> None:
        self._cluster = cluster
        self._random = random

    async def run(self) -> None:
        """Change the rings until cancelled; a change that has started continues."""
        shape = self._cluster.shape
        if shape.devices_of_all > shape.replicas:
            async with trio.open_nursery() as nursery:
                for work in (self._change, self._cancel, self._remove_dead):
                    nursery.start_soon(work)

    async def _change(self) -> None:
        while True:
            await trio.sleep(self._random.random() * PAUSE_S_MAX)
            self._plan()
            if self._cluster.faults.happens("an operator changes the devices", 0.7):
                what, command = self._draw()
                if self._is_welcome(what):
                    await self._insist(what, command)

    def _is_welcome(self, what: str) -> bool:
        """Keep the queue short, because each change in it lengthens the run."""
        file = self._cluster.newest.file
        if not file.is_busy or (what.startswith("drain") and not file.queue):
            return True
        return len(file.queue) < QUEUED_MAX and self._random.random() < QUEUE_RATE

    async def _cancel(self) -> None:
        while True:
            await trio.sleep(self._random.random() * RARE_PAUSE_S_MAX)
            is_moving = self._cluster.newest.file.is_busy
            if is_moving and self._cluster.faults.happens("an operator cancels a change", 0.7):
                await self._try("cancel", cancel_change)

    async def _remove_dead(self) -> None:
        cluster = self._cluster
        while True:
            await trio.sleep(self._random.random() * RARE_PAUSE_S_MAX)
            for number in sorted(set(cluster.lost) & cluster.newest.intended.keys()):
                if cluster.faults.happens("an operator removes a dead device", 0.5):
                    cluster.abandoned.add(number)
                    await self._try(f"remove dead {number}", _remove(number))

    async def remove_failed(self) -> str:
        """Remove the dead devices that are marked out or have no weight; return as `wait` does."""
        rings = self._cluster.newest
        weightless = {number for number, device in rings.intended.items() if not device.weight}
        failed = sorted((rings.out | weightless).intersection(self._cluster.absent))
        self._cluster.abandoned.update(failed)
        for number in failed:
            await self._insist(f"remove dead {number}", _remove(number))
        return await self.wait() if failed else ""

    async def _insist(self, what: str, command: _Command) -> None:
        """Repeat a command until it has begun or queued its change, or was refused."""
        while await self._try(what, command) not in ENDS:
            self._plan()

    async def _try(self, what: str, command: _Command) -> str:
        """Run a command on any node; return the result in one word."""
        await trio.sleep(self._random.random())
        outcome = BEGUN
        try:
            await self._cluster.any_worker().command(command)
        except RingInputError:
            outcome = REFUSED
        except _FAILURES as error:
            outcome = type(error).__name__
        self._cluster.faults.note("operator", f"{what}: {outcome}")
        return outcome

    def _plan(self) -> None:
        """Start serving new devices, because their operator may not know that they were added."""
        for machine in self._cluster.machines:
            machine.plan()
        devices = self._cluster.devices
        expect(len(set(devices)) == len(devices), f"two devices have one number: {devices}")

    def _draw(self) -> tuple[str, _Command]:
        """Draw a change; return its description and its command."""
        devices, choice = self._cluster.devices, self._random.randrange(len(WEIGHTS) + 2)
        number = devices[self._random.randrange(len(devices))]
        if choice < len(WEIGHTS):
            weight = WEIGHTS[choice]
            return f"weight {weight} for {number}", _weigh(number, weight)
        if choice == len(WEIGHTS) or len(self._cluster.machine_of(number).devices) == 1:
            return "another device", _add  # each simulated node keeps a device
        return f"drain {number}", _remove(number)

    async def wait(self) -> str:
        """Wait until no change of the rings is under way; return the reason if it takes too long.

        If a clock was far ahead, that time may have to pass first. Until then nobody may be
        able to judge the fragments that remain of that node's writes.
        """
        waiting = await self._rest()
        if waiting and self._cluster.lead_s >= HOUR_S:
            self._cluster.let_pass(self._cluster.lead_s)
            waiting = await self._rest()
        return waiting

    async def _rest(self) -> str:
        """Wait until the rings rest for `SETTLE_S`: no node may know the last decision yet.

        They do not rest while a dead device is not marked out, or a working one is.
        """
        cluster, until = self._cluster, trio.current_time() + MOVE_S_MAX
        still, timer = -1, _ChangeTimer(cluster)
        while trio.current_time() < until:
            if timer.is_overdue():
                stage = cluster.newest.file.stage.name
                return f"a change of the rings takes too long: {stage}; {self._obstacles()}"
            self._plan()
            if cluster.newest.file.queue and self._obstacles(["queue_obstacle"]):
                await self._try("cancel", cancel_change)
            self._bring_back_needed()
            files = [rings.file for rings in self._cluster.rings()]
            down, returned = cluster.down, cluster.newest.out.intersection(cluster.devices)
            is_still = len({file.epoch for file in files}) == 1 and not files[0].is_busy
            is_still &= not down and not returned
            if is_still and files[0].epoch == still:
                return ""
            still = files[0].epoch if is_still else -1
            await trio.sleep(SETTLE_S if is_still else 1)
        stages = [(file.epoch, file.stage.name) for file in files]
        return (
            f"the rings do not come to rest: {stages}; to be marked out: {sorted(down)}, "
            f"to be taken back: {sorted(returned)}; {self._obstacles()}"
        )

    def _bring_back_needed(self) -> None:
        """Follow the advice of a change that can neither end nor step back without a device."""
        cluster = self._cluster
        if cluster.newest.file.joined <= 1:
            return  # it must step back by itself
        for number in sorted(cluster.placement.arriving.intersection(cluster.absent)):
            if any(REPLACEMENT_ADVICE in str(reason) for reason in self._obstacles()):
                cluster.faults.note("operator", f"bring back {number}")
                cluster.abandoned.discard(number)
                cluster.revive(number)

    def _obstacles(self, keys: Sequence[str] = ("rings_wait", "repair")) -> list[object]:
        """Return what the keepers say that they are waiting for."""
        statuses = [one for machine in self._cluster.alive for one in machine.statuses().values()]
        return [one[key] for one in statuses for key in keys if key in one]

    async def pull_out(self) -> str:
        """Remove the drained devices once that is safe; otherwise return why it is not."""
        drained = self._cluster.drained
        if drained:
            with trio.move_on_after(PROOF_S_MAX) as patience:
                await self._cluster.workers[0].command(lambda one: prove_whole(one, lambda _: None))
            if patience.cancelled_caught:
                return f"{drained} are drained, and still not safe to remove"
        for number in drained:
            self._cluster.machine_of(number).pull_out(number)
        return ""


class _ChangeTimer:
    """Times each change of the rings, unless it must first be superseded by a repair."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._rings: set[bytes] = set()
        self._began_s = trio.current_time()

    def is_overdue(self) -> bool:
        """Return whether the present change has exceeded its bound. Call this every second."""
        cluster, file, now_s = self._cluster, self._cluster.newest.file, trio.current_time()
        rings = {*file.rings.values(), *file.other.values()}
        if rings != self._rings or file.stage is Stage.REST or cluster.down:
            self._rings, self._began_s = rings, now_s
        awaited = cluster.newest.devices.keys() - cluster.newest.out
        patience_s = PATIENCE_S if awaited & cluster.absent else 0
        return now_s - self._began_s > CHANGE_S_MAX + patience_s


def _weigh(number: int, weight: float) -> _Command:
    async def weigh(running: Running) -> None:
        _, change = await change_weight(running, number, weight)
        await change.begin()

    return weigh


def _remove(number: int) -> _Command:
    async def remove(running: Running) -> None:
        await (await plan_removal(running, [number], lambda _: None)).begin()

    return remove


async def _add(running: Running) -> None:
    number, change = add_device(running, DeviceSpec(weight=1.0))
    prepare_device(running, number)
    await change.begin()
