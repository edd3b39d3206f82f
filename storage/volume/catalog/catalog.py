"""All registers, families and pools of a cluster."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import replace
from typing import Final

from atoll.world import Random
from storage.volume.catalog.documents import Documents
from storage.volume.catalog.register import (
    Base,
    Change,
    Family,
    Phase,
    Pool,
    Ref,
    Register,
    name_of,
)
from storage.volume.cluster import Objects
from storage.volume.errors import MissingError, UnreachableError
from storage.volume.waiting import gather

REGISTERS: Final = "volumes/"
LOOKS_MAX: Final = 8


class Catalog:
    """Methods raise as those of `Documents`, and MissingError for a volume that is not there.

    Attributes:
        on_drop: gets a family and the roots that a change takes from one of its registers. It is
            called before the change, so that their pages are kept, and again after it.
        changed: the families whose registers or segments this node has changed; see `Accounting`.
    """

    def __init__(self, objects: Objects, random: Random) -> None:
        self.on_drop: Callable[[str, set[int]], None] = lambda _family, _roots: None
        self.changed: set[str] = set()
        self.registers = Documents(Register, REGISTERS, objects, random)
        self.families = Documents(Family, "families/", objects, random)
        self.pools = Documents(Pool, "pools/", objects, random)

    async def named(self, key: str) -> Register:
        """Return the volume that users know by a name."""
        found = await self.registers.get(key)
        if found is None or found.phase != Phase.READY:
            raise MissingError(f"there is no volume {name_of(key)!r}")
        return found

    async def of_pool(self, pool: str) -> list[Register]:
        """Return the volumes of a pool in all phases, by name."""
        found = await gather(self.registers.get, await self.registers.names(f"{pool}/"))
        return [one for one in found if one]

    async def find(self, ref: Ref) -> Register | None:
        """Return a volume in any phase."""
        found = await self.registers.get(ref.key)
        return found if found and found.id == ref.id else None

    async def get(self, ref: Ref) -> Register:
        """Return a volume that is ready."""
        return _checked(await self.registers.get(ref.key), ref, (Phase.READY,))

    async def change(
        self, ref: Ref, change: Change, phases: Collection[Phase] = (Phase.READY,)
    ) -> Register:
        """Change the register of a volume that is in one of some phases."""
        drops: list[tuple[str, set[int]]] = []

        def apply(stored: Register | None) -> Register:
            new = change(old := _checked(stored, ref, phases))
            if roots := old.roots - new.roots:
                drops.append((old.family, roots))
                self.on_drop(old.family, roots)
            return new

        try:
            register = _checked(await self.registers.change(ref.key, apply), ref, tuple(Phase))
        finally:
            for drop in drops:
                self.on_drop(*drop)
        self.changed.add(register.family)
        return register

    async def join(self, register: Register, first: Family | None = None) -> None:
        """Make a volume known to the cleaners of its family, with the roots that it has by now.

        A root that it took from another member is safe if that one still has it afterwards.
        A new family begins as `first`.
        """

        def add(now: Family | None) -> Family:
            if now is None and (register.family, register.phase) != (register.id, Phase.MAKING):
                raise MissingError("the volume was deleted")
            now = now or first or Family()
            members = {**now.members, register.id: register.key}
            return replace(now, members=members, joins=now.joins + 1)

        await self.families.change(register.family, add)

    async def change_family(self, family: str, change: Callable[[Family], Family]) -> Family:
        """Change a family that is there."""
        new = await self.families.change(family, lambda now: now and change(now))
        if new is None:
            raise MissingError("the volume was deleted")
        return new

    async def base(self, family: str) -> Base | None:
        """Return what a family began with."""
        found = await self.families.get(family)
        return found.base if found else None

    async def refs(self, family: str) -> list[Ref]:
        """Return the members of a family, oldest first. Some may be gone."""
        return _refs(await self.families.get(family))

    async def other_roots(self, register: Register) -> set[int]:
        """Return the stored roots of a volume's snapshots, and of the rest of its family."""
        roots = {one.root for one in register.snapshots if one.root}
        for ref, other in (await self.members(register.family)).items():
            roots.update(other.roots if other and ref != register.ref else ())
        return roots

    async def members(self, family: str) -> dict[Ref, Register | None]:
        """Return the registers of a family, such that no root passed between them unseen."""
        after = await self.families.get(family)
        for _ in range(LOOKS_MAX):
            before, refs = after, _refs(after)
            found = await gather(self.find, refs)
            after = await self.families.get(family)
            if (before and before.joins) == (after and after.joins):
                return dict(zip(refs, found, strict=True))
        raise UnreachableError("clones are being made all the time")


def _refs(family: Family | None) -> list[Ref]:
    return [Ref(key, id_) for id_, key in family.members.items()] if family else []


def _checked(found: Register | None, ref: Ref, phases: Collection[Phase]) -> Register:
    if found is None or found.id != ref.id or found.phase not in phases:
        raise MissingError(f"the volume {name_of(ref.key)!r} was deleted")
    return found
