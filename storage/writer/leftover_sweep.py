"""Schedules the search for leftover payload files, and resumes it after a restart.

After writes, a pass lists the folders but opens only the files that no pass has seen. It recognizes
them by the time in their names, so it misses an interrupted copy or deletion of an old payload. A
full pass finds those, as often as the device is audited.
"""

from __future__ import annotations

import json
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from atoll.world import DiskError, FileTooLargeError, World, read_file, wall_ms
from storage.device.scan_gate import ScanGate
from storage.model.index import Index
from storage.writer.leftovers import FOLDERS, Leftovers
from storage.writer.service import DiskService

FILE_NAME = "leftovers.json"
FOLDERS_PER_ROUND = 8
FILES_PER_ROUND = 2000
"""At one round per minute, this covers 20 million files in a week."""
_FILE_SIZE_BYTES_MAX = 1024


class _Pass(NamedTuple):
    """The current or last pass. It is only a hint: without it, a full pass starts.

    Attributes:
        folder: the next folder to check.
        since_ms: older files are skipped.
        full_ms: when the last full pass started.
    """

    folder: int = FOLDERS
    since_ms: int = 0
    started_ms: int = 0
    full_ms: int = 0


class LeftoverSweep:
    """Runs the passes over one device.

    Args:
        root: the device's folder.
        interval_s: the time between two full passes.
    """

    def __init__(
        self, world: World, root: Path, index: Index, leftovers: Leftovers, interval_s: float
    ) -> None:
        self._world = world
        self._path = root / FILE_NAME
        self._leftovers = leftovers
        self._interval_ms = 1000 * interval_s
        self._gate = ScanGate(index, world.clock, leftovers.age_ms_min / 1000)
        self._pass = self._load()
        self._names: list[bytes] = []

    async def run_once(self, service: DiskService) -> None:
        """Remove the leftovers whose wait has ended, and look for more."""
        await self._leftovers.collect_due(service, FILES_PER_ROUND)
        await self._world.threads.run(self._search)

    def _search(self) -> None:
        """Continue the current pass, or start one if it is due. Blocks."""
        if self._pass.folder >= FOLDERS and not self._start():
            return
        first, allowance = self._pass.folder, FILES_PER_ROUND
        for folder in range(first, min(first + FOLDERS_PER_ROUND, FOLDERS)):
            self._names = self._names or self._leftovers.candidates(folder, self._pass.since_ms)
            names, self._names = self._names[:allowance], self._names[allowance:]
            allowance -= len(names)
            self._leftovers.collect_later(names)
            if self._names:
                break
            self._pass = self._pass._replace(folder=folder + 1)
        # Without any files to open, repeating the pass after a restart is cheaper than a sync.
        if self._pass.folder != first and (
            allowance < FILES_PER_ROUND or self._pass.folder == FOLDERS
        ):
            with suppress(DiskError):
                self._world.disk.replace(self._path, json.dumps(self._pass._asdict()).encode())

    def _start(self) -> bool:
        now_ms, last = wall_ms(self._world.clock), self._pass
        was_written = self._gate.try_start()
        if not last.started_ms <= now_ms < last.full_ms + self._interval_ms:
            self._pass = _Pass(0, 0, now_ms, now_ms)
        elif was_written:
            since_ms = int(last.started_ms - self._leftovers.age_ms_min)
            self._pass = _Pass(0, since_ms, now_ms, last.full_ms)
        return self._pass is not last

    def _load(self) -> _Pass:
        try:
            stored = json.loads(read_file(self._world.disk, self._path, _FILE_SIZE_BYTES_MAX))
            return _Pass(*(max(0, int(stored[name])) for name in _Pass._fields))
        except (FileNotFoundError, DiskError, FileTooLargeError, ValueError, KeyError, TypeError):
            return _Pass()
