"""The volumes that this node has open: how it gets them, and when it lets them go."""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Final

import trio

from atoll.locks import Locks
from atoll.log import get_logger
from atoll.ticking import rest
from storage.volume.accounting import Accounting
from storage.volume.catalog.register import Ref, Register
from storage.volume.cluster import NO_DEVICE
from storage.volume.errors import ERRORS, DamagedError, FailedError, UnreachableError
from storage.volume.front.gauge import SpaceGauge
from storage.volume.front.lease import LEASE_S, Lease
from storage.volume.front.reclaimer import Reclaimer
from storage.volume.front.recovery import Recovered, Recovery
from storage.volume.front.salvage import Salvage
from storage.volume.front.volume import TICK_S, Volume
from storage.volume.front.watermark import Watermark, volume_of
from storage.volume.segments.cleaning import Cleaner
from storage.volume.segments.reading import Readers
from storage.volume.waiting import gather

LEASE_WAIT_S: Final = LEASE_S * 1.1
"""Clocks run at different rates."""
IDLE_S: Final = 60.0
UNATTACHED_IDLE_S: Final = 2.0
OPEN_S_MAX: Final = 600.0
"""Then segments are closed, and audited and repaired like all objects."""
SHORT_S_MAX: Final = 10.0
"""The same if one lacks a copy, or has one on a device that leaves."""

log = get_logger()


