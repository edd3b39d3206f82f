"""Removes devices and nodes, dead or alive, and cancels changes of the rings; from any node."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace
from functools import partial

import trio

from atoll.data_folder import DataFolder
from atoll.errors import OperatorError
from storage.fleet.change_watch import LOOK_INTERVAL_S, Tell
from storage.fleet.devices import Change, QueueableChange
from storage.fleet.progress import step_text
from storage.model.features import CHANGE_QUEUE
from storage.node.change import cancel, find_late, is_follow_up, needs_fence, step_back
from storage.node.decisions import Decisions
from storage.node.planning import keep_numbers, remove_devices
from storage.node.report import ask_nodes, ask_supervisor, devices_up, facts_of_all
from storage.node.roster import change_roster
from storage.node.running import Running
from storage.placement.change_request import ChangeRequest
from storage.placement.node_file import rpc_address
from storage.placement.rings_file import RingsFile, Stage


async def plan_removal(
    running: Running, numbers: Collection[int], tell: Tell, *, is_preview: bool = False
) -> Change:
    """Plan the removal of devices; it supersedes a running change, and keeps that one's goal.

    If that change has gone too far, or others are queued, the removal is queued. The removal of
    dead devices never is, because the other changes may be waiting for them. It waits here for a
    step that it can supersede, as all removals do until the upgrade is finished.

    Args:
        tell: called with what it is waiting for.
        is_preview: neither wait nor change anything; the plan must not be begun then.

    Raises:
        RingInputError: too few devices would be left.
    """
    node, reported = running.node, ""
    ask = ask_supervisor(running.world, DataFolder(running.data))
    while True:
        rings = node.follower.rings
        reports = await ask_nodes(node.identity, rings, node.peers, ask)
        dead = rings.devices.keys() - devices_up(reports.values())
        stage, waiting = rings.file.stage, ""
        is_upgraded = node.features.is_active(CHANGE_QUEUE)
        may_queue = is_upgraded and dead.isdisjoint(numbers)
        if may_queue and (rings.file.queue or stage is not Stage.FILLING):
            title = f"drain {', '.join(f'device {number}' for number in numbers)}"
            request = ChangeRequest(title=title, removed=tuple(numbers))
            return await running.world.threads.run(QueueableChange, running, request, rings, dead)
        # Two changes of live devices must not move fragments at the same time.
        if stage is Stage.FILLING or (stage is Stage.EMPTYING and dead.issuperset(numbers)):
            waiting = find_late(rings, node.placement, facts_of_all(reports))
            # The fence would outdate this plan. A leader of an older release never issues it.
            if not waiting and is_upgraded and needs_fence(rings.file, node.placement):
                waiting = "waiting for the nodes to refuse requests from before this step"
        elif stage is not Stage.REST:
            waiting = f"waiting for the running change, which is {step_text(stage.name.lower())}"
        if is_preview or not waiting:
            plan = partial(Change, dead=dead, supersedes=True)  # rebalancing can take seconds
            return await running.world.threads.run(plan, running, remove_devices(numbers), rings)
        if dead & node.placement.joining and (back := step_back(rings.file)):
            await _decide(running, back)
        if waiting != reported:
            tell(reported := waiting)
        await trio.sleep(LOOK_INTERVAL_S)


def devices_of(running: Running, address: str) -> list[int]:
    """Return the devices of a node."""
    devices = running.node.follower.rings.devices
    return sorted(number for number, one in devices.items() if rpc_address(one) == address)


async def forget_node(running: Running, address: str) -> None:
    """Remove a node without devices from the rings and from the roster.

    Raises:
        OperatorError: it has devices.
    """
    node = running.node
    while address in node.follower.rings.members:
        if numbers := devices_of(running, address):
            raise OperatorError(f"the node still has devices {numbers}; repeat the command")
        file = node.follower.rings.file
        nodes = {one: number for one, number in file.nodes.items() if one != address}
        await _decide(running, replace(file, epoch=file.epoch + 1, nodes=nodes))
        await trio.sleep(LOOK_INTERVAL_S)
    with node.epochs.request():
        await change_roster(node.store, lambda roster: roster.without(address))


async def cancel_change(running: Running) -> ChangeRequest | None:
    """Cancel the last queued change and return it; without one, abandon the running change.

    In this order, no change remains that counts on a cancelled one. What the running change has
    copied is removed in the background.

    Raises:
        OperatorError: there is none, or it has gone too far.
    """
    while True:
        rings = running.node.follower.rings
        file = rings.file
        if file.queue:
            if await _decide(running, replace(file, epoch=file.epoch + 1, queue=file.queue[:-1])):
                return file.queue[-1]
        elif is_follow_up(rings):
            raise OperatorError(
                "the change cannot be cancelled, because it completes a removal of devices, or a "
                "change of classes or policies, that is already in effect; if a removal lacks "
                "space, delete data or run atoll device add"
            )
        elif file.stage is Stage.REST:
            raise OperatorError("the rings are not changing")
        elif (cancelled := cancel(file)) is None:
            raise OperatorError(
                "the change cannot be cancelled any more, because the new copies are in use; "
                "change the devices back instead"
            )
        elif await _decide(running, keep_numbers(cancelled)):
            return None
        await trio.sleep(LOOK_INTERVAL_S)


async def _decide(running: Running, file: RingsFile) -> bool:
    with running.node.epochs.request():
        return await Decisions(running.node.store).decide(file)
