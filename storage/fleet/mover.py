"""The keeper's duty for the rings: distributes new ones, and carries each change to its end.

Every node's keeper asks its peers for newer rings, and now and then reads the latest decision from
the store. It sends its rings to peers that cannot ask for them, because they lack its address.

Of the nodes that reach each other, the one with the lowest address leads the change. If two nodes
believe that they lead, the store decides between them.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import trio

from atoll.errors import RefusedError
from atoll.log import get_logger
from atoll.ticking import note_activity, rest
from atoll.world import DiskError, World
from ring import RingFileError, RingInputError
from storage.model.errors import StoreError
from storage.model.timestamp import ClockDriftError
from storage.node.addresses import is_moving, with_new_address
from storage.node.change import NodeFacts, next_step, step_back
from storage.node.decisions import Decisions
from storage.node.node import Node
from storage.node.peers import RINGS
from storage.node.report import REPORT_DEADLINE_S, Ask, ask_nodes, devices_up, facts_of_all
from storage.node.routes import read_routes, write_routes
from storage.placement.rings import Rings, check_successor, write_rings
from storage.placement.rings_file import RingsFile, Stage, read_epoch
from storage.rpc.connection import Reply
from storage.rpc.errors import CallRefusedError, RpcError
from storage.rpc.server import Handler
from storage.rpc.session import Session

INSTALL_RINGS = "install_rings"
"""The method that stores the decided rings in the call's data, if they are newer."""
INTERVAL_S = 0.5
DECISIONS_INTERVAL_S = 2.0
PATIENCE_S = 60.0
"""How long a joining or leaving device may be silent until the change stops waiting for it."""
URGENT_PATIENCE_S = 10.0
"""The same while newcomers vote and several devices are silent: partitions may lack a majority."""
PASSING = (StoreError, ClockDriftError, RpcError, DiskError, ConnectionError, trio.TooSlowError)
log = get_logger()


