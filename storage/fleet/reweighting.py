"""The keeper's duty for weights: they follow the sizes of devices, and a nearly full one gets less.

It acts only while every device reports, and only on the node with the lowest address. If another
change of the rings comes first, the store rejects this one.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING

import trio

from atoll.errors import OperatorError, RefusedError
from atoll.log import get_logger
from atoll.ticking import rest
from atoll.world import DiskError, World
from ring import Device, RingInputError
from storage.device.space import DeviceSpace
from storage.fleet.space import find_overfull
from storage.model.errors import StoreError
from storage.model.timestamp import ClockDriftError
from storage.node.decisions import Decisions
from storage.node.node import Node
from storage.node.report import Ask, ask_nodes, spaces_of
from storage.placement.node_file import rpc_address
from storage.placement.rings import ACCOUNTS, Rings, open_rings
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
_TRANSIENT = (
    OperatorError, RefusedError, RingInputError, StoreError, ClockDriftError, DiskError,
    ConnectionError, trio.TooSlowError,
)  # fmt: skip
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
    rings: Rings, cluster_id: str, weights: Mapping[int, Weight], now_hours: float
) -> Plan:
    """Plan new weights. While devices are being filled, that corrects the change under way.

    Nobody votes by the new rings in that stage, so they can still be replaced.
    """
    from storage.node.planning import plan_change

    def edit(builder: Builder) -> None:
        set_weights(builder, weights)
        builder.set_overload(OVERLOAD)

    if rings.file.stage is not Stage.FILLING:
        return plan_change(rings, cluster_id, edit, now_hours)
    target = replace(rings.file, stage=Stage.REST, rings=rings.file.other, other={})
    plan = plan_change(open_rings(target, "new rings"), cluster_id, edit, now_hours)
    return replace(plan, file=replace(plan.file, rings=rings.file.rings))


def relieves(rings: Rings, plan: Plan, numbers: Collection[int]) -> bool:
    """Tell whether a plan takes partitions off some devices."""
    from ring.builder import Builder

    def count(files: Mapping[str, bytes]) -> int:
        tables = [Builder.load(one).table for one in files.values()]
        return sum(int((table == number).sum()) for table in tables for number in numbers)

    return count(plan.file.other) < count(rings.file.rings)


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
        self._retry_at = self._relieve_at = -math.inf
        self.obstacle = ""

    async def run(self) -> None:
        """Reconcile until cancelled."""
        while True:
            is_changing = self._node.follower.rings.file.stage is not Stage.REST
            await rest(CHANGE_INTERVAL_S if is_changing else INTERVAL_S)
            try:
                await self.run_once()
            except _TRANSIENT as error:
                log.info("weights will be checked again", reason=str(error))

    async def run_once(self) -> None:
        """Start a change of the weights if one is due. On cancel: it may have started."""
        node, rings = self._node, self._node.follower.rings
        now_s, stage = self._world.clock.monotonic_s(), rings.file.stage
        if stage is not Stage.REST:  # the last change frees its space only afterwards
            self._relieve_at = max(self._relieve_at, now_s + RETRY_S)
        target = rings.other if stage is Stage.FILLING else rings.by_name
        devices = [one for one in target[ACCOUNTS].devices if one and one.weight]
        is_leader = node.identity.owns(min(devices, key=rpc_address))
        if not is_leader or len(devices) == 1 or stage not in (Stage.REST, Stage.FILLING):
            self.obstacle = ""
            return
        reported = spaces_of(
            (await ask_nodes(node.identity, rings, node.peers, self._ask)).values()
        )
        spaces = {one.id: reported[one.id] for one in devices if one.id in reported}
        weights = size_weights(devices, spaces)
        is_resized = is_skewed(devices, weights)
        needs_relief = self._relief_interval_s and any(
            one.is_nearly_full for one in spaces.values()
        )
        if len(spaces) < len(devices) or not (is_resized or needs_relief):
            self.obstacle = ""
        elif now_s >= self._retry_at:
            self._retry_at = now_s + RETRY_S
            if is_resized:
                self.obstacle = await self._start(await self._plan(rings, weights), weights, spaces)
            elif now_s >= self._relieve_at:
                self.obstacle = await self._relieve(rings, devices, spaces)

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
                if await self._world.threads.run(relieves, rings, plan, weights):
                    return await self._start(plan, weights, spaces)
                reason = "no other device in a separate failure domain can take its copies"
        return f"data stays on nearly full device {full[0]}: {reason}"

    async def _plan(self, rings: Rings, weights: Mapping[int, Weight]) -> Plan:
        cluster_id, now_hours = self._node.cluster.cluster_id, self._world.clock.wall_ns() / 3.6e12
        return await self._world.threads.run(plan_weights, rings, cluster_id, weights, now_hours)

    async def _start(
        self, plan: Plan, weights: Mapping[int, Weight], spaces: Mapping[int, DeviceSpace]
    ) -> str:
        """Start a change; return why not, if its receivers lack the space."""
        from storage.fleet.devices import incoming_bytes

        if reason := find_overfull(await incoming_bytes(self._node, plan), spaces):
            return f"weights are not adjusted, because {reason}"
        with self._node.epochs.request():
            if await Decisions(self._node.store).decide(plan.file):
                values = {str(number): one.value for number, one in weights.items()}
                log.warning("weights are adjusted to the space of devices", weights=values)
                self._retry_at = -math.inf
                self._relieve_at = self._world.clock.monotonic_s() + self._relief_interval_s
        return ""
