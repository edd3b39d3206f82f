"""Grants the reservations of volumes and keeps them current; see `catalog.reservations`."""

from __future__ import annotations

import math
from collections.abc import Callable, Collection
from dataclasses import replace
from typing import Final

import trio

from atoll.log import get_logger
from storage.volume.catalog.catalog import Catalog
from storage.volume.catalog.documents import Documents
from storage.volume.catalog.register import Phase, Register
from storage.volume.catalog.reservations import Reservation, Reservations
from storage.volume.failures import retried_later
from storage.volume.printing import overcommit_error
from storage.volume.segments.copies import Copies
from storage.volume.segments.layout import number_of

DOCUMENT: Final = "all"
MEASURE_SHARE: Final = 1 / 20
"""Of the time, for listing the segments of the families that change."""
PAUSE_S_MAX: Final = 60.0

log = get_logger()


class Accounting:
    """A node's access to the reservations. Methods raise as `Catalog`, and can be repeated.

    Attributes:
        current: as they were last read; None before the first read.
        is_active: whether the feature `VOLUME_RESERVATIONS` is active.
    """

    def __init__(self, catalog: Catalog, copies: Copies) -> None:
        self.current: Reservations | None = None
        self.is_active: Callable[[], bool] = lambda: True
        self._catalog = catalog
        self._copies = copies
        self._measure_at = -math.inf
        self._is_starting = True
        objects, random = copies.cluster.registers, copies.world.random
        self._documents = Documents(Reservations, "reservations/", objects, random)

    async def load(self) -> Reservations:
        """Read the reservations."""
        self.current = await self._documents.get(DOCUMENT) or Reservations()
        return self.current

    async def free_bytes(self) -> int:
        """Return how much more data the devices take besides the reservations."""
        return max(0, await self._copies.free_bytes() - (await self.load()).held_bytes)

    async def reserve(self, volume: Register) -> None:
        """Reserve a new volume's size, as soon as the other reservations leave that much.

        Raises:
            NoRoomError: it would not fit even without them.
        """
        if volume.size_bytes > (free_bytes := await self._copies.free_bytes()):
            raise overcommit_error(volume.size_bytes, free_bytes)
        if self.is_active():
            await self._update(volume.id, is_new=True)

    async def check(self, volume_id: str, trimmed_bytes: int = 0) -> bool | None:
        """Update a volume's reservation; return whether it is in force, or None if it has none.

        Args:
            trimmed_bytes: how much it has just trimmed on full devices.
        """
        if volume_id not in (await self.load()).volumes:
            return None
        return (await self._update(volume_id, trimmed_bytes)).covers(volume_id)

    async def reconcile(self) -> None:
        """Update the reservations of the families that this node has changed."""
        reserved, changed = (await self.load()).volumes, self._catalog.changed
        if self._is_starting:  # the previous process may have died before it did this
            self._is_starting = False
            changed.update(reserved)
        if changed:  # which may have freed space
            changed.update(
                id_ for id_, r in reserved.items() if r.trimmed_bytes or not r.held_bytes
            )
        changed.intersection_update(reserved)
        if (start_s := trio.current_time()) < self._measure_at:
            return
        for family in sorted(changed):
            with retried_later(family):
                await self._update(family)
        self._measure_at = start_s + min(
            PAUSE_S_MAX, (trio.current_time() - start_s) / MEASURE_SHARE
        )

    async def _update(
        self, family: str, trimmed_bytes: int = 0, *, is_new: bool = False
    ) -> Reservations:
        self._catalog.changed.discard(family)
        try:
            self.current = (
                await self._measure(family, trimmed_bytes, is_new=is_new) or Reservations()
            )
        except BaseException:
            self._catalog.changed.add(family)
            raise
        return self.current

    async def _measure(
        self, family: str, trimmed_bytes: int, *, is_new: bool
    ) -> Reservations | None:
        members = [member for member in (await self._catalog.members(family)).values() if member]
        volume = next((m for m in members if m.id == family and m.phase != Phase.DELETED), None)
        stored_bytes = await self._stored_bytes(family, members) if volume else 0
        free_bytes = await self._copies.free_bytes() if volume else 0

        def apply(stored: Reservations | None) -> Reservations | None:
            document = stored or Reservations()
            if not is_new and family not in document.volumes:
                return stored
            volumes = dict(document.volumes)
            old = volumes.pop(family, Reservation())
            if volume is None:
                return replace(document, volumes=volumes) if volumes else None
            available_bytes = max(0, free_bytes - document.held_bytes + old.held_bytes)
            new = replace(old, trimmed_bytes=old.trimmed_bytes + min(trimmed_bytes, stored_bytes))
            new = volumes[family] = new.updated(volume, members, stored_bytes, available_bytes)
            if (is_new or old.held_bytes) and not new.held_bytes:
                log.warning("no space for a volume's reservation; suspending it", volume=volume.key)
            return stored if new == old else replace(document, volumes=volumes)

        return await self._documents.change(DOCUMENT, apply)

    async def _stored_bytes(self, family: str, members: Collection[Register]) -> int:
        layout = self._copies.layout
        sizes = {
            listing.number: layout.block_offset(layout.blocks_of(listing.copies[0].name))
            for member in members
            for listing in member.log
        }
        for entry in await self._copies.cluster.segments.listing(f"{family}/"):
            sizes[number_of(entry.name)] = entry.size_bytes
        return sum(sizes.values())
