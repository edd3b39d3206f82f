"""A model of the flushes that native code answers, for the real code that permits and counts them.

`ModelLines._flush_natively` follows `volume_flush` in native/src/volume/flush.c.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Any

import trio

from atoll.world import DiskError
from atoll.world.memory_disk import MemoryBlockFile
from native.volume import ENTRY_BYTES, INLINE_SYNC_ENTRIES, LineState, Syncs, Tail, read_entries
from storage.simulation.checker import ViolationError
from storage.simulation.patches import Patch, Real, replace_constants
from storage.simulation.volumes.faults import OPEN
from storage.simulation.volumes.machine import Fleet, KilledError
from storage.volume.catalog.register import Copy
from storage.volume.cluster import NO_DEVICE
from storage.volume.errors import ERRORS
from storage.volume.front.log import Log
from storage.volume.segments.copies import Copies
from storage.volume.segments.line import Append

LATE_SHARE = 0.1
"""The share of appends that a healthy mirror acknowledges only after native code has given up."""
CONSTANTS = {
    "volume.segments.replication": {"LINE_SYNCS_MIN": 0},
    "volume.segments.disk_work": {"QUICK_SYNCS_MIN": 1},
}
"""Simulated segments would end before they get a line."""


class ModelLine:
    """Stands in for `storage.volume.segments.line.Line`, and for its stream."""

    def __init__(self, fleet: Fleet, copies: Copies, copy: Copy) -> None:
        self.state = LineState(-1, 0, 0, 0)
        self.stream = self
        self._random = fleet.world.random
        self._machine = fleet.machines[int(copy.site.node)]
        self._copies = copies
        self._copy = copy
        self._pending: Append | None = None

    @property
    def is_pending(self) -> bool:
        """Whether native code has stopped waiting for an acknowledgement."""
        return self._pending is not None

    def sync_now(self, append: Append) -> bool:
        """Send an append while the event loop is blocked; return whether it was synced in time."""
        self.state.sent, self._pending = append.index + append.count, append
        process, is_late = self._machine.process, self._random.random() < LATE_SHARE
        if process is None or is_late or self._machine.is_paused or self._machine.lag_s:
            return False
        with suppress(KilledError, *ERRORS):  # the mirror's process has died, not the caller's
            mirror = process.volumes.copies.writable(self._copy)
            mirror.write(append.index, append.entries, append.block, [append.data])
            try:
                mirror.file.sync()
            except DiskError as error:
                mirror.fence(str(error))
                return False
            mirror.note_syncs(mirror.index, 1, 0)
            self.state.synced, self._pending = self.state.sent, None
        return not self.is_pending

    async def send(self, append: Append, *, syncs: bool) -> None:
        """Send an append as a call."""
        parts = append.index, append.entries, append.block, append.data
        await self._copies.append(self._copy, *parts, syncs=syncs)

    async def wait_pending(self) -> None:
        """Deliver the late append. A mirror that failed in it refuses that."""
        if self._pending is not None:
            await self.send(self._pending, syncs=True)
        self.state.synced, self._pending = self.state.sent, None

    async def end(self) -> bool:
        """Return false, so that the line is not reused."""
        return False

    async def aclose(self) -> None:
        """Do nothing."""


class ModelLines:
    """Gives mirrors lines, and offers each flush to the model of native code first."""

    def __init__(self, fleet: Fleet) -> None:
        self._fleet = fleet

    async def run(self) -> None:
        """Work until cancelled."""
        with (
            Patch(Copies, "open_line", self._open_line).applied(),
            Patch(Log, "flush", self._flush).applied(),
        ):
            await replace_constants(CONSTANTS)

    async def _open_line(self, _: Real, copies: Copies, copy: Copy) -> ModelLine:
        return ModelLine(self._fleet, copies, copy)

    async def _flush(self, real: Real, log: Any) -> None:
        log.check()
        with Patch(MemoryBlockFile, "descriptor", lambda *_: -1).applied():
            tail = log.tail()
        is_answered = tail is not None and self._flush_natively(log, tail)
        await (trio.lowlevel.checkpoint() if is_answered else real(log))

    def _flush_natively(self, log: Any, tail: Tail) -> bool:
        """Return whether the flush is answered."""
        segment, states = log._current, [one for one in (tail.line, tail.second_line) if one]
        lags = tail.lag, *(tail.index - state.sent for state in states)
        if not (tail.may_sync and all(0 < lag <= INLINE_SYNC_ENTRIES for lag in lags)):
            log.extend(0, Syncs(0, 0, 0), has_failed=False)
            return False
        lines = {id(one.line.state): one.line for one in segment._followers if one.line}
        try:
            appends = [segment._read(state.sent, tail.index) for state in states]
            pairs = zip(states, appends, strict=True)
            answers = [lines[id(state)].sync_now(append) for state, append in pairs]
            if tail.second_line is None:
                segment.home.file.sync()
        except (DiskError, *ERRORS):
            log.extend(0, Syncs(0, 0, 0), has_failed=True)
            return False
        syncs = Syncs(tail.index, int(tail.second_line is None or any(answers)), 0)
        if all(answers):
            log._watermark.note_flushed(tail.start + tail.index)
            self._fleet.counts[f"native flush on {len(states)} lines"] += 1
        log.extend(0, syncs, has_failed=False)
        if all(answers) or segment.synced >= tail.index:
            self._check_majority(segment, tail.index - 1)
        return all(answers)

    def _check_majority(self, segment: Any, index: int) -> None:
        """Check the disks now: the other mirrors soon catch up, so guests would rarely notice."""
        voters = [copy for copy in segment._listed if copy.site.device != NO_DEVICE]
        count = sum(self._has_synced(copy, segment.key, index) for copy in voters)
        if count < segment._quorum:
            raise ViolationError(f"a flush counts as durable, but only {count} copies have it")

    def _has_synced(self, copy: Copy, key: int, index: int) -> bool:
        file = self._fleet.machines[int(copy.site.node)].disk.files.get(OPEN / copy.name)
        if file is None:  # it may have been lost after it answered
            return True
        start = self._fleet.layout.entry_offset(index)
        entry = memoryview(file.on_disk)[start : start + ENTRY_BYTES]
        return bool(read_entries(bytes(entry), key, 1, index)["kind"].any())
