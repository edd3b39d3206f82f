"""Faults that aim at appends, compaction and conversion, which random faults would rarely hit."""

from __future__ import annotations

from pathlib import Path

from atoll.world import DiskError, Random
from storage.simulation.cluster import Cluster
from storage.simulation.faults import FAILED_SYNC, FULL_IN_MOVE, POWER_IN_MOVE, TORN_APPEND
from storage.simulation.inspection import inspect_packs
from storage.simulation.process import Process, ProcessDiedError

MOVE_STEPS_MAX = 10
"""About the number of disk operations from reading an entry to deleting its old pack."""
FREE_BYTES = (0, 0, 5000, 30_000)


class PackFaults:
    """Watches the operations of disk processes, and checks their packs before each sync."""

    def __init__(self, cluster: Cluster, random: Random) -> None:
        self._cluster = cluster
        self._faults = cluster.faults
        self._random = random
        self._countdowns: dict[Process, int] = {}

    def step(self, process: Process, operation: str, path: Path) -> None:
        """Possibly cause a fault before an operation of a disk process."""
        if "payload" in path.parts and operation == "read":  # the writer reads what it moves
            self._countdowns.setdefault(process, self._random.randrange(MOVE_STEPS_MAX))
        elif self._countdowns.get(process):
            self._countdowns[process] -= 1
        elif self._countdowns.pop(process, None) is not None:
            self._disturb_move(process)
        if "packs" in path.parts:
            self._disturb_append(process, operation, path)

    def _disturb_move(self, process: Process) -> None:
        if self._faults.happens(POWER_IN_MOVE, 0.15):
            self._cut_power(process)
        if self._faults.happens(FULL_IN_MOVE, 0.3):
            free_bytes = FREE_BYTES[self._random.randrange(len(FREE_BYTES))]
            self._cluster.machine_of(process.device).fill_disk(free_bytes)

    def _disturb_append(self, process: Process, operation: str, path: Path) -> None:
        faults = self._faults
        if operation == "write" and faults.happens(TORN_APPEND, 0.01):
            process.die()
            raise DiskError(operation, path, "injected")  # the disk keeps the first half
        if operation == "sync":
            inspect_packs(self._cluster, process.device)
            if faults.happens(TORN_APPEND, 0.005):
                self._cut_power(process)  # the disk keeps any of the sectors
            if faults.happens(FAILED_SYNC, 0.02):
                raise DiskError(operation, path, "injected")

    def _cut_power(self, process: Process) -> None:
        self._faults.cut_power(process)
        raise ProcessDiedError(process.name)
