"""Keeps commands from making and removing backups at the same time.

    making/ID       a command is making a backup
    removing/ID     a command is removing one

A command stores its lease first, and then looks for leases of the other kind. That spares a long
backup from being aborted by a removal. Safety rests on `storage.volume.backup_fence` instead,
except against releases before 0.5.0, which know only these leases.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import Final

import trio

from atoll.errors import OperatorError
from atoll.object_store import Account, once
from atoll.world import World, wall_s
from storage.model.reserved import VOLUME_BACKUPS

MAKING: Final = "making/"
REMOVING: Final = "removing/"
RENEW_S: Final = 5.0
LEASE_S: Final = 60.0
STALE_S: Final = 2 * LEASE_S
"""The age at which others disregard a lease. The difference allows for clocks and late calls."""
RELEASE_S_MAX: Final = 10.0

Renew = Callable[[], Awaitable[None]]
"""Renews a lease if that is due; raises OperatorError if it has expired."""


@asynccontextmanager
async def hold_lease(account: Account, world: World, kind: str) -> AsyncIterator[Renew]:
    """Hold a lease for `MAKING` or `REMOVING`; raises OperatorError if the other kind is held."""
    name, other = kind + world.random.randbytes(8).hex(), REMOVING if kind == MAKING else MAKING
    renewed_s = wall_s(clock := world.clock)

    async def renew() -> None:
        nonlocal renewed_s
        if abs((now_s := wall_s(clock)) - renewed_s) > RENEW_S:
            await account.write(VOLUME_BACKUPS, name, once(b"-"))
            if wall_s(clock) - renewed_s > LEASE_S:
                raise OperatorError(f"the command stood still for {LEASE_S:g} s; run it again")
            renewed_s = now_s

    try:
        await account.write(VOLUME_BACKUPS, name, once(b"-"))
        time, after = await account.cluster_time(), ""
        while page := await account.list(VOLUME_BACKUPS, prefix=other, after=after):
            for lease in page:
                if not time.is_older(lease.modified_s, STALE_S):
                    raise OperatorError(
                        f"another command is {other[:-1]} backups, or was killed in the last "
                        f"{STALE_S:g} s; try again later"
                    )
                await account.delete(VOLUME_BACKUPS, lease.name)
            after = page[-1].name
        yield renew
    finally:
        with trio.move_on_after(RELEASE_S_MAX, shield=True):
            await account.delete(VOLUME_BACKUPS, name)
