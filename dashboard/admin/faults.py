"""Remembers which devices and nodes are down, so that asking never waits for a silent node."""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final

import trio

from atoll.log import get_logger

FRESH_S: Final = 3.0
"""An older result is refreshed in the background."""
CURRENT_S: Final = 20.0
"""An older result is not returned."""
WAIT_S: Final = 0.5
DEADLINE_S: Final = 15.0

log = get_logger()


class Faults:
    """The last known faults of the store. Nodes are asked only while somebody looks.

    Args:
        find_status: returns the status of the fleet.
        nursery: owns the refreshes.
    """

    def __init__(
        self, find_status: Callable[[], Awaitable[Mapping[str, Any]]], nursery: trio.Nursery
    ) -> None:
        self._find_status = find_status
        self._nursery = nursery
        self._faults: Mapping[str, object] = {}
        self._known_at = self._asked_at = -math.inf
        self._refreshed = trio.Event()
        self._refreshed.set()

    def record(self, status: Mapping[str, Any]) -> None:
        """Remember the faults in a status of the fleet."""
        self._known_at = trio.current_time()
        self._faults = {
            "devices": [one["device"] for one in status["devices"] if one["state"] == "failed"],
            "nodes": [
                one["name"] or one["address"] for one in status["nodes"] if one["state"] == "silent"
            ],
        }

    async def get(self) -> Mapping[str, object]:
        """Return the failed `devices`, the silent `nodes`, and whether that `is_current`."""
        now = trio.current_time()
        if now - max(self._known_at, self._asked_at) > FRESH_S and self._refreshed.is_set():
            self._asked_at, self._refreshed = now, trio.Event()
            self._nursery.start_soon(self._refresh)
        if now - self._known_at > CURRENT_S:
            with trio.move_on_at(self._asked_at + WAIT_S):
                await self._refreshed.wait()
        if now - self._known_at > CURRENT_S:
            return {"devices": [], "nodes": [], "is_current": False}
        return {**self._faults, "is_current": True}

    async def _refresh(self) -> None:
        try:
            with trio.fail_after(DEADLINE_S):
                self.record(await self._find_status())
        except Exception as error:  # callers see that the result is not current
            log.info("the status of the storage nodes is unknown", reason=repr(error))
        finally:
            self._refreshed.set()