class Owner:
    """Opens and closes volumes.

    Attributes:
        open: by id; some may have failed.
    """

    def __init__(self, readers: Readers, cleaner: Cleaner, nursery: trio.Nursery) -> None:
        self.open: dict[str, Volume] = {}
        self._readers = readers
        self._catalog = readers.catalog
        self._cluster = readers.copies.cluster
        self._cleaner = cleaner
        self._nursery = nursery
        self._locks = Locks()
        accounting = Accounting(readers.catalog, readers.copies)
        self.gauge = SpaceGauge(readers.copies, cleaner.liveness, accounting)
        self.reclaimer = Reclaimer(readers.catalog, cleaner, self.gauge, self.open)
        self._is_closed = False
        self._salvaged: dict[str, Salvage] = {}  # by id, until the operator has the report

    async def volume(self, ref: Ref, *, salvages: bool = False) -> Volume:
        """Return a volume; open it, unless another node has it.

        Args:
            salvages: whether a damaged log is salvaged instead of refused.

        Raises:
            FailedError: one has.
            DamagedError, UnreachableError, VolumeError: it cannot be opened.
        """
        if (volume := self.open.get(ref.id)) and not volume.log.failure:
            return volume
        async with self._locks[ref.id]:
            if (volume := self.open.get(ref.id)) and not volume.log.failure:
                return volume
            if volume:
                self._forget(volume)
            lease = await self._claim(ref)
            before = lease.register.attachments
            found = await self._recover(lease, salvages=salvages)
            watermark = await self._take_over(lease, found)
            kept = {one.token for one in lease.register.attachments}
            if ended := [one.name for one in before if one.token not in kept]:
                log.warning("volume attachments revoked", volume=ref.key, attachments=ended)
            started: Volume = await self._nursery.start(self._live, lease, found, watermark)
            return started

    async def _recover(self, lease: Lease, *, salvages: bool) -> Recovered:
        register, copies = lease.register, self._readers.copies
        reader = self._readers.of(register.family)
        try:
            return await Recovery(register, copies, reader).run()
        except DamagedError as error:
            if not salvages:
                sites = (copy.site for one in register.unsealed for copy in one.voters)
                raise DamagedError(
                    f"{error}; recover what is intact with: atoll device salvage "
                    f"{next((one.device for one in sites), 0)}"
                ) from error
        salvage = Salvage(register, copies, reader)
        found = await salvage.run()
        self._salvaged[register.id] = salvage
        if salvage.lost:
            log.error("volume salvaged", volume=register.key, lost=salvage.lost)
            await lease.change(partial(replace, attachments=()))
        return found

    async def salvage(self, ref: Ref) -> tuple[list[str], list[str]]:
        """Open a volume even if its log is damaged; return what was repaired, and what is lost."""
        volume = await self.volume(ref, salvages=True)
        if (salvage := self._salvaged.get(ref.id)) is None:
            return [], []
        await volume.checkpoint(seals=True)
        self._salvaged.pop(ref.id, None)
        return salvage.repaired, salvage.lost

    async def _claim(self, ref: Ref) -> Lease:
        """Begin a generation. Afterwards no other node serves the volume."""
        node = self._cluster.node

        def claim(now: Register) -> Register:
            if now.owner not in ("", node) or self._is_closed:
                raise FailedError(f"{now.name} is not served by node {node}")
            if not now.owner and now.writing and self._is_wanted_elsewhere(now):
                raise FailedError(f"{now.name} was handed over by node {node}")
            return replace(now, owner=node, generation=now.generation + 1)

        lease = Lease(await self._catalog.change(ref, claim), self._readers)
        if lease.register.writer not in ("", node):
            await self._outwait()
            await lease.change(_without_writer)
        return lease

    async def _outwait(self) -> None:
        await trio.sleep(LEASE_WAIT_S)

    async def _take_over(self, lease: Lease, found: Recovered) -> Watermark:
        """Become the writer, and replace the watermark of the previous one."""
        memory, previous = self._cluster.memory, lease.register.watermark
        watermark = Watermark(
            memory, self._readers.copies.world.random, lease.register.ref, found.end
        )
        try:
            await lease.change(partial(self._begin, found, watermark.name))
        except BaseException:
            # Safe even if the register was written: all its segments have ended, so it is not
            # exposed, and the next recovery needs no watermark.
            memory.remove(watermark.name)
            raise
        memory.remove(previous)
        return watermark

    def _begin(self, found: Recovered, watermark: str, now: Register) -> Register:
        """Write down what a recovery found, and with it end the attachments that knew more."""
        now = now.without_attachments(self._deceived(found, now))
        ended = {one.serial: one for one in found.log}
        listings = tuple(ended.get(one.serial, one) for one in now.log)
        node, boot = self._cluster.node, self._cluster.boot
        return replace(
            now, log=listings, synced=found.end, writer=node, boot=boot, watermark=watermark
        )

    def _deceived(self, found: Recovered, now: Register) -> list[str]:
        """Return the attachments whose clients may have been told of writes that are lost."""
        if not now.is_exposed:
            return []
        if now.boot != self._cluster.boot:  # the clients on this machine ended with it
            return [one.token for one in now.fragile if one.is_remote or one.node != now.writer]
        return [] if found.is_complete else [one.token for one in now.fragile]

    async def seize(self, ref: Ref, silent: str, doomed: Collection[str]) -> None:
        """Take a volume from a node that does not answer.

        Args:
            ref: the volume.
            silent: the node.
            doomed: tokens of attachments that may be lost by it.

        Raises:
            UnreachableError: a guest there may be writing, and it would lose its attachment.
        """

        def seize(now: Register) -> Register:
            if now.owner not in ("", silent):
                return now
            writers = (one for one in now.fragile if not one.is_read_only)
            if now.is_exposed and any(one.token not in doomed for one in writers):
                raise UnreachableError(f"{now.name} is in use on node {silent}, which is silent")
            return replace(now, owner=self._cluster.node, generation=now.generation + 1)

        await self._catalog.change(ref, seize)

    async def end(self, ref: Ref, tokens: Collection[str]) -> None:
        """End attachments, also of a volume that cannot be opened. Nothing of theirs follows."""
        change = partial(Register.without_attachments, tokens=tokens)
        async with self._locks[ref.id]:
            volume = self.open.get(ref.id)
            if volume and not volume.log.failure:
                await volume.lease.change(change)
                await volume.log.flush()
                return
            lease = await self._claim(ref)
            await (lease.change if lease.register.writer else lease.release)(change)

    async def _live(
        self,
        lease: Lease,
        found: Recovered,
        watermark: Watermark,
        task_status: trio.TaskStatus[Volume],
    ) -> None:
        async with trio.open_nursery() as nursery:
            volume = Volume(
                lease, found, watermark, self._readers, self._cleaner, self.gauge, nursery
            )
            self.open[lease.register.id] = volume
            task_status.started(volume)
            self._nursery.start_soon(self._tend, volume)
        watermark.unmap()

    async def _tend(self, volume: Volume) -> None:
        """Seal a volume from time to time, and close it when it is idle or needed elsewhere."""
        while not volume.log.failure:
            await rest(TICK_S)
            with suppress(*ERRORS):  # its own duties tell why it cannot go on
                is_idle = self._is_idle(volume)
                if is_idle or self._is_overdue(volume):
                    await volume.seal()
                if self._is_wanted_elsewhere(volume.register) or (
                    is_idle and self._is_idle(volume)
                ):
                    await self._close(volume)
        if self.open.get(volume.register.id) is volume:
            self._forget(volume)

    def _forget(self, failed: Volume) -> None:
        register = failed.register
        if register.attachments:
            log.warning(
                "closing an attached volume after a failure",
                volume=register.key,
                reason=failed.log.failure,
            )
        del self.open[register.id]

    def _is_idle(self, volume: Volume) -> bool:
        idle_s = IDLE_S if volume.register.attachments else UNATTACHED_IDLE_S
        return trio.current_time() > volume.used_at + idle_s and not volume.is_held

    def _is_overdue(self, volume: Volume) -> bool:
        sites = {copy.site for one in volume.register.unsealed for copy in one.copies}
        is_sound = all(self._cluster.is_sound(one) for one in sites if one.device != NO_DEVICE)
        age_s_max = OPEN_S_MAX if is_sound and not volume.log.is_short else SHORT_S_MAX
        return trio.current_time() > volume.sealed_at + age_s_max

    def _is_wanted_elsewhere(self, register: Register) -> bool:
        nodes = {one.node for one in register.writing or register.attachments}
        return self._cluster.node not in nodes and not nodes.isdisjoint(self._cluster.nodes())

    async def hand_over(self, ref: Ref) -> None:
        """Close a volume if its clients are on other nodes only; one of these opens it then."""
        volume = self.open.get(ref.id)
        if volume and self._is_wanted_elsewhere(volume.register):
            await self._close(volume)

    async def _close(self, volume: Volume) -> None:
        async with self._locks[volume.register.id]:
            await volume.close()
            self._cluster.memory.remove(volume.register.watermark)
            if self.open.get(volume.register.id) is volume:
                del self.open[volume.register.id]

    async def sweep_watermarks(self) -> None:
        """Delete the watermarks that no register names, such as those of deleted volumes."""
        memory = self._cluster.memory
        # A volume that is being opened has a watermark before its register names it.
        candidates = {
            name: ref
            for name in memory.names()
            if (ref := volume_of(name)) and not self._locks[ref.id].locked()
        }
        for name, ref in candidates.items():
            with suppress(*ERRORS):  # the next sweep tries again
                register = await self._catalog.find(ref)
                if register is None or register.watermark != name:
                    memory.remove(name)

    async def close(self) -> None:
        """Close all volumes; attachments stay. On cancel: as if the process died."""

        async def close(volume: Volume) -> None:
            with suppress(*ERRORS):
                await self._close(volume)

        self._is_closed = True
        await gather(close, list(self.open.values()))


def _without_writer(now: Register) -> Register:
    """Forget a writer on another node. What it answered and did not flush may be lost."""
    tokens = [one.token for one in now.fragile] if now.is_exposed else []
    return now.without_writer().without_attachments(tokens)
