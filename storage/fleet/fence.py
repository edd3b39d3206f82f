"""Waits until every request that began before a certain moment has ended.

A request uses the rings that were current when it began, and nodes report which rings are still in
use (`storage.node.change`). So the fence issues the same rings again, twice, each time with a new
epoch. In the end all reachable nodes have left the epochs from before the moment behind, and a
majority of all voters refuses requests with these. Then no such request is still running, and none
could find a majority.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import trio

from atoll.world import World
from storage.fleet.mover import install_rings
from storage.node.change import find_late
from storage.node.decisions import Decisions
from storage.node.node import Node
from storage.node.report import Ask, ask_nodes, facts_of_all
from storage.placement.rings_file import RingsFile, Stage

INTERVAL_S = 0.25


class Fence:
    """Waits for older requests of one cluster.

    Args:
        world: disk.
        node: this one.
        folder: where the node keeps its rings.
        ask: asks this node's supervisor.
    """

    def __init__(self, world: World, node: Node, folder: Path, ask: Ask) -> None:
        self._world = world
        self._node = node
        self._folder = folder
        self._ask = ask
        self._decisions = Decisions(node.store)

    async def wait(self, tell: Callable[[str], None]) -> None:
        """Return when no request that began before this call can have any effect any more.

        Args:
            tell: is told what the fence is waiting for.

        Raises:
            StoreError: the store does not answer.
            RefusedError: the stored rings belong to another cluster.
        """
        node = self._node
        newest = await self._decisions.newest(node.follower.rings.file.epoch)
        since = (newest or node.follower.rings.file).epoch
        while True:
            rings = node.follower.rings
            reports = await ask_nodes(node.identity, rings, node.peers, self._ask)
            late = find_late(rings, node.placement, facts_of_all(reports))
            if late:
                tell(f"older requests have to end first: {late}")
            if not late and rings.file.floor > since:
                return
            following = next_rings(rings.file, since, is_late=bool(late))
            if following is not None:
                following = replace(following, cluster_id=node.cluster.cluster_id)
                if await self._decisions.decide(following):
                    install_rings(self._world, node, self._folder, following)
            await trio.sleep(INTERVAL_S)


def next_rings(file: RingsFile, since: int, *, is_late: bool) -> RingsFile | None:
    """Return the rings to issue next, or None if it is not time for them yet.

    Args:
        file: the newest.
        since: the newest epoch when the wait began; requests with this epoch or an older one must
            end.
        is_late: whether some node still uses older rings than the newest.
    """
    # The last three may wait for old records that only the policy move behind this fence deletes.
    if file.stage not in (Stage.REST, Stage.PROVING, Stage.SEALED, Stage.EMPTYING):
        return None  # each step of the running change issues new rings anyway
    if file.epoch <= since:
        return replace(file, epoch=file.epoch + 1)
    if file.floor <= since and not is_late:
        return replace(file, epoch=file.epoch + 1, floor=file.epoch)
    return None
