"""Decides when a node finds dead blocks and compacts segments, before writers run out of space."""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import suppress
from typing import Final, TypeVar

import trio

from native.volume import BLOCK_BYTES, SEGMENT_BLOCKS_MAX
from storage.volume.catalog.catalog import Catalog
from storage.volume.errors import ERRORS, FullError, NoRoomError
from storage.volume.failures import retried_later
from storage.volume.front.gauge import SpaceGauge
from storage.volume.front.volume import Volume
from storage.volume.segments.cleaning import Cleaner

FILL_BYTES_PER_S: Final = 2**32
"""The free space is measured before this rate would use it up, within the next two limits."""
MEASURE_S_MIN, MEASURE_S_MAX = 0.1, 3.0
IDLE_MEASURE_S: Final = 30.0
"""While there are dead blocks: objects may come to need their space."""
REST_S: Final = 1.0
PAUSES: Final = 2
"""With ample space, compaction rests this many times as long as it has worked."""
WALK_SHARE: Final = 1 / 10
"""Of the time, for the walks of a family whose garbage is known to be incomplete."""
SURVEY_S: Final = 600.0
"""While space is low, the families that other nodes write are walked this often."""
WORTHWHILE_LIVE_SHARE: Final = 15 / 16
"""Compacting a fuller segment frees so little that a waiting request closes the logs first."""
ROUNDS_MAX: Final = 3
PATIENCE_S: Final = 60.0
T = TypeVar("T")


class Reclaimer:
    """The reclamation of one node.

    Args:
        volumes: those that are open, by id.
    """

    def __init__(
        self, catalog: Catalog, cleaner: Cleaner, gauge: SpaceGauge, volumes: Mapping[str, Volume]
    ) -> None:
        self._catalog = catalog
        self._cleaner = cleaner
        self._liveness = cleaner.liveness
        self._gauge = gauge
        self._volumes = volumes
        self._settling = trio.Lock()
        self._survey_at = -math.inf
        self._may_compact = False

    async def run(self) -> None:
        """Work until cancelled."""
        async with trio.open_nursery() as nursery:
            for duty in (self._watch, self._update, self._walk, self._compact):
                nursery.start_soon(_repeat, duty)

    async def _watch(self) -> None:
        gauge = self._gauge
        with trio.move_on_after(IDLE_MEASURE_S):
            await gauge.writing.until(lambda: gauge.written)
        if not gauge.written and not self._liveness.dead_bytes:
            return
        gauge.count_writers()
        await gauge.measure()
        pressure = gauge.unreserved
        for volume in self._volumes.values():
            volume.check_limits()
        self._wake_compaction()
        if pressure.is_low and trio.current_time() >= self._survey_at:
            self._survey_at = trio.current_time() + SURVEY_S
            for family in await self._catalog.families.names():
                self._liveness.request(family, walks=True)
        interval_s = pressure.free_bytes / FILL_BYTES_PER_S
        await trio.sleep(min(MEASURE_S_MAX, max(MEASURE_S_MIN, interval_s)))

    async def _update(self) -> None:
        liveness, rest_s = self._liveness, REST_S
        await liveness.changed.until(lambda: liveness.stale)
        for family in sorted(liveness.stale):
            if not liveness.is_busy(family):
                with retried_later(family):
                    await liveness.update(family)
                    self._wake_compaction()
                    rest_s = min(REST_S, self._gauge.pressure.free_bytes / FILL_BYTES_PER_S)
        await trio.sleep(max(MEASURE_S_MIN, rest_s))

    async def _walk(self) -> None:
        families = self._liveness.families
        await self._liveness.changed.until(lambda: any(s.needs_walk for s in families.values()))
        await self._walk_all([family for family, state in families.items() if state.needs_walk])
        await trio.sleep(REST_S)

    async def _walk_all(self, families: Iterable[str]) -> None:
        for family in families:
            if self._liveness.families[family].may_walk(WALK_SHARE):
                with retried_later(family):
                    await self._liveness.walk(family)
                    self._wake_compaction()

    def _wake_compaction(self) -> None:
        if self._liveness.dead_bytes:
            self._may_compact = True
            self._liveness.changed.notify()

    async def _compact(self) -> None:
        await self._liveness.changed.until(lambda: self._may_compact)
        self._may_compact = False
        while True:
            start_s, pressure = trio.current_time(), await self._gauge.measure()
            live_share_max = max(pressure.live_share_max, self._gauge.unreserved.live_share_max)
            cleaned_bytes = await self._cleaner.compactor.step(live_share_max)
            if cleaned_bytes is None:
                return
            duration_s = trio.current_time() - start_s
            if cleaned_bytes:
                self._gauge.record_compaction(cleaned_bytes, duration_s)
            if live_share_max < 1 and not pressure.is_low:
                await trio.sleep(min(REST_S, PAUSES * duration_s))

    async def with_space(self, work: Callable[[], Awaitable[T]]) -> T:
        """Run a request that can be repeated. If it finds no space, free as little as it needs.

        Raises:
            NoRoomError: nothing more can be freed.
        """
        with suppress(NoRoomError):
            return await work()
        rounds, deadline = 0, trio.current_time() + PATIENCE_S
        live_share_max = WORTHWHILE_LIVE_SHARE
        with suppress(*ERRORS):  # another node may have granted or ended a reservation
            await self._gauge.accounting.load()
        while True:
            await self._gauge.measure()
            try:
                return await work()
            except NoRoomError as error:
                is_late = trio.current_time() > deadline
                may_compact = not (is_late or isinstance(error, FullError))
                if may_compact and await self._free_some(live_share_max):
                    rounds = 0
                    continue
                if is_late or rounds == ROUNDS_MAX:
                    raise NoRoomError(str(error)) from error
            await self.settle(list(self._volumes.values()), walks=rounds == 1)
            if live_share_max < 1:  # the fuller segments have not had their time yet
                deadline = trio.current_time() + PATIENCE_S
            rounds, live_share_max = rounds + 1, 1

    async def _free_some(self, live_share_max: float) -> bool:
        """Compact one batch; return whether anybody on this node made progress meanwhile."""
        compactor = self._cleaner.compactor
        before = compactor.cleaned_bytes.total()
        with suppress(*ERRORS):
            if await compactor.step(live_share_max) is not None:
                return True
        # The background task may be compacting fuller segments, which must not count either.
        negligible_bytes = (1 - live_share_max) * SEGMENT_BLOCKS_MAX * BLOCK_BYTES
        return compactor.cleaned_bytes.total() > before + negligible_bytes

    async def settle(self, volumes: Iterable[Volume], *, walks: bool = False) -> None:
        """Close the open segments of some volumes, and find the blocks that they have replaced."""
        async with self._settling:
            for volume in volumes:
                with suppress(*ERRORS):
                    if volume.register.log:
                        await self._cleaner.close(volume.register)
                        await volume.seal()
                        await self._cleaner.close(volume.register)
                    await self._liveness.update(volume.register.family)
            if walks:
                await self._walk_all(await self._catalog.families.names())
            self._wake_compaction()


async def _repeat(duty: Callable[[], Awaitable[None]]) -> None:
    while True:
        with retried_later("all"):
            await duty()
            continue
        await trio.sleep(REST_S)
