"""The keeper's duty to maintain the fragments of erasure coded payloads on this node's devices."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import asdict

import trio

from atoll.log import get_logger
from atoll.ticking import rest
from atoll.world import World
from storage.duties.duty import Duty
from storage.duties.failures import isolate
from storage.model.index import IndexFailedError
from storage.node.node import Node
from storage.placement.rings_file import Stage
from storage.proxy.erasure.repair import Repairs
from storage.proxy.garbage import OrphanCollector
from storage.reconstructor.reconstructor import DEBTS_A_ROUND, ReconstructionReport, Reconstructor
from storage.settings import StorageSettings

RETRY_S_MIN = 1.0
NO_REASONS = (0, 0, 0)
log = get_logger()


class ReconstructionDuty:
    """Reconstruction for all devices of a node.

    Args:
        world: clock and threads.
        node: this one.
        settings: how fast it works, and how often.
        count: is told what was done.
        duty: is charged for the work.

    Attributes:
        facts: about the last round and the last sweep, for `atoll status`.
        swept: the epoch of the rings at the start of the last sweep that found all fragments in
            place.
        short: how many partitions lack a fragment; set by whoever reads the ledger.
    """

    def __init__(
        self,
        world: World,
        node: Node,
        settings: StorageSettings,
        count: Callable[[str, int], None],
        duty: Duty,
    ) -> None:
        self._world = world
        self._node = node
        self._settings = settings
        self._count = count
        self._duty = duty
        self.facts: dict[str, object] = {}
        self.swept = 0
        self.short = 0
        voters = node.store.records.context.voters
        self.repairs = repairs = Repairs(
            node.store.time,
            node.placement,
            voters,
            collector=OrphanCollector(
                node.store, settings.orphan_age_s(), settings.write_deadline_s
            ),
            deadline_s=settings.write_deadline_s,
            pace=duty,
            epochs=node.epochs,
            restore=node.store.trash.restore_fragments,
        )
        replicas = {number: device.replica for number, device in node.devices.items()}
        self._reconstructor = Reconstructor(
            world.clock,
            node.placement,
            voters,
            replicas,
            repairs,
            settings.handoff_delay_s,
            duty.progress,
        )

    async def run(self) -> None:
        """Settle debts and sweep, for ever."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._settle_debts)
            nursery.start_soon(self._sweep)

    async def _settle_debts(self) -> None:
        while True:
            await self._duty.catch_up(self._settle_page)
            await rest(self._settings.keeper_interval_s)

    async def _settle_page(self) -> bool:
        report = ReconstructionReport()
        with isolate("the queue of missing fragments"):
            report = await self._reconstructor.settle_debts()
            self._note("debts", report)
        self._count("fragments_dropped", await self._reconstructor.collect_orphans())
        return 2 * report.settled >= DEBTS_A_ROUND  # the debts of recent overwrites have to wait

    async def _sweep(self) -> None:
        """Sweep after the start, and whenever fragments may have to be rebuilt or moved.

        It is repeated at growing intervals while fragments are missing, or while nobody can tell
        yet whether some writes are valid.
        """
        interval_s, pause_s = self._settings.reconstruction_interval_s, 0.0
        await trio.sleep(RETRY_S_MIN)  # until the nodes have connected to each other
        while True:
            reasons, epoch = self._reasons(), self._node.epochs.current
            were_all_up, rings = self._are_all_up(), self._node.follower.rings
            leaving = rings.leaving if rings.file.stage is Stage.EMPTYING else None
            report = ReconstructionReport(unsettled=1, misplaced=1)
            with isolate("the sweep"), self._duty.round():
                report = await self._reconstructor.sweep(leaving)
                self._note("fragment_sweep", report)
            # A change of the rings must not wait for objects that no device can complete.
            hopeless = report.lost if were_all_up and self._are_all_up() else 0
            if report.short == hopeless and not report.misplaced:
                self.swept = epoch
            is_whole = not report.short and not report.unsettled
            is_whole &= epoch == self._node.epochs.current  # a fence spares duplicates
            if report.short:
                log.warning("fragments are missing", **asdict(report))
            pause_s = interval_s if is_whole else min(2 * pause_s + RETRY_S_MIN, interval_s)
            if self._is_awaited():
                pause_s = max(RETRY_S_MIN, self._node.follower.shorten(pause_s))
            else:
                reasons = (reasons[0], reasons[1], 0)  # the same change may need another sweep
            with trio.move_on_after(pause_s):
                await trio.sleep(RETRY_S_MIN)
                while self._reasons() in (reasons, NO_REASONS):
                    await rest(self._settings.keeper_interval_s)
                pause_s = 0.0

    def _are_all_up(self) -> bool:
        node = self._node
        return all(node.replicas[number].is_reachable for number in node.follower.rings.devices)

    def _is_awaited(self) -> bool:
        """Tell whether a change of the rings cannot end without another sweep."""
        rings = self._node.follower.rings
        if rings.file.stage is not Stage.EMPTYING:
            return False
        if self.swept < self._node.follower.step_epoch:
            return True
        # A repair that finds no other handoff can use a leaving device after its sweep.
        for number in self._node.devices.keys() & rings.leaving:
            with suppress(IndexFailedError), self._node.devices[number].index.snapshot() as view:
                if view.seek("fragments", b"") is not None:
                    return True
        return False

    def _reasons(self) -> tuple[int, int, int]:
        """Return values that call for a new sweep as soon as one of them changes.

        These are the number of partitions that lack fragments, the nodes that could help while some
        do, and the epoch of rings that place fragments elsewhere.
        """
        known = self._node.peers.known.values()
        return (
            self.short,
            sum(one.peer.is_up for one in known) if self.short else 0,
            self._node.follower.step_epoch if self._is_awaited() else 0,
        )

    def _note(self, name: str, report: ReconstructionReport) -> None:
        self.facts[name] = asdict(report)
        self._count("fragments_made", report.made)
        self._count("fragments_dropped", report.dropped)
