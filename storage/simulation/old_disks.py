"""Mounts a disk again on the day after it was replaced, when its replacement has long voted."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

from atoll.world import read_file
from storage.placement.rollback import CommitHistory
from storage.simulation.cluster import Cluster
from storage.simulation.faults import DATA, OLD_DISK_RETURNS, OLD_HISTORY_RETURNS
from storage.simulation.machine import DeviceCopy, Machine

_FILE_SIZE_BYTES_MAX = 1024 * 1024


class _OldDisk(NamedTuple):
    number: int
    device_id: str
    copy: DeviceCopy
    history: dict[Path, bytes]


class OldDisks:
    """Keeps the disk that was replaced last.

    Attributes:
        is_due: whether that disk is still to return today.
    """

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._faults = cluster.faults
        self._old: _OldDisk | None = None
        self._has_history = False
        self.is_due = False

    def keep(self, number: int) -> None:
        """Keep a disk that is about to be replaced, and its node's history of all devices."""
        self._old, self.is_due = None, False
        if OLD_DISK_RETURNS not in self._faults.kinds or len(self._cluster.machines) == 1:
            return
        machine = self._cluster.machine_of(number)
        folder = machine.folder(number)
        if folder.failure() is None and (description := folder.read()) is not None:
            paths = _history_files(machine)
            history = {path: read_file(machine.disk, path, _FILE_SIZE_BYTES_MAX) for path in paths}
            self._old = _OldDisk(number, description.device_id, machine.copy(number), history)

    def draw(self) -> int | None:
        """Decide whether the disk returns today; if so, return its device's number."""
        old, self.is_due = self._old, False
        if old is None or old.number not in self._cluster.devices:
            return None
        self.is_due = self._faults.happens(OLD_DISK_RETURNS, 0.7)
        self._has_history = self.is_due and self._faults.happens(OLD_HISTORY_RETURNS, 0.5)
        return old.number if self.is_due else None

    def mount(self, dark_s_max: float) -> bool:
        """Put the disk in its replacement's place if it is due; return whether that happened."""
        old = self._old
        if old is None or not self.is_due or not self._is_recorded(old):
            return False
        machine = self._cluster.machine_of(old.number)
        machine.cut_power(dark_s_max)
        machine.set_back(old.number, old.copy)
        if self._has_history:
            for path in _history_files(machine):
                machine.disk.unlink(path)
            machine.disk.sync_folder(DATA.root)
            for path, data in old.history.items():
                machine.disk.replace(path, data)
        self._faults.note("mounted again", f"device {old.number}")
        self._old, self.is_due = None, False
        return True

    def _is_recorded(self, old: _OldDisk) -> bool:
        """Return whether all nodes have stored that the disk is superseded, which takes seconds."""
        histories = (CommitHistory(machine.disk, DATA.past) for machine in self._cluster.alive)
        return all(past.disks.is_superseded(old.number, old.device_id) for past in histories)


def _history_files(machine: Machine) -> list[Path]:
    paths = (DATA.root / name for name in machine.disk.entries(DATA.root))
    return [path for path in paths if path.stem == DATA.past.stem]
