"""Gives the keeper a low CPU priority, except while others wait for its work."""

from __future__ import annotations

import math
import os
from collections.abc import Iterator
from contextlib import contextmanager

import trio

from atoll.linux import schedule_as_batch, set_nice
from atoll.log import get_logger
from storage.node.following import RingFollower
from storage.placement.epochs import Epochs
from storage.placement.rings_file import Stage

POLL_S = 2.0
log = get_logger()


def load_per_core() -> float:
    """Return how many tasks competed for each core or waited for a disk in the last minute."""
    return round(os.getloadavg()[0] / (os.cpu_count() or 1), 1)


class KeeperPriority:
    """The nice value of this process. Create it before any other thread starts.

    Args:
        increment: is added to the present value while nothing is urgent.
    """

    def __init__(self, increment: int) -> None:
        self._normal = self._current = os.nice(0)
        self._increment = increment
        self._backlogs = 0
        self._is_changing = self._has_warned = False
        if increment:
            schedule_as_batch()

    async def follow(self, follower: RingFollower, epochs: Epochs) -> None:
        """Set the priority whenever the rings change, until cancelled."""
        while True:
            is_late = epochs.asking < epochs.current  # a fence waits for this process
            self._is_changing = is_late or follower.rings.file.stage is not Stage.REST
            self._update()
            with trio.move_on_after(POLL_S if is_late else math.inf):
                await follower.changed.wait()

    @contextmanager
    def raised(self) -> Iterator[None]:
        """Keep the normal priority while the context is open."""
        self._backlogs += 1
        try:
            self._update()
            yield
        finally:
            self._backlogs -= 1
            self._update()

    def _update(self) -> None:
        nice = self._normal + (0 if self._is_changing or self._backlogs else self._increment)
        if nice == self._current:
            return
        self._current = nice
        try:
            set_nice(nice)
        except PermissionError:
            if self._has_warned:
                return
            self._has_warned = True
            log.warning(
                "cannot raise the keeper's priority; a busy CPU slows ring changes and repairs",
                remedy="run with RLIMIT_NICE 20 or CAP_SYS_NICE, or set storage.keeper_nice to 0",
            )
