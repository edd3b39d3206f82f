"""This host's half of live migrations. It moves memory; control says where a guest goes on."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field, replace

import trio

from atoll.failures import Failure
from atoll.log import get_logger
from compute.agent.listener import Door, knock
from compute.agent.plan import STOPPED
from compute.agent.steps import Steps
from compute.driver.interface import Driver, DriverError, Found, Phase
from compute.protocol.desired_state import Guest, Migration

LAST_WORD_S = 3.0
"""A destination that failed hangs up so much later: control is to hear its reason first."""

log = get_logger()


@dataclass(slots=True, eq=False)
class _Move:
    """A migration as far as it has come."""

    migration: Migration
    scope: trio.CancelScope = field(default_factory=trio.CancelScope)
    is_busy: bool = False
    failure: str = ""


class Moves:
    """The guests that leave a host or come to it."""

    def __init__(
        self, driver: Driver, steps: Steps, door: Door | None, changed: Callable[[], None]
    ) -> None:
        self._driver = driver
        self._steps = steps
        self._door = door
        self._changed = changed
        self._moves: dict[str, _Move] = {}

    def failures(self) -> dict[str, str]:
        """Return why migrations failed, by their ids."""
        return {one.migration.id: one.failure for one in self._moves.values() if one.failure}

    def busy(self) -> set[str]:
        """Return the guests whose memory is on its way."""
        return {id_ for id_, move in self._moves.items() if move.is_busy}

    def told(self, guest_id: str, found: Found) -> Found:
        """Return how a guest is, as control is to hear it."""
        move = self._moves.get(guest_id)
        if move is None or move.failure or found.migration_id != move.migration.id:
            return found
        return replace(found, phase=Phase.ARRIVED) if found.phase in STOPPED else found

    def steer(self, guest_id: str, wanted: Guest | None, nursery: trio.Nursery) -> None:
        """Break a migration off or force it, if that is wanted by now."""
        move, migration = self._moves.get(guest_id), wanted.migration if wanted else None
        if move is None:
            return
        if migration is None or migration.id != move.migration.id:
            move.scope.cancel()
            if not move.is_busy:
                del self._moves[guest_id]
        elif migration.destination and migration.is_forced and not move.migration.is_forced:
            move.migration = migration
            nursery.start_soon(self._force, guest_id)

    def follow(
        self, guest: Guest, migration: Migration, found: Found | None, nursery: trio.Nursery
    ) -> None:
        """Do this host's part of a migration once, unless an agent before us did."""
        has_come = found is not None and found.migration_id == migration.id
        has_left = found is not None and found.phase is Phase.SENT and bool(migration.destination)
        move = self._moves.get(guest.id)
        if move is None:
            move = self._moves[guest.id] = _Move(replace(migration, is_forced=False))
            if not (has_come or has_left):
                move.is_busy = True
                nursery.start_soon(self._run, guest, move)
        if found and has_come and found.phase in (Phase.DEAD, Phase.HALTED, Phase.BROKEN):
            self._fail(move, found.reason or "the guest ended on its way")

    async def _run(self, guest: Guest, move: _Move) -> None:
        door, migration = self._door, move.migration
        try:
            with move.scope:
                if door is None:
                    self._fail(move, "this host does not reach others")
                elif address := migration.destination:
                    async with knock(door.world, door.client_tls, address, migration.key) as stream:
                        await self._driver.send(guest.id, stream)
                else:
                    await self._receive(door, guest, move)
        except DriverError as error:
            self._fail(move, str(error))
        except OSError as error:
            self._fail(move, f"the hosts do not reach each other: {error}")
        finally:
            move.is_busy = False
            self._changed()

    async def _receive(self, door: Door, guest: Guest, move: _Move) -> None:
        async with door.admit(move.migration.key) as stream:
            try:
                await self._steps.receive(guest, stream)
            except (DriverError, Failure) as error:
                self._fail(move, str(error))
                await trio.sleep(LAST_WORD_S)

    async def _force(self, guest_id: str) -> None:
        with suppress(DriverError):  # then the migration fails, too, and says why
            await self._driver.pause(guest_id)

    def _fail(self, move: _Move, reason: str) -> None:
        if not move.failure:
            log.warning("a migration failed", migration=move.migration.id, reason=reason)
            move.failure = reason
            self._changed()