class Mover:
    """Keeps the rings of a node up to date, and takes the next step of a change.

    Args:
        world: disk and clock.
        node: this one.
        folder: where the node keeps its rings.
        ask: asks this node's supervisor.

    Attributes:
        waiting: what a change of the rings is waiting for, if this node leads it.
    """

    def __init__(self, world: World, node: Node, folder: Path, ask: Ask) -> None:
        self._world = world
        self._node = node
        self._folder = folder
        self._ask = ask
        self._decisions = Decisions(node.store)
        self._looked_s = -DECISIONS_INTERVAL_S
        self._has_met = False
        self._planned: set[int] | None = None
        self._routes = read_routes(world.disk, node.folder.root)
        self._heard_s: dict[int, float] = {}
        self.waiting = ""

    async def run(self) -> None:
        """Look after the rings until cancelled."""
        while True:
            try:
                await self.run_once()
            except PASSING as error:
                self.waiting = str(error)
                log.info("cannot update the rings; will retry", reason=str(error))
            except (RefusedError, RingFileError, RingInputError) as error:
                self.waiting = str(error)
                log.error("rings were refused", reason=str(error))
            await rest(self._node.follower.shorten(INTERVAL_S))

    async def run_once(self) -> None:
        """Adopt newer rings, or take the next step of a change. On cancel: done or not."""
        rings = self._node.follower.rings
        devices = {number for number, one in rings.devices.items() if self._node.identity.owns(one)}
        if devices != self._planned:
            await self._ask("plan")  # so that exactly the node's devices have disk processes
            self._planned = devices
        if (routes := dict(self._node.peers.routes)) != self._routes:
            # An old address may be used again, so its route must not outlive the move.
            write_routes(self._world.disk, self._node.folder.root, routes)
            self._routes = routes
        await self._send_rings(rings.file)
        newer = await self._find_newer(rings.file.epoch)
        if newer is not None:
            install_rings(self._world, self._node, self._folder, newer)
        elif is_moving(self._node.identity, rings):
            await self._enter_address(rings)
        elif rings.file.stage is Stage.REST:
            self.waiting = ""
            self._heard_s.clear()
            if leads(self._node) and rings.is_unfinished:
                await self._continue(rings)
        elif leads(self._node):
            identity, peers = self._node.identity, self._node.peers
            reports = await ask_nodes(identity, rings, peers, self._ask)
            nodes = facts_of_all(reports)
            step = next_step(rings, self._node.placement, nodes, self._find_gone(rings, nodes))
            self.waiting = step.waiting
            if step.next is not None:
                await self._take(step.next)
        else:
            self.waiting = ""

    async def _send_rings(self, file: RingsFile) -> None:
        """Send the rings to the peers whose older rings lack this node's address."""
        own = self._node.identity.address
        if own not in file.nodes:
            return
        for address, known in list(self._node.peers.known.items()):
            if known.our_address not in (None, own) and known.epoch < file.epoch:
                known.our_address = None  # its next report shows whether to send them again
                try:
                    await known.peer.call(INSTALL_RINGS, (), REPORT_DEADLINE_S, file.dump())
                except RpcError as error:
                    log.info("cannot send the rings; will retry", node=address, reason=str(error))

    async def _enter_address(self, rings: Rings) -> None:
        """Put this node's new address in the rings, unless it still runs at the old one."""
        node = self._node
        if not self._has_met:
            await node.peers.meet_all()
            self._has_met = True
        node.peers.refuse_duplicate()
        await self._take(await self._world.threads.run(with_new_address, rings, node.identity))

    async def _take(self, file: RingsFile) -> None:
        with self._node.epochs.request():
            is_chosen = await self._decisions.decide(file)
        if is_chosen:
            install_rings(self._world, self._node, self._folder, file)

    async def _continue(self, rings: Rings) -> None:
        """Start the next change that empties devices: one change moves one copy of a partition."""
        from storage.node.planning import NS_PER_HOUR, plan_change  # it loads numpy

        node = self._node
        reports = await ask_nodes(node.identity, rings, node.peers, self._ask)
        dead = rings.devices.keys() - devices_up(reports.values())
        cluster_id, now_hours = node.cluster.cluster_id, self._world.clock.wall_ns() / NS_PER_HOUR
        plan = await self._world.threads.run(
            lambda: plan_change(
                rings, cluster_id, lambda _: None, now_hours, dead=dead, hasher=node.store.hasher
            )
        )
        with node.epochs.request():
            chosen = await self._decisions.start_change(rings.file, plan.file)
        if chosen is not None:
            install_rings(self._world, node, self._folder, chosen)

    def _find_gone(self, rings: Rings, nodes: Mapping[str, NodeFacts | None]) -> set[int]:
        """Return the devices that have been silent for too long since the change began."""
        now_s = self._world.clock.monotonic_s()
        reporting = {
            number for facts in nodes.values() if facts is not None for number in facts.held
        }
        self._heard_s |= dict.fromkeys(reporting, now_s)
        is_urgent = step_back(rings.file) is not None and len(rings.devices.keys() - reporting) > 1
        patience_s = URGENT_PATIENCE_S if is_urgent else PATIENCE_S
        return (rings.out - reporting) | {
            number
            for number in rings.devices
            if now_s - self._heard_s.setdefault(number, now_s) > patience_s
        }

    async def _find_newer(self, epoch: int) -> RingsFile | None:
        known = self._node.peers.known.values()
        ahead = [one for one in known if one.epoch > epoch and one.peer.is_up]
        if ahead:
            reply = await ahead[0].peer.call(RINGS, (), REPORT_DEADLINE_S)
            return RingsFile.load(bytes(reply.data))
        now_s = self._world.clock.monotonic_s()
        if now_s - self._looked_s < self._node.follower.shorten(DECISIONS_INTERVAL_S):
            return None
        self._looked_s = now_s
        with self._node.epochs.request():
            return await self._decisions.newest(epoch)


def leads(node: Node) -> bool:
    """Tell whether a node has the lowest address of the members that it reaches."""
    own = node.identity.address
    if own and own not in node.follower.rings.members:
        return False  # it was removed
    return all(own < address or not one.peer.is_up for address, one in node.peers.known.items())


def ring_handlers(world: World, node: Node) -> dict[str, Handler]:
    """Return the handler for the rings that other keepers send."""

    async def install(_: Session, __: tuple[Any, ...], data: bytes | memoryview) -> Reply:
        try:
            file = await world.threads.run(RingsFile.load, bytes(data))
            await world.threads.run(install_rings, world, node, node.folder.rings, file)
        except (RefusedError, RingFileError, DiskError) as error:
            raise CallRefusedError(str(error)) from error
        note_activity()
        return Reply(None)

    return {INSTALL_RINGS: Handler(install)}


def install_rings(world: World, node: Node, folder: Path, file: RingsFile) -> None:
    """Store newer rings where all processes of a node find them.

    Raises:
        RefusedError: the rings belong to another cluster.
    """
    ours, cluster_id = node.follower.rings, node.cluster.cluster_id
    if file.epoch > ours.file.epoch:
        check_successor(ours, file, cluster_id, "new rings")
        with world.disk.locked(folder):  # commands store rings too, and `ours` lags behind
            if read_epoch(world.disk, folder) > file.epoch:
                return
            write_rings(world.disk, folder, file)
        log.info("rings stored", epoch=file.epoch, stage=file.stage.name.lower())
