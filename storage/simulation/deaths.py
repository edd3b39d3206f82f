"""Devices and nodes that die for good, or for so long that automatic repair marks them out.

A death destroys data, so it hits only the day's unlucky device, or its node. With five copies, a
second device may die while the first one is being repaired. Nobody helps the cluster afterwards,
unless a guard of automatic repair has reason to hold it back.
"""

from __future__ import annotations

from collections.abc import Callable

import trio

from atoll.world import Random
from storage.placement.node_file import rpc_address
from storage.placement.rings import Rings
from storage.placement.rings_file import Stage
from storage.simulation.cluster import Cluster
from storage.simulation.quiet import HEAL_S, SETTLE_S

DEVICE_DIES, NODE_DIES, RETURNS = "a device dies", "a node dies", "a dead device returns"
POLL_S = 0.25
DEATH_S_MAX = 15.0
STAGE_S_MAX = 25.0
"""How long a death waits for the stage of a ring change in which it should happen."""
ABSENCE_S_MAX = 60.0
_STAGES = (Stage.FILLING, Stage.JOINING, Stage.FENCED, Stage.PROVING, Stage.LEAVING)
"""If the change skips the stage, the death happens in EMPTYING."""


class Deaths:
    """Kills devices and nodes, and brings some of them back."""

    def __init__(self, cluster: Cluster, random: Random) -> None:
        self._cluster = cluster
        self._faults = cluster.faults
        self._random = random

    @property
    def are_possible(self) -> bool:
        """Whether this run may have deaths."""
        shape, kinds = self._cluster.shape, self._faults.kinds
        has_spare = 1 < shape.replicas <= shape.width < shape.domains
        return has_spare and (DEVICE_DIES in kinds or (NODE_DIES in kinds and shape.nodes > 1))

    def draw(self, device: int) -> Callable[[], None] | None:
        """Decide whether a device dies today; return the function that kills it."""
        machine = self._cluster.machine_of(device)
        if not self.are_possible or not self._can_repair({device}):
            return None
        is_alone = self._cluster.shape.nodes > 1 and len(machine.devices) == 1
        if is_alone and self._faults.happens(NODE_DIES, 0.6):
            return lambda: self._kill_node(device)
        if self._faults.happens(DEVICE_DIES, 0.8):
            return lambda: self._kill_device(device)
        return None

    async def strike(self, device: int, kill: Callable[[], None]) -> None:
        """Kill a device, during a ring change if operators make any; perhaps kill a second one."""
        if "an operator changes the devices" in self._faults.kinds:
            await self._wait_for_any_stage()
        else:
            await trio.sleep(self._random.random() * DEATH_S_MAX)
        kill()
        if self._cluster.shape.replicas < 5:
            return
        await self._wait_until(lambda rings: device in rings.out)
        await self._wait_for_any_stage()
        others = self._cluster.devices
        second = others[self._random.randrange(len(others))]
        if self._can_repair({second}) and self._faults.happens(DEVICE_DIES, 0.8):
            self._kill_device(second)

    async def _wait_for_any_stage(self) -> None:
        stage = _STAGES[self._random.randrange(len(_STAGES))]
        with trio.move_on_after(STAGE_S_MAX):
            await self._wait_until(lambda rings: rings.file.stage in (stage, Stage.EMPTYING))

    async def _wait_until(self, condition: Callable[[Rings], bool]) -> None:
        while not condition(self._cluster.newest):
            await trio.sleep(POLL_S)

    def _kill_device(self, device: int) -> None:
        self._faults.note("dead", f"device {device}, in {self._cluster.newest.file.stage.name}")
        self._cluster.machine_of(device).lose(device)

    def _kill_node(self, device: int) -> None:
        machine = self._cluster.machine_of(device)
        self._kill_device(device)
        if not machine.devices:  # a device that was added meanwhile would be a second loss
            self._faults.note("dead", f"node {machine.number}")
            machine.die()

    async def bring_back(self) -> None:
        """Now and then bring a dead device back with its old contents, until cancelled."""
        while self.are_possible:
            await trio.sleep(self._random.random() * ABSENCE_S_MAX)
            dead = self._may_return()
            if dead and self._faults.happens(RETURNS, 0.7):
                self._revive(dead[self._random.randrange(len(dead))])

    async def bring_back_late(self) -> bool:
        """Bring dead devices back after the tombstones of what they hold have been reclaimed.

        No client writes afterwards, so whatever they resurrect stays visible.

        Returns:
            Whether there were any.
        """
        dead = self._may_return() if RETURNS in self._faults.kinds else []
        if dead:
            await trio.sleep(HEAL_S)
        for device in dead:
            self._faults.counts[RETURNS] += 1
            self._revive(device)
        return bool(dead)

    def _may_return(self) -> list[int]:
        return sorted(set(self._cluster.lost) - self._cluster.abandoned)

    def _revive(self, device: int) -> None:
        self._faults.note("revived", f"device {device}")
        self._cluster.revive(device)

    async def lift_guards(self) -> None:
        """Bring back the dead devices that automatic repair must not replace, until cancelled."""
        await trio.sleep(SETTLE_S)  # until all nodes know the operators' last decision
        while True:
            down = self._cluster.down
            if down and not self._can_repair(down):
                for device in sorted(down):
                    self._revive(device)
            await trio.sleep(1)

    def _can_repair(self, devices: set[int]) -> bool:
        """Tell whether one failure domain is down at most, and the others can hold everything."""
        cluster = self._cluster
        failed, working = set[object](), set[object]()
        for number, device in cluster.newest.intended.items():
            domain = number if cluster.shape.nodes == 1 else rpc_address(device)
            if device.weight:
                (failed if number in devices | cluster.down else working).add(domain)
        return len(failed) <= 1 and len(working) >= cluster.shape.width
