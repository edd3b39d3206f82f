"""The right of one node to serve a volume, and its way to the volume's register."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Final

import trio

from atoll.world import wall_s
from storage.volume.catalog.register import Change, Family, Register
from storage.volume.errors import FailedError, MissingError, NoRoomError, UnreachableError
from storage.volume.segments.base import segments_of
from storage.volume.segments.layout import FileName, object_name
from storage.volume.segments.reading import Readers

LEASE_S: Final = 8.0
"""A front answers only for so long after it saw its generation in the register."""
RETRY_S: Final = 0.25
SERIALS_AT_ONCE: Final = 16
SERIALS_S_MAX: Final = 3600.0
"""Older ones are not used: by then their numbers may have come round again."""


class Lease:
    """One generation of a volume. Methods raise FailedError once there is a later one.

    Attributes:
        register: the newest that was seen.
        on_end: is told when a later generation is seen.
    """

    def __init__(self, register: Register, readers: Readers) -> None:
        self.register = register
        self.on_end: Callable[[str], None] = lambda _: None
        self._catalog = readers.catalog
        self._copies = readers.copies
        self._clock = readers.copies.world.clock
        self._seen_s = self._seen_wall_s = -LEASE_S
        self._serials: list[int] = []
        self._serials_until = 0.0

    @property
    def age_s(self) -> float:
        """Since the last renewal. Only the wall clock counts while a machine is suspended."""
        clock = self._clock
        return max(clock.monotonic_s() - self._seen_s, abs(wall_s(clock) - self._seen_wall_s))

    @property
    def is_valid(self) -> bool:
        """Whether no other node can have begun to serve the volume."""
        return self.age_s < LEASE_S

    async def renew(self) -> None:
        """Read the register."""
        await self._learn(lambda: self._catalog.get(self.register.ref))

    async def change(self, change: Change) -> None:
        """Change the register, by a change that may be repeated; raises as `Catalog.change`."""

        def guarded(now: Register) -> Register:
            return replace(change(self._checked(now)))  # written even if equal, to fence attempts

        await self._learn(lambda: self._catalog.change(self.register.ref, guarded))

    async def insist(self, change: Change) -> None:
        """Change the register, however long the store takes to come back."""
        while True:
            try:
                return await self.change(change)
            except (UnreachableError, NoRoomError):
                await trio.sleep(RETRY_S)

    async def release(self, change: Change) -> None:
        """Make a last change, and let any node have the volume."""
        ref = self.register.ref
        await self._catalog.change(ref, lambda now: change(self._checked(now)).released())

    def _checked(self, now: Register) -> Register:
        if now.generation != self.register.generation:
            raise FailedError("the volume was taken over")
        return now

    async def _learn(self, ask: Callable[[], Awaitable[Register]]) -> None:
        asked_s, asked_wall_s = self._clock.monotonic_s(), wall_s(self._clock)
        try:
            now = self._checked(await ask())
        except (FailedError, MissingError) as error:
            self.on_end(str(error))
            raise FailedError(str(error)) from error
        if now.revision > self.register.revision:
            self.register = now
        if asked_s >= self._seen_s:
            self._seen_s, self._seen_wall_s = asked_s, asked_wall_s

    async def name_segment(self) -> FileName:
        """Return the name of a new segment, whose number nothing in the family uses."""
        while not self._serials or trio.current_time() > self._serials_until:
            try:
                self._serials = await self._draw_serials()
                self._serials_until = trio.current_time() + SERIALS_S_MAX
            except UnreachableError:
                await trio.sleep(RETRY_S)
        now = self.register
        return FileName(*now.ref, now.family, now.generation, self._serials.pop(0))

    async def _draw_serials(self) -> list[int]:
        def advance(now: Family) -> Family:
            return replace(now, serial=now.serial + SERIALS_AT_ONCE)

        family, layout = self.register.family, self._copies.layout
        now = await self._catalog.change_family(family, advance)
        serials = range(now.serial - SERIALS_AT_ONCE, now.serial)
        if now.serial <= layout.numbers:
            return list(serials)
        members = await self._catalog.members(family)  # first: segments go from there to objects
        listed = {one.number for each in members.values() if each for one in each.log}
        listed.update(segments_of(now.base.size_bytes) if now.base else ())
        if encryption := self.register.encryption:
            listed.update(n for n in map(layout.number, serials) if n < encryption.first_segment)
        find = self._copies.cluster.segments.find
        numbers = {one: layout.number(one) for one in serials if layout.number(one) not in listed}
        return [one for one in numbers if not await find(object_name(family, numbers[one]))]
