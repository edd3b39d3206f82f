"""Schedules the background work on a device's packs: deferred fragments, compaction, conversion.

It follows counters in the writer's memory, so an idle device is never read.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from functools import partial
from typing import Final

import trio

from atoll.log import get_logger
from atoll.ticking import rest
from atoll.world import DiskError
from storage.device.lmdb_index import LmdbIndex
from storage.device.pack_index import read_totals
from storage.device.space import FREE_RATIO_MIN
from storage.model.checksum import DamagedError
from storage.model.index import Index, IndexFullError
from storage.writer.compaction import BUSY_LEVEL, QUIET_LEVEL, URGENT_LEVEL
from storage.writer.conversion import convert_some, is_converted
from storage.writer.service import DiskService
from storage.writer.writer import Writer

INTERVAL_S: Final = 0.5
QUIET_S: Final = 3.0
"""Compaction during a mass deletion would copy what is about to be deleted."""
WAITING_RATIO_MIN: Final = 2 * FREE_RATIO_MIN
"""With less space available, waiting for deletions to end could make the device nearly full."""
RETRY_S_MIN: Final = 2.0
RETRY_S_MAX: Final = 60.0
"""The pause before a retry doubles up to this, for as long as work stays blocked."""
PAUSES: Final = 3
BUSY_PAUSES: Final = 6
"""A pause lasts `PAUSES` times as long as the step before it, plus these if clients write."""
log = get_logger()


class PackUpkeep:
    """The background work of one disk process.

    Args:
        is_active: returns whether the cluster uses packs.
    """

    def __init__(
        self, index: Index, writer: Writer, service: DiskService, is_active: Callable[[], bool]
    ) -> None:
        self._index = index
        self._writer = writer
        self._service = service
        self._is_active = is_active
        self._removals = 0
        self._quiet_at = -math.inf
        self._retry_at = math.inf
        self._retry_s = RETRY_S_MIN
        self._is_blocked = False
        self._is_urgent = False

    def status(self) -> dict[str, int]:
        """Return figures for `atoll status`."""
        with self._index.snapshot() as snapshot:
            totals, is_done = read_totals(snapshot), is_converted(snapshot)
        return {
            "pack_bytes": totals.size_bytes,
            "pack_garbage_bytes": totals.garbage_bytes,
            "packs_deleted": self._writer.compaction.deleted,
            "compacted_bytes": self._writer.compaction.moved_bytes,
            "is_converted": is_done,
        }

    async def run(self) -> None:
        """Work until cancelled."""
        writer, appender = self._writer, self._writer.appender
        handled: tuple[int, int, int] | None = None
        commits = writer.commits
        while True:
            appender.is_active = appender.is_active or self._is_active()
            if trio.current_time() >= self._retry_at:
                handled, self._retry_at = None, math.inf
                self._retry_s = min(2 * self._retry_s, RETRY_S_MAX)
                await self._service.between_batches(writer.retry_upkeep)
            if appender.sizes and commits == writer.commits:  # no write has done it for us
                await self._service.between_batches(writer.flush)
            state = writer.removals, writer.queuings, self._level()
            if appender.is_active and state != handled:
                handled = state
                await self._work()
            if writer.has_orphans:  # not at once: it may be compaction whose writes fail
                self._retry_later()
            if self._retry_at == math.inf:
                self._retry_s = RETRY_S_MIN
            commits = writer.commits if appender.sizes else -1
            await rest(INTERVAL_S)

    def _level(self) -> int:
        now = trio.current_time()
        if self._removals != self._writer.removals:
            self._removals, self._quiet_at = self._writer.removals, now + QUIET_S
        if self._writer.is_short_of_space:
            return URGENT_LEVEL
        may_wait = now < self._quiet_at and self._writer.has_available(WAITING_RATIO_MIN)
        return BUSY_LEVEL if may_wait else QUIET_LEVEL

    async def _work(self) -> None:
        service, self._is_blocked = self._service, False
        while True:
            began, groups, level = trio.current_time(), service.groups, self._level()
            if not await service.between_batches(partial(self._step, level)):
                break
            if not self._is_urgent:
                spent_s = trio.current_time() - began
                await trio.sleep(min(PAUSES * spent_s, QUIET_S))
                if service.groups != groups:
                    await trio.sleep(min(BUSY_PAUSES * spent_s, QUIET_S))
        if self._is_blocked or self._writer.compaction.skipped:
            self._retry_later()

    def _retry_later(self) -> None:
        self._retry_at = min(self._retry_at, trio.current_time() + self._retry_s)

    def _step(self, level: int) -> bool:
        """Return whether there was work that could be done. Blocks."""
        try:
            has_compacted = self._writer.compaction.step(level)
            self._is_urgent = has_compacted and level == URGENT_LEVEL
            return self._convert() or has_compacted
        except (DamagedError, DiskError, IndexFullError) as error:
            log.warning("compaction or conversion of packs is postponed", reason=str(error))
            self._is_blocked = True
            return False

    def _convert(self) -> bool:
        with self._index.snapshot() as snapshot:
            if is_converted(snapshot):
                return False
        if self._writer.is_short_of_space and not self._reclaim_index_space():
            self._is_blocked = True
            return False
        self._writer.transact(convert_some)
        return True

    def _reclaim_index_space(self) -> bool:
        """Free what the last step took out of the index; return whether another step fits.

        Conversion then needs no net space, unless the index is on another file system.
        """
        index = self._index
        if not isinstance(index, LmdbIndex) or not index.can_shrink or index.floor_bytes:
            return False
        index.punch_holes()
        return self._writer.has_headroom()
