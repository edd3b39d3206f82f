"""The keeper's duty to start the next queued change of the rings, on the node that leads."""

from __future__ import annotations

import trio

from atoll.errors import OperatorError
from atoll.log import get_logger
from atoll.world import World
from storage.fleet.mover import PASSING, install_rings, leads
from storage.fleet.space import find_shortage
from storage.node.change import find_late, full_receivers, is_partly_removed
from storage.node.decisions import Decisions
from storage.node.node import Node
from storage.node.report import Ask, ask_nodes, devices_up, facts_of_all, spaces_of
from storage.placement.rings import Rings
from storage.placement.rings_file import Stage

INTERVAL_S = 1.0
RETRY_S = 30.0
"""After a change was found to be impossible; checking that reads many records."""
log = get_logger()


class QueueDuty:
    """Starts queued changes in their order. One that cannot start holds back the later ones.

    Args:
        ask: asks this node's supervisor.

    Attributes:
        obstacle: why the first one cannot start, for the operator.
    """

    def __init__(self, world: World, node: Node, ask: Ask) -> None:
        self._world = world
        self._node = node
        self._ask = ask
        self.obstacle = ""

    async def run(self) -> None:
        """Start changes until cancelled."""
        follower = self._node.follower
        while True:
            changed, rings = follower.changed, follower.rings
            is_due = _is_due(rings)
            while is_due and not changed.is_set():
                try:
                    self.obstacle = await self._start(rings) if leads(self._node) else ""
                except PASSING as error:
                    log.info("cannot start the queued ring change; will retry", reason=str(error))
                with trio.move_on_after(RETRY_S if self.obstacle else INTERVAL_S):
                    await changed.wait()
            self.obstacle = ""
            await changed.wait()

    async def _start(self, rings: Rings) -> str:
        """Propose the first queued change, or return its obstacle. On cancel: started or not."""
        from storage.fleet.move_sizes import moving_bytes  # only now, because these load numpy
        from storage.node.change_queue import obstacle_text, plan_next
        from storage.node.planning import NS_PER_HOUR, with_follow_ups

        node, threads, request = self._node, self._world.threads, rings.file.queue[0]
        reports = await ask_nodes(node.identity, rings, node.peers, self._ask)
        supersedes = rings.file.stage is Stage.FILLING
        if supersedes:
            nodes, placement = facts_of_all(reports), node.placement
            if not full_receivers(rings, placement, nodes) or find_late(rings, placement, nodes):
                return ""
        dead = rings.devices.keys() - devices_up(reports.values())
        now_hours, reason = self._world.clock.wall_ns() / NS_PER_HOUR, ""
        try:
            plan = await threads.run(plan_next, rings, now_hours, node.store.hasher, dead)
            if not (request.is_forced or supersedes):  # a full device must not block its own relief
                whole = await threads.run(with_follow_ups, plan, now_hours, dead)
                spaces = spaces_of(reports.values())
                reason = find_shortage(*await moving_bytes(node, whole), spaces)
        except OperatorError as error:
            reason = str(error)
        if reason:
            if not self.obstacle:
                log.warning("cannot start the queued ring change; will retry", reason=reason)
            return obstacle_text(request, reason)
        with node.epochs.request():
            chosen = await Decisions(node.store).start_change(rings.file, plan.file)
        if chosen is not None:
            log.info("queued ring change started", change=request.title)
            install_rings(self._world, node, node.folder.rings, chosen)
        return ""


def _is_due(rings: Rings) -> bool:
    """Return whether the first queued change may start.

    The later rounds of a removal cannot be cancelled. So a new device may supersede one that lacks
    space, as long as no voter or fragment has moved in it.
    """
    file = rings.file
    if not file.queue:
        return False
    if file.stage is Stage.FILLING:
        return file.queue[0].added is not None and is_partly_removed(rings)
    return file.stage is Stage.REST and not rings.is_unfinished
