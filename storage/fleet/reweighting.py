"""The keeper's duty for weights: they follow the sizes of devices, and a nearly full one gets less.

It acts only while every device reports, and only on the node that leads ring changes. A running
change is superseded if it would wait for ever for a device that is too small. Further changes
follow while they make partitions depend less on one node.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING

from atoll.errors import OperatorError, RefusedError
from atoll.features import find_obstacle
from atoll.log import get_logger
from atoll.ticking import rest
from atoll.world import World
from ring import Device, RingInputError
from storage.device.space import DeviceSpace
from storage.fleet.mover import PASSING, install_rings, leads
from storage.fleet.space import find_overfull
from storage.model.features import HEALING
from storage.model.index import IndexFailedError
from storage.model.path import PathHasher
from storage.node.change import find_late, step_back
from storage.node.decisions import Decisions
from storage.node.node import Node
from storage.node.report import Ask, announcements, ask_nodes, facts_of_all, spaces_of
from storage.placement.dispersion import count_excess
from storage.placement.rings import Rings, open_rings
from storage.placement.rings_file import Stage
from storage.placement.weights import (
    OVERLOAD,
    Weight,
    find_scale,
    is_skewed,
    rounded,
    set_weights,
    size_weights,
    sizes_gib,
)

if TYPE_CHECKING:  # they need numpy, which a keeper loads only when it plans a change
    from ring.builder import Builder
    from storage.node.planning import Plan

INTERVAL_S = 10.0
CHANGE_INTERVAL_S = 1.0
"""While rings change: a new device should have the right weight before it is filled."""
RETRY_S = 60.0
"""After a change was found to be impossible."""
RELIEF_FACTORS = (0.75, 0.5, 0.25)
"""Tried in order: a device that has every partition keeps them until its weight is much lower."""
RELIEF_RATIO_MIN = 1 / 8
"""Of the weight for its size. If a device is still nearly full then, other files fill its disk."""
_TRANSIENT = (*PASSING, OperatorError, RefusedError, RingInputError, IndexFailedError)
log = get_logger()


def relief_weights(
    devices: Collection[Device], spaces: Mapping[int, DeviceSpace], factor: float
) -> dict[int, Weight]:
    """Return lower weights for the nearly full devices, at most those for their sizes."""
    sizes = sizes_gib(spaces)
    others = [one for one in devices if not spaces[one.id].is_nearly_full]
    scale, _ = find_scale(others, spaces) or (0.0, "")
    weights = {}
    for device in devices:
        if scale and spaces[device.id].is_nearly_full:
            for_size = scale * sizes[device.id]
            lower = rounded(min(factor * device.weight, for_size))
            if lower >= RELIEF_RATIO_MIN * for_size:
                weights[device.id] = Weight(lower)
    return weights


def plan_weights(
    rings: Rings,
    cluster_id: str,
    weights: Mapping[int, Weight],
    now_hours: float,
    hasher: PathHasher | None = None,
) -> Plan:
    """Plan new weights, which supersede those of a running change."""
    from storage.node.planning import plan_change

    def edit(builder: Builder) -> None:
        set_weights(builder, weights)
        builder.set_overload(OVERLOAD)

    return plan_change(rings, cluster_id, edit, now_hours, supersedes=True, hasher=hasher)


def takes_partitions_off(rings: Rings, plan: Plan, numbers: Collection[int]) -> bool:
    """Tell whether a plan takes partitions off some devices."""
    from ring.builder import Builder

    def count(files: Mapping[str, bytes]) -> int:
        tables = [Builder.load(one).table for one in files.values()]
        return sum(int((table == number).sum()) for table in tables for number in numbers)

    return count(plan.file.other) < count({name: ring.data for name, ring in rings.target.items()})


class Reweighting:
    """Adjusts the weights of a cluster's devices.

    Args:
        ask: asks this node's supervisor.
        relief_interval_s: between two reductions of weights; 0 for none.

    Attributes:
        obstacle: why weights that should change do not; for the operator.
    """

    def __init__(self, world: World, node: Node, ask: Ask, relief_interval_s: float) -> None:
        self._world = world
        self._node = node
        self._ask = ask
        self._relief_interval_s = relief_interval_s
        self._retry_at = self._relieve_at = self._changed_at = -math.inf
        self._dispersal = -1, False
        self.obstacle = ""

    async def run(self) -> None:
        """Reconcile until cancelled."""
        while True:
            is_changing = self._node.follower.rings.file.stage is not Stage.REST
            await rest(CHANGE_INTERVAL_S if is_changing else INTERVAL_S)
            try:
                await self.run_once()
            except _TRANSIENT as error:
                log.info("cannot check device weights; will retry", reason=str(error))

    async def run_once(self) -> None:
        """Start a change of the weights if one is due. On cancel: it may have started."""
        node, rings = self._node, self._node.follower.rings
        now_s, stage = self._world.clock.monotonic_s(), rings.file.stage
        devices = [one for one in rings.intended.values() if one.weight]
        if stage is not Stage.REST:  # the last change frees its space only afterwards
            self._relieve_at = max(self._relieve_at, now_s + RETRY_S)
        is_replaceable = stage in (Stage.REST, Stage.FILLING) or step_back(rings.file)
        if not leads(node) or len(devices) == 1 or not is_replaceable:
            self.obstacle = ""
            return
        reports = await ask_nodes(node.identity, rings, node.peers, self._ask)
        reported = spaces_of(reports.values())
        spaces = {one.id: reported[one.id] for one in devices if one.id in reported}
        running = announcements({address: one for address, one in reports.items() if one})
        if len(spaces) < len(devices) or find_obstacle([HEALING], running):
            self.obstacle = ""
            return
        is_stuck = any(spaces[one].is_full for one in node.placement.joining & spaces.keys())
        weights = size_weights(devices, spaces)
        resizes = is_skewed(devices, weights) and (is_stuck or stage in (Stage.REST, Stage.FILLING))
        relieves = self._relief_interval_s and any(one.is_nearly_full for one in spaces.values())
        is_late = find_late(rings, node.placement, facts_of_all(reports))
        disperses = stage is Stage.REST and await self._can_disperse(rings)
        if not (resizes or relieves or disperses):
            self.obstacle = ""
        elif now_s >= self._retry_at and not is_late:
            if resizes:
                self.obstacle = await self._start(rings, weights, spaces)
            elif not relieves:
                self.obstacle = await self._start(rings, {}, spaces)
            elif now_s >= (self._changed_at + RETRY_S if is_stuck else self._relieve_at):
                self.obstacle = await self._relieve(rings, devices, spaces)
            self._retry_at = now_s + RETRY_S * bool(self.obstacle)

    async def _can_disperse(self, rings: Rings) -> bool:
        """Return whether another change would make partitions depend less on one node."""
        if self._dispersal[0] != rings.file.epoch:
            before = after = await self._world.threads.run(count_excess, rings)
            if before and not rings.is_unfinished:
                planned = open_rings((await self._plan(rings, {})).file, "the planned rings")
                after = await self._world.threads.run(count_excess, planned)
            self._dispersal = rings.file.epoch, after < before
        return self._dispersal[1]

    async def _relieve(
        self, rings: Rings, devices: Collection[Device], spaces: Mapping[int, DeviceSpace]
    ) -> str:
        """Lower the weights of the nearly full devices; return why not, if that is impossible."""
        full = sorted(number for number, one in spaces.items() if one.is_nearly_full)
        if len(full) == len(spaces):
            return "no data can be moved, because all devices are nearly full"
        reason = "its weight is far below its size already; check for other files on its disk"
        for factor in RELIEF_FACTORS:
            if weights := relief_weights(devices, spaces, factor):
                plan = await self._plan(rings, weights)
                if await self._world.threads.run(takes_partitions_off, rings, plan, weights):
                    return await self._start(rings, weights, spaces)
                reason = "no other device in a separate failure domain can take its copies"
        return f"data stays on nearly full device {full[0]}: {reason}"

    async def _plan(self, rings: Rings, weights: Mapping[int, Weight]) -> Plan:
        cluster_id, now_hours = self._node.cluster.cluster_id, self._world.clock.wall_ns() / 3.6e12
        return await self._world.threads.run(
            plan_weights, rings, cluster_id, weights, now_hours, self._node.store.hasher
        )

    async def _start(
        self, rings: Rings, weights: Mapping[int, Weight], spaces: Mapping[int, DeviceSpace]
    ) -> str:
        """Start a change; return why not, if its receivers lack the space."""
        from storage.fleet.move_sizes import incoming_bytes

        node, plan, before = self._node, await self._plan(rings, weights), rings.intended
        # These receive less than they would otherwise, and may fill up while sizes are summed.
        lowered = {number for number, new in weights.items() if new.value < before[number].weight}
        arrivals = tuple(arrival for arrival in plan.arrivals if arrival.device not in lowered)
        incoming = await incoming_bytes(node, replace(plan, arrivals=arrivals))
        if reason := find_overfull(incoming, spaces):
            subject = "weights are not adjusted" if weights else "data is not spread over the nodes"
            return f"{subject}, because {reason}"
        back = step_back(rings.file)  # newcomers lose their vote first; the next round goes on
        with node.epochs.request():
            chosen = await Decisions(node.store).start_change(rings.file, back or plan.file)
        if chosen is None:
            return ""
        install_rings(self._world, node, node.folder.rings, chosen)
        if not weights:
            log.warning("moving data so that it survives the loss of any node")
        elif not back:
            values = {str(number): one.value for number, one in weights.items()}
            log.warning("adjusting weights to device capacity", weights=values)
            self._changed_at = self._world.clock.monotonic_s()
            self._relieve_at = self._changed_at + self._relief_interval_s
        return ""
