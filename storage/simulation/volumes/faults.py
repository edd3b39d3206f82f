"""What goes wrong in a run. Only the first machine's disk loses what was synced."""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import trio

from atoll.world import DiskError, Random
from native.volume import BLOCK_BYTES, LAG_MAX, read_entries
from storage.simulation.volumes.machine import COPIES, Fleet, Machine
from storage.volume.catalog.documents import HEAD

OPEN = Path("/open")
PAUSE_S_MAX = 25.0
HANG_S_MAX = 5.0
DELAY_S_MAX = 0.002
SLOW_S_MAX = 0.5
LAG_PHASE = 8
"""The last machine changes between fast and slow after this many slow messages."""
DEATH_RATE = 0.001


@dataclass(frozen=True, slots=True)
class Troubles:
    """How often things happen, as probabilities for each write or sync, or for each message.

    Attributes:
        kill: the process dies.
        power: its machine loses its power.
        blackout: all machines do.
        pause: the machine stands still for a while.
        fail: the disk fails the operation.
        rot: a bit changes on the first disk.
        wipe: the first disk is replaced by an empty one, if there are others.
        slow: a message takes long; and the last machine is slow for some of the time.
        loss: a request gets no answer, and arrives late.
        hang: the disk takes no writes for a while, and the process that it holds is replaced.
        death: the first machine dies for good, if enough others stay to hold all copies.
    """

    kill: float = 0.0
    power: float = 0.0
    blackout: float = 0.0
    pause: float = 0.0
    fail: float = 0.0
    rot: float = 0.0
    wipe: float = 0.0
    slow: float = 0.0
    loss: float = 0.0
    hang: float = 0.0
    death: float = 0.0

    @property
    def may_end_attachments(self) -> bool:
        """Whether writes that were answered can be lost."""
        return any((self.power, self.blackout, self.pause, self.fail, self.wipe, self.death))


def draw_troubles(random: Random) -> Troubles:
    """Return what a run suffers from: of some kinds only, so that they do not hide each other."""
    rates = (0.01, 0.008, 0.004, 0.002, 0.005, 0.02, 0.002, 0.02, 0.01, 0.003)
    return Troubles(*(rate if random.random() < 0.4 else 0.0 for rate in (*rates, DEATH_RATE)))


class Faults:
    """Brings troubles upon a fleet."""

    def __init__(self, fleet: Fleet, on_power_cut: Callable[[Machine], None]) -> None:
        self.troubles = Troubles()
        self._fleet = fleet
        self._random = fleet.world.random
        self._on_power_cut = on_power_cut
        fleet.on_disk, fleet.delay_s = self._on_disk, self._delay_s
        fleet.is_lost = lambda: self._happens("loss")

    @property
    def may_lose_data(self) -> bool:
        """Whether the only copy was damaged."""
        return len(self._fleet.machines) == 1 and self._fleet.counts["rot"] > 0

    @property
    def _has_spare(self) -> bool:
        staying = [one for one in self._fleet.machines if not one.is_leaving]
        return len(staying) > COPIES and not staying[0].is_dead

    def _happens(self, trouble: str) -> bool:
        happens: bool = self._random.random() < getattr(self.troubles, trouble)
        if happens:
            self._fleet.counts[trouble] += 1
        return happens

    def _delay_s(self) -> float:
        is_lagging = self.troubles.slow and self._fleet.counts["slow"] // LAG_PHASE % 2
        self._fleet.machines[-1].lag_s = SLOW_S_MAX if is_lagging else 0.0
        return self._random.random() * (SLOW_S_MAX if self._happens("slow") else DELAY_S_MAX)

    def _on_disk(self, machine: Machine, operation: str, path: Path) -> None:
        machines = self._fleet.machines
        if operation not in ("write", "sync"):
            return
        if self._happens("kill"):
            machine.kill()
        elif self._happens("hang"):
            machine.is_hanging = True
            machine.kill()
            self._fleet.nursery.start_soon(self._end_hang, machine)
        elif self._happens("power"):
            self._cut_power(machine)
        elif self._happens("blackout"):
            for one in machines:
                self._cut_power(one)
        elif self._happens("pause"):
            self.pause(machine, self._random.random() * PAUSE_S_MAX)
        elif self._happens("rot"):
            self._rot(machines[0])
        elif len(machines) > 1 and self._happens("wipe"):
            machines[0].disk.files.clear()
            machines[0].disk.durable.clear()
            self._cut_power(machines[0])
        elif self._has_spare and self._happens("death"):
            self._kill_first()
        elif self._happens("fail"):
            raise DiskError(operation, path, "injected")

    def end(self) -> None:
        """End all faults. A death that is still due happens now, while the guests are idle."""
        if self.troubles.death and self._has_spare:
            self._fleet.counts["death"] += 1
            self._kill_first()
        self.troubles = Troubles()
        for machine in self._fleet.machines:
            machine.resume()

    def _kill_first(self) -> None:
        self._fleet.machines[0].die()
        self._on_power_cut(self._fleet.machines[0])

    async def _end_hang(self, machine: Machine) -> None:
        await trio.sleep(self._random.random() * HANG_S_MAX)
        machine.is_hanging = False

    def _cut_power(self, machine: Machine) -> None:
        machine.cut_power()
        self._on_power_cut(machine)

    def pause(self, machine: Machine, duration_s: float) -> None:
        """Have a machine stand still."""

        async def resume() -> None:
            await trio.sleep(duration_s)
            machine.resume()

        machine.is_paused = True
        self._fleet.nursery.start_soon(resume)

    def _rot(self, machine: Machine) -> None:
        """Flip a bit in an entry or block that a later entry on the disk tells to be synced.

        Damage to others cannot be told from a write that never arrived.
        """
        layout, documents = self._fleet.layout, self._fleet.registers.values()
        listings = [
            one for each in documents for one in json.loads(each[len(HEAD) :]).get("log", ())
        ]
        keys = {name: one["key"] for one in listings for _, name in one["copies"]}
        names = [one for one in machine.disk.entries(OPEN) if one in keys]
        if not names:
            return
        name = names[self._random.randrange(len(names))]
        content = machine.disk.files[OPEN / name]
        table = memoryview(content.on_disk)[BLOCK_BYTES : layout.entry_offset(layout.blocks)]
        entries = read_entries(table, keys[name], 1)
        lags = [int(one["lag"]) if one["kind"] else LAG_MAX for one in entries]
        sure = max(0, *(index - lag for index, lag in enumerate(lags)))
        blocks = sum(1 for one in entries[:sure] if one["place"])
        offsets = (
            range(layout.entry_offset(0), layout.entry_offset(sure)),
            range(layout.block_offset(0), layout.block_offset(blocks)),
        )[self._random.randrange(2)]
        if offsets:
            offset = offsets[self._random.randrange(len(offsets))]
            self._fleet.payloads.flip(machine.site, OPEN / name, offset)
