"""The reconstructors of all devices of a store in memory, as those of one node."""

from __future__ import annotations

from storage.placement.epochs import Epochs
from storage.proxy.erasure.repair import RESENDS_MAX, Repairs
from storage.proxy.garbage import OrphanCollector
from storage.reconstructor.reconstructor import ReconstructionReport, Reconstructor
from tests.storage.proxy.erasure.erasure_env import Coded

AGE_S = 7200.0
DEADLINE_S = 5.0
RESENT_S_MAX = RESENDS_MAX * DEADLINE_S + 1
AWAY_S = WAIT_S = 600.0


class Purse:
    """Counts what the work costs."""

    def __init__(self) -> None:
        self.spent = 0

    async def spend(self, size_bytes: int) -> None:
        self.spent += size_bytes


class Keeper:
    """The reconstructors of all devices, as one node."""

    def __init__(self, store: Coded, away_s: float = AWAY_S, placement=None) -> None:
        memory = store.memory
        self.purse = Purse()
        self.epochs = Epochs()
        self.repairs = Repairs(
            memory.store.time, placement or memory.placement, memory.voters,
            collector=OrphanCollector(memory.store, AGE_S, DEADLINE_S),
            deadline_s=DEADLINE_S, pace=self.purse, epochs=self.epochs,
        )  # fmt: skip
        replicas = {number: device.replica for number, device in memory.devices.items()}
        self._reconstructor = Reconstructor(
            memory.world.clock, memory.placement, memory.voters, replicas, self.repairs, away_s
        )

    async def settle(self) -> ReconstructionReport:
        return await self._reconstructor.settle_debts()

    async def collect(self) -> int:
        return await self._reconstructor.collect_orphans()

    async def sweep(self, leaving=None) -> ReconstructionReport:
        return await self._reconstructor.sweep(leaving)
