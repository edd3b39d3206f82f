"""The background work of volumes. Each part is a reconciler."""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Final
from weakref import WeakKeyDictionary

import trio

from atoll.log import get_logger
from atoll.ticking import rest
from atoll.world import wall_s
from native.volume import BLOCK_BYTES
from storage.volume.catalog.register import PASSING, Copy, Phase, Ref, Register
from storage.volume.cluster import NO_DEVICE, Site
from storage.volume.errors import DamagedError
from storage.volume.failures import retried_later
from storage.volume.front.volume import Volume
from storage.volume.segments.audit import Audit
from storage.volume.segments.layout import FileName
from storage.volume.segments.merging import find_strays
from storage.volume.segments.ordering import REGION_BLOCKS, find_scattered
from storage.volume.volumes import Volumes

SWEEP_S: Final = 3.0
CLEAN_S: Final = 3.0
AUDIT_S: Final = 30.0
TIDY_S: Final = 600.0
REST_S_MAX: Final = 30.0
PAUSES: Final = 2
"""A duty rests so many times as long as it has worked."""
ABANDONED_S: Final = 300.0
"""A node that is silent so long loses its volumes, so that their segments get all copies again."""
ABANDONED_S_MIN: Final = 10.0
BORROW_S: Final = 60.0
"""An image is copied only after so long: the first guests that boot from it come first."""
ORDER_ROOM: Final = 4
"""What is written again needs so many times its size free: guests must not run out by it."""
WALK_SHARE: Final = 1 / 1000
"""Of the time, for the full walks that check a family's garbage."""
MERGE_SHARE: Final = 1 / 100
"""The same for those that find the blocks of a volume's small segments."""
STALE_S: Final = 600
"""What a command began so long ago, it will not finish."""

log = get_logger()


