"""All registers, families and pools of a cluster.

A deleted volume leaves its family before its register is removed. So a member without a register is
*lost*, as after a recovery of the cluster. A disk may bring the register back, so its data stays.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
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
            if register.phase == Phase.MAKING:  # any other is a member, or has been deleted
                now = replace(now, members={**now.members, register.id: register.key})
            return replace(now, joins=now.joins + 1)

        await self.families.change(register.family, add)

    async def leave(self, family: str, ref: Ref) -> None:
        """Record that a volume needs none of its family's blocks any more.

        This writes the family even if it does not list the volume, so that a delayed join fails.
        """

        def without(now: Family) -> Family:
            members = {id_: key for id_, key in now.members.items() if id_ != ref.id}
            return replace(now, members=members)

        await self.families.change(family, lambda now: now and without(now))
        self.changed.add(family)

    async def is_replaced(self, ref: Ref) -> bool:
        """Return whether another volume has taken this one's name, so that it cannot return."""
        found = await self.registers.get(ref.key)
        return found is not None and found.id != ref.id

    async def lost_members(self, members: Mapping[Ref, Register | None]) -> set[Ref]:
        """Return those of a family's `members` whose register is missing, but may return."""
        missing = [ref for ref, register in members.items() if register is None]
        return {ref for ref in missing if not await self.is_replaced(ref)}

    async def find_lost(self, key: str) -> dict[str, Ref]:
        """Return the lost volumes of a name, by family."""
        families = await self.families.by_name()  # first: a register is stored before its join
        listed = {name: ref for name in families for ref in _refs(families[name]) if ref.key == key}
        return {} if await self.registers.get(key) else listed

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
        """Return the members of a family, oldest first. Some may have no register."""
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
                registers = dict(zip(refs, found, strict=True))
                # One that has left meanwhile must not look lost.
                return {ref: registers[ref] for ref in _refs(after) if ref in registers}
        raise UnreachableError("clones are being made all the time")


def _refs(family: Family | None) -> list[Ref]:
    return [Ref(key, id_) for id_, key in family.members.items()] if family else []


def _checked(found: Register | None, ref: Ref, phases: Collection[Phase]) -> Register:
    if found is None or found.id != ref.id or found.phase not in phases:
        raise MissingError(f"the volume {name_of(ref.key)!r} was deleted")
    return found
