"""Keeps the sum of the sizes of a pool's volumes within its quota, without a lock.

1. A request stores a *claim*: a register in the phase `MAKING`, or a volume's `claimed_bytes`.
2. It adds up the sizes and claims in the pool. Of two overlapping requests, at least one sees the
   other, so both may be refused.
3. It commits by compare-and-swap, only if its claim has been stored without interruption.

So it is always safe to remove a claim, and `storage.volume.maintenance` does that after a crash.
"""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress
from dataclasses import replace
from typing import Final

import trio

from atoll.world import Random
from storage.volume.catalog.catalog import Catalog
from storage.volume.catalog.register import Change, Phase, Pool, Ref, Register, name_of
from storage.volume.errors import NoRoomError, UnreachableError, VolumeError

ATTEMPTS_MAX: Final = 16
BACK_OFF_S: Final = 0.05


class _ClaimLostError(Exception):
    """A claim was removed or replaced, so other requests may not have counted it."""


class Quotas:
    """The quotas of all pools. Methods raise as those of `Catalog`, and NoRoomError."""

    def __init__(self, catalog: Catalog, random: Random) -> None:
        self._catalog = catalog
        self._random = random

    async def check(self, key: str, claimed_bytes: int) -> None:
        """Refuse a volume's stored claim if it exceeds the quota. On cancel: nothing changes."""
        pool = key.partition("/")[0]
        quota_bytes = (await self._catalog.pools.get(pool) or Pool()).quota_bytes
        if not quota_bytes:
            return
        others = [other for other in await self._catalog.of_pool(pool) if other.key != key]
        size_bytes = provisioned_bytes(others) + claimed_bytes
        if size_bytes > quota_bytes:
            raise NoRoomError(
                f"the volumes would have {size_bytes} bytes, and their quota is {quota_bytes}"
            )

    async def resize(self, ref: Ref, size_bytes: int, change: Change) -> Register:
        """Set a volume's size together with another change. On cancel: a claim may remain."""
        for attempt in range(ATTEMPTS_MAX):
            with suppress(_ClaimLostError):
                return await self._try_resize(ref, size_bytes, change)
            await trio.sleep(self._random.random() * BACK_OFF_S * attempt)
        raise UnreachableError(f"other requests keep changing {name_of(ref.key)}; try again")

    async def _try_resize(self, ref: Ref, size_bytes: int, change: Change) -> Register:
        def claim(now: Register) -> Register:
            # Repetitions of a request share a claim, or they would keep displacing each other.
            if size_bytes <= now.size_bytes or (now.claim_id and now.claimed_bytes == size_bytes):
                return now
            return replace(now, claimed_bytes=size_bytes, claim_id=self._random.randbytes(8).hex())

        def release(now: Register) -> Register:
            return now.without_claim() if now.claim_id == claim_id else now

        def commit(now: Register) -> Register:
            if size_bytes > now.size_bytes and now.claim_id != claim_id:
                raise _ClaimLostError
            return replace(change(release(now)), size_bytes=size_bytes)

        register = await self._catalog.change(ref, claim)
        claim_id = register.claim_id if size_bytes > register.size_bytes else None
        try:
            if claim_id:
                await self.check(ref.key, size_bytes)
            return await self._catalog.change(ref, commit)
        except VolumeError:
            await self._catalog.change(ref, release)
            raise


def provisioned_bytes(registers: Collection[Register]) -> int:
    """Return how much of a quota some volumes use, including their claims."""
    counted = (register for register in registers if register.phase != Phase.DELETED)
    return sum(max(register.size_bytes, register.claimed_bytes) for register in counted)
