"""The keeper's duty to measure a running change of the rings, on the node that leads it."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace

import trio

from atoll.errors import OperatorError
from atoll.log import get_logger
from atoll.world import DiskError, World
from storage.fleet.mover import PASSING, leads
from storage.fleet.pace_file import read_pace, write_pace
from storage.fleet.progress import (
    PACE,
    PROGRESS,
    Amounts,
    Pace,
    ProgressMeter,
    copy_counters,
    reported_load,
)
from storage.node.change import is_cancelled
from storage.node.node import Node
from storage.node.report import Ask, ask_nodes
from storage.placement.rings import Rings
from storage.placement.rings_file import Stage

INTERVAL_S = 2.0
STORE_DEADLINE_S = 5.0
log = get_logger()


class ProgressDuty:
    """Measures what a change has to move, and then follows the counters of all keepers.

    Args:
        ask: asks this node's supervisor.
    """

    def __init__(self, world: World, node: Node, ask: Ask) -> None:
        self._world = world
        self._node = node
        self._ask = ask
        self._meter: ProgressMeter | None = None
        self._target: object = None
        self._pace = read_pace(world.disk, node.folder.ring_pace)

    def status(self) -> Mapping[str, object]:
        """Return the entries for the keeper's status."""
        status: dict[str, object] = {} if self._pace == Pace() else {PACE: self._pace._asdict()}
        if self._meter is not None and self._target == _target_of(self._node.follower.rings):
            status[PROGRESS] = self._meter.facts()
        return status if leads(self._node) else {}

    async def run(self) -> None:
        """Measure until cancelled."""
        follower, clock = self._node.follower, self._world.clock
        while True:
            # A keeper restarts when its node gains or loses a device, so it may miss the beginning
            # of the copying, and be cancelled at the very end.
            sees_all_steps = follower.rings.file.stage in (Stage.REST, Stage.FILLING)
            while _is_at_rest(follower.rings):
                await follower.changed.wait()
            began_s, target = clock.monotonic_s(), _target_of(follower.rings)
            try:
                await self._sample_until_rest()
            finally:
                meter, self._meter = self._meter, None
                has_ended = _is_at_rest(follower.rings) and self._target == target
                if sees_all_steps and has_ended and meter is not None:
                    self._pace = meter.pace(clock.monotonic_s() - began_s, self._pace)
                    with trio.move_on_after(STORE_DEADLINE_S, shield=True):
                        await self._store_pace()

    async def _store_pace(self) -> None:
        world, path = self._world, self._node.folder.ring_pace
        try:
            await world.threads.run_apart(write_pace, world.disk, path, self._pace)
        except DiskError as error:
            log.warning("cannot store the pace; a restart will reset previews", reason=str(error))

    async def _sample_until_rest(self) -> None:
        while True:
            await trio.sleep(INTERVAL_S)
            if _is_at_rest(self._node.follower.rings):
                return
            try:
                await self.run_once()
            except (*PASSING, OperatorError) as error:
                log.info("cannot measure the ring change; will retry", reason=str(error))

    async def run_once(self) -> None:
        """Take one sample."""
        node, rings = self._node, self._node.follower.rings
        target, meter = _target_of(rings), self._meter
        if target is None or not leads(node):
            self._meter = None
            return
        if meter is None or target != self._target:
            meter = await self._create_meter(rings)
        reports = await ask_nodes(node.identity, rings, node.peers, self._ask)
        is_filled = rings.file.stage is not Stage.FILLING
        meter.record(self._world.clock.monotonic_s(), copy_counters(reports), is_filled=is_filled)
        self._meter, self._target = meter, target

    async def _create_meter(self, rings: Rings) -> ProgressMeter:
        from storage.fleet.move_sizes import measure_arrivals  # only now, because it loads numpy
        from storage.node.planning import running_plan

        node = self._node
        reports = await ask_nodes(node.identity, rings, node.peers, self._ask)
        plan = await self._world.threads.run(running_plan, rings)
        measured = await measure_arrivals(node, plan)
        sizes = {arrival: size.payload_bytes for arrival, size in measured.items()}
        coded = {policy.ring_name for policy in rings.policies.all if policy.is_erasure}
        copies = [one for one, size_bytes in sizes.items() if size_bytes and one.ring not in coded]
        copies_bytes, arrived_bytes = sum(sizes[one] for one in copies), 0
        # Count what has arrived already, so that a new leader does not start at zero.
        for number in sorted({one.device for one in copies}):
            own = replace(plan, arrivals=tuple(one for one in copies if one.device == number))
            with suppress(OperatorError):  # the status names a newcomer that is silent
                arrived = await measure_arrivals(node, own, number)
                arrived_bytes += sum(size.payload_bytes for size in arrived.values())
        total = Amounts(copies_bytes, sum(sizes.values()) - copies_bytes)
        return ProgressMeter(total, Amounts(copies=arrived_bytes), reported_load(reports.values()))


def _is_at_rest(rings: Rings) -> bool:
    return rings.file.stage is Stage.REST


def _target_of(rings: Rings) -> object:
    """Return a value that identifies the running change in all its steps; None if there is none."""
    if rings.file.stage is Stage.REST or is_cancelled(rings.file):
        return None
    return {name: ring.checksum for name, ring in rings.target.items()}