class Upkeep:
    """The upkeep of one node.

    Args:
        repair_delay_s: the delay of automatic repair. Volumes do not wait longer than objects do.

    Attributes:
        held: device → how many copies of open segments it has.
        short: the volumes with such a segment that lacks a copy.
    """

    def __init__(
        self, volumes: Volumes, borrow_s: float = BORROW_S, repair_delay_s: float = ABANDONED_S
    ) -> None:
        self._abandoned_s = min(ABANDONED_S, max(ABANDONED_S_MIN, repair_delay_s))
        self.held: Counter[int] = Counter()
        self.short: set[str] = set()
        self._volumes = volumes
        self._catalog = volumes.catalog
        self._cluster = volumes.cluster
        self._unsettled: list[Ref] = []
        self._silent_since: dict[str, float] = {}
        self._roots: dict[str, int] = {}  # family → a hash of them at its last check
        self._merge_at: WeakKeyDictionary[Volume, float] = WeakKeyDictionary()
        self._borrow_s = borrow_s
        self._copy_at: dict[str, float] = {}

    async def run(self) -> None:
        """Do everything again and again."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._volumes.owner.reclaimer.run)
            nursery.start_soon(_every, SWEEP_S, self.sweep)
            nursery.start_soon(_every, SWEEP_S, self.settle)
            nursery.start_soon(_every, CLEAN_S, self.clean)
            nursery.start_soon(_every, CLEAN_S, self._volumes.accounting.reconcile)
            nursery.start_soon(_every, CLEAN_S, self.copy_bases)
            nursery.start_soon(_every, TIDY_S, self.tidy)
            nursery.start_soon(_every, TIDY_S, self._volumes.owner.sweep_watermarks)
            nursery.start_soon(_every, AUDIT_S, self.audit)
            nursery.start_soon(_every, TIDY_S, self.merge)
            nursery.start_soon(_every, CLEAN_S, self.order)
            nursery.start_soon(_every, CLEAN_S, self.reclaim_trimmed)

    async def sweep(self) -> None:
        """Remove the files of this node that no register names, or ever will."""
        self._volumes.readers.expire()
        copies: dict[Ref, dict[Copy, FileName]] = {}
        for number, files in list(self._volumes.copies.devices().items()):
            with retried_later(f"device {number}"):
                for name in await files.names():
                    if told := FileName.parse(name):
                        copy = Copy(Site(self._cluster.node, number), name)
                        copies.setdefault(Ref(told.key, told.id), {})[copy] = told
                if not files.work.is_hanging:
                    await files.trim()
        self.held = Counter(copy.site.device for some in copies.values() for copy in some)
        self._unsettled = [ref for ref in copies if ref.id not in self._volumes.owner.open]
        self.short &= {ref.key for ref in copies}
        for ref, some in copies.items():
            with retried_later(ref.key):
                register = await self._catalog.find(ref)
                is_short = register and self._is_short(register)
                (self.short.add if is_short else self.short.discard)(ref.key)
                if register:
                    unused = [one for one, name in some.items() if _is_unused(one, name, register)]
                    await self._volumes.copies.discard(unused)
                elif await self._volumes.cleaner.is_deleted(next(iter(some.values())).family, ref):
                    await self._volumes.copies.discard(list(some))

    def _is_short(self, register: Register) -> bool:
        is_sound = self._cluster.is_sound
        sites = ({copy.site for copy in one.copies if is_sound(copy.site)} for one in register.log)
        return any(len(some) < self._cluster.copies for some in sites)

    async def settle(self) -> None:
        """Close the segments here whose volume nobody has open."""
        for node in self._cluster.nodes():
            self._silent_since.pop(node, None)
        for ref in self._unsettled:
            with retried_later(ref.key):
                if register := await self._catalog.find(ref):
                    await self._settle(register)

    async def _settle(self, register: Register) -> None:
        up, volumes = self._cluster.nodes(), self._volumes
        if register.id in volumes.owner.open or not await self._is_steward(register):
            return
        if register.owner not in up:
            await volumes.cleaner.close(register)
        if register.owner and register.owner not in up:
            since = self._silent_since.setdefault(register.owner, trio.current_time())
            if trio.current_time() < since + self._abandoned_s:
                return
            tokens = [one.token for one in register.attachments]
            await volumes.owner.seize(register.ref, register.owner, tokens)
        if register.phase == Phase.READY and (register.unsealed or register.owner):
            await volumes.route(register.ref).call("open")  # it is sealed when it stays idle

    async def _is_steward(self, register: Register) -> bool:
        """Return whether this node is the first that has a copy of a volume's log.

        A node whose disk is dead or was replaced sees no copy, so it would never take its turn.
        """
        cluster = self._cluster
        copies = [c for one in register.log for c in one.copies if c.site.node in cluster.nodes()]
        copies.sort(key=lambda c: c.site.device != NO_DEVICE and not cluster.is_sound(c.site))
        for copy in copies:
            if copy.site.node == cluster.node:
                return True
            with suppress(DamagedError):
                await self._volumes.copies.read(copy, 0, BLOCK_BYTES)
                return False
        return False

    async def clean(self) -> None:
        """Remove the volumes that were deleted through this node."""
        volumes = self._volumes
        for ref in sorted(volumes.deleted):
            with retried_later(ref.key):
                await volumes.remove(ref)
                volumes.deleted.discard(ref)

    async def reclaim_trimmed(self) -> None:
        """On full devices, free trimmed blocks at once: objects may be waiting for the space."""
        owner = self._volumes.owner
        trimmed = {v: v.log.trimmed_blocks for v in owner.open.values() if v.log.trimmed_blocks}
        for volume in trimmed:
            volume.log.trimmed_blocks = 0
        if trimmed and not await self._volumes.accounting.free_bytes():
            for volume, blocks in trimmed.items():
                with retried_later(volume.register.key):
                    await self._volumes.accounting.check(volume.register.id, blocks * BLOCK_BYTES)
            await owner.reclaimer.settle(trimmed)

    async def audit(self) -> None:
        """Close segments early whose copies lack entries.

        This reads no blocks. Closing verifies those that it copies, or a majority of the files
        that it adopts. The object store's auditor checks the other files later.
        """
        copies = self._volumes.copies
        audit = Audit(copies.layout, copies.read, self._cluster.copies)
        for volume in list(self._volumes.owner.open.values()):
            with retried_later(key := volume.register.key):
                counts = await audit.run(partial(self._catalog.find, volume.register.ref))
                if any(one < audit.wanted for one in counts):
                    log.warning("an open segment lacks a copy", volume=key, copies=min(counts))
                    volume.log.is_short = True

    async def merge(self) -> None:
        """Have the volumes that are open here give up small segments."""

        async def find(volume: Volume, register: Register) -> list[int]:
            start_s = trio.current_time()
            addresses = await find_strays(self._volumes.readers, register)
            self._merge_at[volume] = start_s + (trio.current_time() - start_s) / MERGE_SHARE
            return addresses

        for volume in list(self._volumes.owner.open.values()):
            if trio.current_time() >= self._merge_at.get(volume, 0):
                with retried_later(volume.register.key):
                    await volume.merge(partial(find, volume))

    async def order(self) -> None:
        """Have the volumes that are open here put one scattered region in order, given room."""
        readers, copies = self._volumes.readers, self._volumes.copies
        for volume in list(self._volumes.owner.open.values()):
            with retried_later(volume.register.key):
                region = volume.scattering.take_due()
                size_bytes = min(volume.register.size_bytes, REGION_BLOCKS * BLOCK_BYTES)
                if region is not None and await copies.free_bytes() > ORDER_ROOM * size_bytes:
                    await volume.merge(partial(find_scattered, readers, volume.log.map, region))

    async def copy_bases(self) -> None:
        """Make families independent of the images that they began with."""
        cleaner = self._volumes.cleaner
        for family in sorted(cleaner.liveness.borrowing):
            now_s = trio.current_time()
            if now_s < self._copy_at.setdefault(family, now_s + self._borrow_s):
                continue
            with retried_later(family):
                await cleaner.copy_base(family)
                cleaner.liveness.borrowing.discard(family)
                del self._copy_at[family]

    async def tidy(self) -> None:
        """Finish what any node left when it died. One node does it for all."""
        liveness = self._volumes.cleaner.liveness
        roots = {family: set[int]() for family in await self._catalog.families.names()}
        for family in sorted(liveness.families.keys() - roots.keys()):
            liveness.request(family)  # which forgets it
        for family in [family for family, state in liveness.families.items() if state.lost]:
            liveness.request(family)  # the register may have returned, or been replaced
        if self._cluster.node != min(self._cluster.nodes()):
            return
        self._catalog.changed.update((await self._volumes.accounting.load()).volumes)
        for key in await self._catalog.registers.names():
            with retried_later(key):
                if register := await self._catalog.registers.get(key):
                    roots.setdefault(register.family, set()).update({0, *register.roots})
                    await self._tidy(register)
        checked = {}
        for family, current in roots.items():
            digest, checked[family] = hash(frozenset(current)), self._roots.get(family, 0)
            if family not in self._roots:
                liveness.request(family)  # no walk yet: after a start, recoveries come first
            elif digest != checked[family] and liveness.families[family].may_walk(WALK_SHARE):
                liveness.request(family, walks=True)
                checked[family] = digest
        self._roots = checked

    async def _tidy(self, register: Register) -> None:
        stale_s = wall_s(self._volumes.world.clock) - STALE_S

        def finish(now: Register) -> Register:
            kept = (one for one in now.snapshots if one.name[0] != PASSING or one.made_s > stale_s)
            return replace(now.without_claim(), snapshots=tuple(kept))

        if register.phase == Phase.READY:
            if finish(register) != register:
                await self._catalog.change(register.ref, finish)
        elif register.phase == Phase.DELETED or register.made_s < stale_s:
            await self._volumes.remove(register.ref)


def _is_unused(copy: Copy, name: FileName, register: Register) -> bool:
    # The register may still have a former address of this node.
    listed = {(one.site.device, one.name) for listing in register.log for one in listing.copies}
    if (copy.site.device, copy.name) in listed:
        return False
    return name.generation < register.generation or name.serial <= register.closed


async def _every(interval_s: float, once: Callable[[], Awaitable[None]]) -> None:
    while True:
        begin_s = trio.current_time()
        with retried_later("all"):
            await once()
        await rest(max(interval_s, min(REST_S_MAX, PAUSES * (trio.current_time() - begin_s))))
