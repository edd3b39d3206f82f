"""Lets a command wait for its change of the rings, and report the progress."""

from __future__ import annotations

from collections.abc import Callable, Set

import trio

from atoll.errors import OperatorError
from storage.fleet.preview import ask_reports
from storage.fleet.progress import Narrator, reported_progress
from storage.node.change import REPLACEMENT_ADVICE, is_cancelled, is_partly_removed, next_step
from storage.node.report import facts_of_all, keeper_status, roster_of
from storage.node.running import Running
from storage.placement.rings_file import RingsFile, Stage

LOOK_INTERVAL_S = 0.5
CANCELLED = "the change was cancelled"
Tell = Callable[[str], None]


async def follow_change(
    running: Running, proposed: RingsFile, tell: Tell, removed: Set[int] = frozenset()
) -> None:
    """Wait until the change has ended that some rings have started or queued.

    Args:
        removed: the devices that it removes.

    Raises:
        OperatorError: it was cancelled.
    """
    node, clock, narrator = running.node, running.world.clock, Narrator()
    while node.follower.rings.file.epoch < proposed.epoch:
        await node.follower.changed.wait()
    start, dequeued = proposed, proposed.dequeued
    if proposed.queue and proposed.queue[-1].epoch == proposed.epoch:
        start, dequeued = await _wait_for_turn(running, proposed.epoch, tell), proposed.epoch
    former = None if start.stage in (Stage.REST, Stage.EMPTYING) else start.rings
    while True:
        rings = node.follower.rings
        # The rings may rest only for a moment before the next queued change starts. But one that
        # supersedes a round of a removal carries that removal on, even if it is cancelled.
        is_removing = bool(removed & rings.devices.keys()) and removed.isdisjoint(rings.staying)
        if rings.file.dequeued != dequeued and not (is_removing or is_partly_removed(rings)):
            return
        is_back = rings.target is rings.by_name and rings.file.rings == former
        if (is_back or is_cancelled(rings.file)) and not is_removing:
            raise OperatorError(CANCELLED)
        if rings.file.stage is Stage.REST and not rings.is_unfinished:
            return
        reports = await ask_reports(running)
        reason = next_step(rings, node.placement, facts_of_all(reports)).waiting
        # Only the leader knows for how long a device has been silent.
        reasons = (keeper_status(report).get("rings_wait", "") for report in reports.values())
        reason = next((one for one in reasons if REPLACEMENT_ADVICE in one), reason)
        waiting = " ".join(map(roster_of(reports).name, reason.split()))
        stage, progress = rings.file.stage.name.lower(), reported_progress(reports.values())
        for line in narrator.lines(clock.monotonic_s(), stage, waiting, progress):
            tell(line)
        await trio.sleep(LOOK_INTERVAL_S)


async def wait_for_rest(running: Running, tell: Tell) -> None:
    """Wait until no change is running or queued."""
    follower, has_reported = running.node.follower, False
    while follower.rings.file.is_busy or follower.rings.is_unfinished:
        if not has_reported:
            tell("waiting for other changes of the rings; atoll status shows how far they are")
            has_reported = True
        await follower.changed.wait()


async def _wait_for_turn(running: Running, epoch: int, tell: Tell) -> RingsFile:
    """Return the rings once the change that was queued in an epoch has started."""
    reported = ""
    while (file := running.node.follower.rings.file).dequeued < epoch:
        epochs = [request.epoch for request in file.queue]
        if epoch not in epochs:
            raise OperatorError(CANCELLED)
        line = f"queued at position {epochs.index(epoch) + 1}"
        if file.stage is Stage.REST:
            statuses = map(keeper_status, (await ask_reports(running)).values())
            line = next(
                (one["queue_obstacle"] for one in statuses if "queue_obstacle" in one), line
            )
        if line != reported:
            tell(reported := line)
        await trio.sleep(LOOK_INTERVAL_S)
    return file
