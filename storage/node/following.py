"""Keeps a process on the newest rings that are stored on its node."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path

import trio

from atoll.gil import yielding
from atoll.log import get_logger
from atoll.ticking import note_activity, rest
from atoll.world import DiskError, World
from storage.placement.epochs import Epochs
from storage.placement.rings import Rings, read_rings
from storage.placement.rings_file import RingsFile, Stage, read_epoch
from storage.placement.voters import Placement

PAUSE_RATIO = 0.05
"""During a change, a pause between two checks is this part of the time that the step has taken."""
log = get_logger()


class RingFollower:
    """The current rings, as this process knows them.

    Args:
        world: disk and threads.
        folder: where this node keeps its rings.
        rings: as read at the start.
        placement: is updated in place when the rings change.
        epochs: is told of each change last, after all followers.
        followers: are called with new rings.
        pause_s_min: the lower limit for `shorten`.

    Attributes:
        rings: the newest.
        step_epoch: the epoch since which, as far as this process has seen, only fences followed.
        changed: is set when the rings change, and then replaced by a new event.
    """

    def __init__(
        self,
        world: World,
        folder: Path,
        rings: Rings,
        placement: Placement,
        epochs: Epochs,
        followers: Sequence[Callable[[Rings], None]],
        pause_s_min: float,
    ) -> None:
        self._pause_s_min = pause_s_min
        self._adopted_s = world.clock.monotonic_s()
        self._world = world
        self._folder = folder
        self._placement = placement
        self._epochs = epochs
        self._followers = followers
        self.rings = rings
        self.step_epoch = rings.file.epoch
        self.changed = trio.Event()
        epochs.enter(rings.file.epoch, rings.file.floor)

    def shorten(self, pause_s: float) -> float:
        """Return how long to pause instead, for a loop that a change of the rings may wait for.

        Each step of a change passes through several such loops on every node. Most steps have no
        work to do, so at their usual intervals the loops would take up nearly all of the time.
        """
        if self.rings.file.stage is Stage.REST:
            return pause_s
        note_activity()
        step_s = self._world.clock.monotonic_s() - self._adopted_s
        return min(pause_s, max(self._pause_s_min, PAUSE_RATIO * step_s))

    def renew(self, epoch: int) -> int:
        """Return the newest epoch for which a proof or sweep that began in an epoch is valid.

        A fence changes no voter and moves no fragment, so it does not invalidate either.
        """
        return self.rings.file.epoch if epoch >= self.step_epoch else epoch

    async def run(self, interval_s: float) -> None:
        """Look for new rings once per interval and adopt them, until cancelled."""
        while True:
            await rest(self.shorten(interval_s))
            try:
                if read_epoch(self._world.disk, self._folder) > self.rings.file.epoch:
                    self._adopt(*await self._world.threads.run(self._read))
            except DiskError as error:
                log.warning("the rings cannot be read", reason=str(error))

    def _read(self) -> tuple[Rings, Placement]:
        with yielding():
            rings = read_rings(self._world.disk, self._folder)
            return rings, rings.placement()

    def _adopt(self, rings: Rings, placement: Placement) -> None:
        note_activity()
        if not is_fence(self.rings.file, rings.file):
            self.step_epoch = rings.file.epoch
        self.rings, self._adopted_s = rings, self._world.clock.monotonic_s()
        self._placement.adopt(placement)
        for follow in self._followers:
            follow(rings)
        self._epochs.enter(rings.file.epoch, rings.file.floor)
        log.info("rings loaded", epoch=rings.file.epoch, stage=rings.file.stage.name.lower())
        self.changed.set()
        self.changed = trio.Event()


def is_fence(before: RingsFile, after: RingsFile) -> bool:
    """Return whether rings only issue the previous ones again; see `storage.fleet.fence`.

    An edit of the queue counts as well, because it changes no voter either.
    No epoch may lie between them, because a change can step back and reach the same stage again.
    """
    return after == replace(before, epoch=before.epoch + 1, floor=after.floor, queue=after.queue)
