"""Gives the keeper a low CPU priority, except while a change of the rings waits for it."""

from __future__ import annotations

import os

from atoll.linux import schedule_as_batch, set_nice
from atoll.log import get_logger
from storage.node.following import RingFollower
from storage.placement.rings_file import Stage

log = get_logger()


class KeeperPriority:
    """The nice value of this process. Create it before any other thread starts.

    Args:
        increment: is added to the present value while the rings are at rest.
    """

    def __init__(self, increment: int) -> None:
        self._normal = self._current = os.nice(0)
        self._increment = increment
        if increment:
            schedule_as_batch()

    async def follow(self, follower: RingFollower) -> None:
        """Set the priority whenever the rings change, until cancelled."""
        while True:
            is_at_rest = follower.rings.file.stage is Stage.REST
            self._set(self._normal + self._increment * is_at_rest)
            await follower.changed.wait()

    def _set(self, nice: int) -> None:
        if nice == self._current:
            return
        self._current = nice
        try:
            set_nice(nice)
        except PermissionError:
            log.warning(
                "cannot raise the keeper's priority; the ring change is slower on a busy CPU",
                remedy="run with RLIMIT_NICE 20 or CAP_SYS_NICE, or set storage.keeper_nice to 0",
            )
