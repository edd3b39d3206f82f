"""The disk of an index disappears, or an old copy takes its place. The device's own disk stays."""

from __future__ import annotations

import trio

from atoll.world import Random
from storage.simulation.checker import ViolationError
from storage.simulation.cluster import Cluster
from storage.simulation.faults import INDEX_DISK_LOST, INDEX_SET_BACK
from storage.simulation.machine import DeviceCopy, Machine

DELAY_S_MAX = 2.0
ABSENCE_S_MAX = 15.0
POLL_S = 0.5


class IndexDisks:
    """Causes these faults, and checks that the device keeps its packs meanwhile."""

    def __init__(self, cluster: Cluster, random: Random) -> None:
        self._cluster = cluster
        self._random = random
        self._fault: tuple[int, DeviceCopy, list[bytes]] | None = None

    def serves(self, number: int) -> bool:
        """Return whether a device has an index disk. An added device has none until replaced."""
        description = self._cluster.machine_of(number).folder(number).read()
        return description is not None and bool(description.index_id)

    async def strike(self, number: int) -> None:
        """Take a device's index away, and wait a while. Call `end` afterwards, also on cancel."""
        machine, faults = self._cluster.machine_of(number), self._cluster.faults
        folder, old = machine.folder(number), machine.copy(number)
        await trio.sleep(self._random.random() * DELAY_S_MAX)
        if faults.happens(INDEX_DISK_LOST, 0.5):
            old.files.clear()
            machine.processes[f"disk-{number}"].die()  # the others have to notice it themselves
        else:
            # The copy's journal may have one commit more than its index.
            while _recorded_commits(machine, number) <= old.index.transactions + 1:
                await trio.sleep(POLL_S)
            if not faults.happens(INDEX_SET_BACK, 1):
                return
            machine.cut_power()
        packs = folder.payloads.list_packs()
        durable = [
            pack for pack in packs if folder.payloads.pack_path(pack) in machine.disk.durable
        ]
        current = machine.copy(number)
        self._fault = number, current, durable
        if self._cluster.shape.replicas == 1:
            self._cluster.unmounted[number] = current
        _mount(machine, number, old)
        await trio.sleep(self._random.random() * ABSENCE_S_MAX)

    def end(self) -> bool:
        """Mount the right disk again, or return True if the device has to be replaced."""
        if self._fault is None:
            return False
        (number, current, packs), self._fault = self._fault, None
        machine = self._cluster.machine_of(number)
        if set(packs) - set(machine.folder(number).payloads.list_packs()):
            raise ViolationError(f"device {number} deleted packs while its index was away")
        if self._cluster.shape.replicas > 1 and self._random.random() < 0.5:
            return True
        machine.cut_power(dark_s_max=0)
        _mount(machine, number, current)
        self._cluster.unmounted.pop(number, None)
        return False


def _recorded_commits(machine: Machine, number: int) -> int:
    description = machine.folder(number).read()
    return 0 if description is None else description.index_commits


def _mount(machine: Machine, number: int, copy: DeviceCopy) -> None:
    """Replace only the index of a device by that of a copy."""
    home = machine.folder(number).index_link
    for files in (machine.disk.files, machine.disk.durable):
        for path in [path for path in files if home in path.parents]:
            del files[path]
        files.update({path: file for path, file in copy.files.items() if home in path.parents})
    machine.indexes[number] = copy.index
