"""Samples the nodes' reports for the store's graphs, and for the I/O of volumes."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final

import trio

from atoll.object_store import Account
from atoll.status import MEASURES
from atoll.stored_json import read_json, write_json
from atoll.world import Clock, wall_s
from dashboard.admin.traffic import TrafficHistory

SERVICE: Final = "traffic"
"""The service account that holds the history."""
SAMPLE_INTERVAL_S: Final = 60.0
FRESH_S: Final = 4.0
"""However many pages are open, the nodes are asked at most this often."""
SAVE_INTERVAL_S: Final = 300.0
_OBJECT: Final = ("v1", "history")

Reports = Mapping[str, Mapping[str, Any] | None]
"""Each node's report by its name; None if it is silent."""


class Performance:
    """The samples.

    Attributes:
        volumes: the current rates of each node's busiest volumes.
        missing: the nodes that the last sample lacks: silent ones, and those of older releases.
    """

    def __init__(
        self, find_reports: Callable[[], Awaitable[Reports]], account: Account, clock: Clock
    ) -> None:
        self._find_reports = find_reports
        self._account = account
        self._clock = clock
        self._lock = trio.Lock()
        self._is_loaded = self._has_changed = False
        self._saved_s = clock.monotonic_s()
        self.history = TrafficHistory()
        self.volumes: list[Mapping[str, Any]] = []
        self.missing: list[str] = []

    async def sample(self) -> None:
        """Ask the nodes, unless that has just happened. On cancel: the next sample catches up."""
        async with self._lock:
            if not self._is_loaded:
                self.history = TrafficHistory.load((await read_json(self._account, *_OBJECT))[0])
                self._is_loaded = True
            if not 0 <= wall_s(self._clock) - self.history.sampled_s < FRESH_S:
                self._add(await self._find_reports())

    def _add(self, reports: Reports) -> None:
        workers: dict[str, Mapping[str, Any]] = {}
        missing, self.volumes = set(reports), []
        for node, report in reports.items():
            for role in report["roles"] if report else ():
                measures = role["status"].get(MEASURES, {}) if role["phase"] == "running" else {}
                self.volumes += ({**one, "node": node} for one in measures.get("volumes", ()))
                if traffic := measures.get("traffic"):
                    workers[traffic["worker"]] = traffic
                    missing.discard(node)
        self.missing = sorted(missing)
        self._has_changed |= self.history.add(wall_s(self._clock), workers)

    async def save(self, interval_s: float = SAVE_INTERVAL_S) -> None:
        """Store a changed history, at most once in an interval; raises Failure."""
        async with self._lock:
            if self._has_changed and self._clock.monotonic_s() - self._saved_s >= interval_s:
                await write_json(self._account, *_OBJECT, self.history.dump())
                self._has_changed, self._saved_s = False, self._clock.monotonic_s()
