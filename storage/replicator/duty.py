"""The keeper's duty to keep this node's devices complete, and to hand on what is not theirs."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import nullcontext

import trio

from atoll.concurrency import gather
from atoll.log import get_logger
from atoll.ticking import rest
from atoll.together import cancel_when, together
from atoll.world import World, wall_ms
from storage.duties.duty import Duty
from storage.duties.failures import isolate, set_round_interval
from storage.model.due import last_owed_row_s
from storage.node.local_devices import LocalDevice
from storage.node.node import Node
from storage.placement.rings_file import Stage
from storage.replicator.collection_return import CollectionReturn
from storage.replicator.damage_repair import DAMAGES_A_ROUND, DamageRepair
from storage.replicator.handoff_return import HandoffReturn, ReturnReport
from storage.replicator.note_return import return_notes
from storage.replicator.object_repair import limit_small_files
from storage.replicator.obsolete import ObsoleteRecords
from storage.replicator.replicator import ReplicationReport, Replicator
from storage.settings import StorageSettings

WITHDRAWAL_S = 5.0
FILL_INTERVAL_S = 2.0
DEVICES_AT_ONCE = 4
"""A pass mostly waits for its device and its peers. The limit bounds memory and open files."""
log = get_logger()


class ReplicationDuty:
    """Replication of all devices of a node.

    Args:
        world: clock and threads.
        node: this one.
        settings: how fast it works, and how often.
        count: is told what was done.
        duty: is charged for the work.

    Attributes:
        facts: about the last pass, for `atoll status`.
        complete: for each device, the epoch of the rings at the start of the last pass that found
            nothing missing.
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
        self._notes_returned: dict[int, int] = {}  # by device, the epoch of the step
        self.facts: dict[str, object] = {}
        self.complete: dict[int, int] = {}
        self._steps: dict[int, int] = {}
        self._obsolete = ObsoleteRecords(node.store, settings.tombstone_age_s())
        settle_s = settings.write_deadline_s + WITHDRAWAL_S
        small_files = limit_small_files()
        self._replicators = {
            number: Replicator(
                world,
                node.store,
                node.placement,
                node.replicas,
                device.replica,
                duty,
                settle_s,
                node.epochs,
                small_files,
            )
            for number, device in node.devices.items()
        }
        self._returns = {
            number: HandoffReturn(
                node.placement, node.replicas, device.replica, duty, node.store.collector
            )
            for number, device in node.devices.items()
        }
        self._forgetting = {
            number: CollectionReturn(
                node.store, node.placement, node.replicas, device.replica, duty, node.epochs
            )
            for number, device in node.devices.items()
        }
        self._repairs = {
            number: DamageRepair(
                world.clock,
                node.placement,
                node.replicas,
                device.replica,
                duty,
                node.latencies,
                self._restore,
            )
            for number, device in node.devices.items()
        }

    def report_complete(self) -> dict[int, int]:
        """Return `complete`, renewed, without the devices that have failed since their pass."""
        working = {n for n, device in self._node.devices.items() if device.replica.failed is None}
        renew = self._node.follower.renew
        return {n: renew(epoch) for n, epoch in self.complete.items() if n in working}

    def devices_with_notes(self) -> list[int]:
        """Return the working devices that are leaving, and may have notes that no voter has yet."""
        follower, devices = self._node.follower, self._node.devices
        if follower.rings.file.stage is not Stage.EMPTYING:
            return []
        return [
            number
            for number in sorted(devices.keys() & follower.rings.leaving)
            if devices[number].replica.failed is None
            and self._notes_returned.get(number) != follower.step_epoch
        ]

    async def run(self) -> None:
        """Replicate and repair for ever."""
        set_round_interval(self._settings.replication_interval_s)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._replicate_devices)
            for number in self._repairs:  # apart, so that a slow device delays no other
                nursery.start_soon(self._repair_device, number)

    async def _repair_device(self, number: int) -> None:
        """Repair damaged and missing payloads as soon as they are in the device's ledger."""

        async def repair_page() -> bool:
            repaired = 0
            if self._node.devices[number].replica.failed is None:
                with isolate(f"the damaged copies of device {number}"):
                    repaired = (await self._repairs[number].run_once()).repaired
                    self._count("payloads_mended", repaired)
            return 2 * repaired >= DAMAGES_A_ROUND  # some are overwritten before their turn

        while True:
            await self._duty.catch_up(repair_page)
            await rest(self._settings.keeper_interval_s)

    async def _restore(self, name_hash: bytes) -> bool:
        with self._node.epochs.request():
            return await self._node.store.trash.restore_name(name_hash)

    async def _replicate_devices(self) -> None:
        """Compare devices with their peers, more often while one is being filled or emptied."""
        while True:
            changed = self._node.follower.changed
            with self._duty.round():
                is_waiting = any(await gather(self._run_pass, self._node.devices, DEVICES_AT_ONCE))
            interval_s = self._settings.replication_interval_s
            # EMPTYING waits for handoffs. Earlier stages can take days, and wait for newcomers.
            if is_waiting or self._node.follower.rings.file.stage is Stage.EMPTYING:
                interval_s = min(FILL_INTERVAL_S, interval_s)
            if not self._are_newcomers_complete():
                interval_s = self._node.follower.shorten(min(FILL_INTERVAL_S, interval_s))
            with trio.move_on_after(interval_s):
                await changed.wait()

    async def _run_pass(self, number: int) -> bool:
        """Replicate a device unless it has failed; return whether it still waits for its vote."""
        device = self._node.devices[number]
        if device.replica.failed is not None:
            self.complete.pop(number, None)
            return False
        priority = nullcontext() if device.replica.is_filled else self._duty.raise_priority()
        with priority, isolate(f"device {number}"):
            await self._replicate(number, device)
        return not device.replica.is_filled

    def _are_newcomers_complete(self) -> bool:
        node = self._node
        newcomers = node.placement.joining.intersection(node.devices)
        return all(self.complete.get(one, -1) >= node.follower.step_epoch for one in newcomers)

    async def _replicate(self, number: int, device: LocalDevice) -> None:
        """Bring one device up to date, and give it its vote once it is complete."""
        replicator, epoch = self._replicators[number], self._node.epochs.current
        rings, step = self._node.follower.rings, self._node.follower.step_epoch
        stage = rings.file.stage
        if stage is Stage.FILLING and number in self._node.placement.joining:
            await self._drop_former_listings(number, device, epoch, step)
        if self._steps.get(number) != step:
            replicator.expect_all()
            self._steps[number] = step
        if (pulled := await self._pull(number)) is None:
            return
        is_new = device.replica.is_filled and stage is Stage.FILLING  # checked again in PROVING
        is_complete = replicator.is_filled_by(pulled, but_for_young=is_new)
        if stage is Stage.PROVING and (pulled.silent | pulled.unfilled) - rings.out:
            # A voter that was not heard may hold a ballot that later ones must exceed.
            is_complete &= replicator.waited_ms >= 2 * self._settings.clock_drift_ms_max
        if stage is Stage.FILLING:
            is_complete &= await self._returns[number].drop_obsolete(self._obsolete)
        is_complete &= step == self._node.follower.step_epoch
        if is_complete:
            self.complete[number] = epoch
        # Rings of epoch 0 may have been edited by hand, so that their voters lack everything.
        returned = await self._returns[number].run_once(self._obsolete if epoch else None)
        # The notes go last, because a late write can still bring a record and its note.
        if returned.foreign:
            self._notes_returned.pop(number, None)
        if returned.foreign == returned.returned and number in self.devices_with_notes():
            await self._return_notes(number, device)
        if stage is Stage.REST and device.replica.is_filled:
            self._count("collections_forgotten", await self._forgetting[number].run_once())
        self._report(number, pulled, returned)
        if is_complete and not device.replica.is_filled:
            await self._node.local.give_vote(number, device.device_id, self._node.follower.rings)
            log.info("device filled", device=number)

    async def _return_notes(self, number: int, device: LocalDevice) -> None:
        context, step = self._node.store.records.context, self._node.follower.step_epoch
        until_s = last_owed_row_s(context.clock, wall_ms(self._world.clock))
        with isolate(f"the notes about missing rows on device {number}"):
            await return_notes(context, device.replica, until_s)
            self._notes_returned[number] = step

    async def _drop_former_listings(
        self, number: int, device: LocalDevice, epoch: int, step: int
    ) -> None:
        """Drop them once in a step, and record that, so that a restart keeps the new copies."""
        threads = self._world.threads
        if not await threads.run(device.folder.is_cleared, epoch):
            if self._steps.get(number) != step:
                await self._forgetting[number].drop_awaited()
            await threads.run(device.folder.set_cleared, epoch)

    async def _pull(self, number: int) -> ReplicationReport | None:
        """Run a pass; return None if new rings end it, because the former share may not fit."""
        follower, replicator = self._node.follower, self._replicators[number]
        is_filling = follower.rings.file.stage is Stage.FILLING
        if not (is_filling and number in self._node.placement.joining):
            return await replicator.run_once()
        report = None
        async with together() as nursery:
            nursery.start_soon(cancel_when, follower.changed, nursery.cancel_scope)
            report = await replicator.run_once()
            nursery.cancel_scope.cancel()
        return report

    def _report(self, number: int, pulled: ReplicationReport, returned: ReturnReport) -> None:
        self._count("records_pulled", pulled.records_pulled)
        self._count("rows_pulled", pulled.rows_pulled)
        self._count("records_pushed", returned.records_pushed)
        self._count("handoffs_returned", returned.returned)
        self.facts[f"replication_device_{number}"] = facts_of(pulled, returned)


def facts_of(pulled: ReplicationReport, returned: ReturnReport) -> Mapping[str, object]:
    """Return what `atoll status` shows about a pass."""
    return {
        "lacking": pulled.records_failed + pulled.young,
        "silent": sorted(pulled.silent),
        "foreign": returned.foreign - returned.returned,
    }
