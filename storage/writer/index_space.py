"""Returns the free pages of an index to the file system, which LMDB never does.

Compaction needs space for a copy. Until there is enough, holes are punched instead. They are no
substitute: LMDB reuses its oldest free pages first, so every commit fills some holes again.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from contextlib import ExitStack, closing
from enum import Enum
from pathlib import Path
from typing import Final

import lmdb
import trio

from atoll.config import DeviceSettings
from atoll.log import get_logger
from atoll.roles import RoleContext
from atoll.ticking import rest
from atoll.world import DiskError, DiskFullError, World
from atoll.world.file_lock import lock_folder
from storage.device.index_compaction import Compaction, CompactionError, is_open
from storage.device.index_environment import IndexUsage, delete_index, spare_folder
from storage.device.lmdb_index import LmdbIndex
from storage.device.space import DeviceSpace, measure_space
from storage.metrics import INDEX_NEARLY_FULL, INDEX_SIZE

INTERVAL_S: Final = 5.0
TIGHT_INTERVAL_S: Final = 1.0
RETRY_S: Final = 600.0
READERS_WAIT_S: Final = 30.0
PAUSE_FACTOR: Final = 20
"""Compaction takes at most one part in so many of the time."""
QUIET_COMMITS_MAX: Final = 32
WASTE_BYTES_MIN: Final = 2 * 2**20
BUSY_WASTE_BYTES_MIN: Final = 256 * 2**20
"""A busy index frees and reuses up to half of this between two checkpoints."""
WARNING_RATIO: Final = 0.75
log = get_logger()


class Action(Enum):
    """How to return the free pages."""

    NONE = "none"
    COMPACT = "compact"
    PUNCH = "punch"


def choose_action(
    usage: IndexUsage, space: DeviceSpace, *, is_quiet: bool, may_compact: bool = True
) -> Action:
    """Decide what an index needs."""
    waste_bytes_min = WASTE_BYTES_MIN if is_quiet else BUSY_WASTE_BYTES_MIN
    is_wasteful = usage.file_bytes - usage.used_bytes > max(waste_bytes_min, usage.used_bytes // 4)
    fits = space.available_bytes > usage.used_bytes * 9 // 8 + WASTE_BYTES_MIN
    if is_wasteful and fits and may_compact:
        return Action.COMPACT
    is_needed = space.is_nearly_full or (is_wasteful and not fits)
    has_free_pages = usage.allocated_bytes - usage.used_bytes > WASTE_BYTES_MIN
    return Action.PUNCH if is_needed and has_free_pages else Action.NONE


class IndexSpace:
    """Keeps the index of one device small.

    Args:
        may_grow: returns whether the index may exceed its first map, which 0.3.0 cannot enlarge.
        turns: a folder whose lock lets indexes that share a disk take turns. Their copies might
            each fit, and together fill it.
        can_compact: false if the file system cannot exchange the index with its copy.

    Attributes:
        error: why the last attempt failed; a compaction gets a second attempt after an I/O error.
    """

    def __init__(
        self,
        world: World,
        index: LmdbIndex,
        settings: DeviceSettings,
        may_grow: Callable[[], bool],
        turns: Path | None = None,
        *,
        can_compact: bool = True,
    ) -> None:
        self._turns = turns
        self._world = world
        self._index = index
        self._reserve_bytes = settings.reserve_size_bytes
        self._size_bytes_max = settings.map_size_bytes
        self._may_grow = may_grow
        self._spare = spare_folder(index.folder)
        self._has_spare = True  # a crash may have left one
        self._commits = index.commits()
        self._compact_after_s = 0.0 if can_compact else math.inf
        self._is_postponed = False
        self._interval_s = INTERVAL_S
        self.error = ""
        self._raise_limit()

    def _raise_limit(self) -> None:
        if self._index.size_bytes_max < self._size_bytes_max and self._may_grow():
            self._index.size_bytes_max = self._size_bytes_max

    async def run(self) -> None:
        """Run until cancelled; raises IndexFailedError. On cancel: the spare folder may remain."""
        while self._index.can_shrink:
            await rest(self._interval_s)
            try:
                await self.run_once()
            except (CompactionError, lmdb.Error, OSError, DiskError) as error:
                if str(error) != self.error:
                    log.warning("cannot shrink the index; will retry", reason=str(error))
                self.error = str(error)
                self._compact_after_s = max(self._compact_after_s, trio.current_time() + RETRY_S)

    async def run_once(self) -> None:
        """Do what the index needs now."""
        self._raise_limit()
        await self._delete_spare()
        before, self._commits = self._commits, self._index.commits()
        space, may_compact = self._space(), trio.current_time() >= self._compact_after_s
        self._interval_s = TIGHT_INTERVAL_S if space.is_nearly_full else INTERVAL_S
        is_quiet = self._commits - before <= QUIET_COMMITS_MAX
        usage = self._index.usage()
        action = choose_action(usage, space, is_quiet=is_quiet, may_compact=may_compact)
        if action is Action.COMPACT:
            with ExitStack() as stack:
                try:
                    if self._turns is not None:
                        stack.enter_context(lock_folder(self._turns, 0))
                except TimeoutError:
                    return
                try:
                    await self._compact()
                except (lmdb.Error, OSError, DiskError) as error:
                    if self._is_postponed:
                        raise
                    # Most likely the disk filled up, though LMDB may report EIO. Health reports
                    # a full disk anyway, and `error` would outlast it.
                    log.warning("index compaction postponed", reason=str(error))
                    self._compact_after_s = trio.current_time() + RETRY_S
                    self._is_postponed = True
                    await self._delete_spare()
                    return
                await self._delete_spare()
        elif action is Action.PUNCH:
            while await self._world.threads.run(self._index.punch_holes):
                pass
        if may_compact:
            self.error, self._is_postponed = "", False

    def report(self, context: RoleContext) -> dict[str, object]:
        """Set the gauges of the index, and return its part of `atoll status`."""
        index = self._index
        usage, warning = index.usage(), ""
        if index.floor_bytes and (space := self._space()).is_nearly_full:
            ratio = space.available_bytes / space.total_bytes
            warning = f"{ratio:.1%} of the file system of {index.folder} is available"
        elif (ratio := usage.used_bytes / index.size_bytes_max) > WARNING_RATIO:
            remedy = "raise device.map_size_bytes"
            if index.size_bytes_max < self._size_bytes_max:
                remedy = "run atoll upgrade finish"
            warning = f"it has reached {ratio:.0%} of its limit; {remedy}"
        labels = (str(context.index),)
        context.metrics.gauge(INDEX_SIZE)[labels] = usage.allocated_bytes
        context.metrics.gauge(INDEX_NEARLY_FULL)[labels] = int(bool(warning))
        return {
            "index_folder": str(index.folder),
            "index_bytes": usage.allocated_bytes,
            "index_warning": warning,
            "index_error": self.error,
        }

    def _space(self) -> DeviceSpace:
        return measure_space(self._world, self._index.folder, self._reserve_bytes)

    async def _compact(self) -> None:
        threads, began_s = self._world.threads, trio.current_time()
        self._has_spare, before_bytes = True, self._index.usage().file_bytes
        with closing(await threads.run(Compaction, self._world, self._index)) as compaction:
            while not await threads.run(compaction.step):
                if self._space().is_full:
                    raise DiskFullError("write in", self._spare, "no space is left for the copy")
            await threads.run(compaction.finish)
        self._compact_after_s = began_s + PAUSE_FACTOR * (trio.current_time() - began_s)
        after_bytes = self._index.usage().file_bytes
        log.info("index compacted", before_bytes=before_bytes, after_bytes=after_bytes)

    async def _delete_spare(self) -> None:
        if not self._has_spare:
            return
        # The last process to close a deleted file waits while it is freed; workers must not.
        with trio.move_on_after(READERS_WAIT_S):
            while is_open(self._spare):
                await rest(TIGHT_INTERVAL_S)
        await self._world.threads.run(delete_index, self._world.disk, self._spare)
        self._has_spare = False
