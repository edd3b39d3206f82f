"""One host's side of live migrations.

The agent only transfers memory. The control process decides on which host the guest resumes.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field, replace

import trio

from atoll.failures import Failure
from atoll.log import get_logger
from compute.agent.listener import HostListener, connect_to_host
from compute.agent.plan import STOPPED
from compute.agent.steps import Steps
from compute.driver.interface import Driver, DriverError, Found, Phase
from compute.protocol.desired_state import Guest, Migration

DISCONNECT_DELAY_S = 3.0
"""A failed destination delays its disconnect, so that its error reaches control first."""

log = get_logger()


@dataclass(slots=True, eq=False)
class _Transfer:
    """The state of one live migration on this host."""

    migration: Migration
    scope: trio.CancelScope = field(default_factory=trio.CancelScope)
    is_busy: bool = False
    failure: str = ""


class LiveMigrations:
    """The incoming and outgoing live migrations of a host."""

    def __init__(
        self,
        driver: Driver,
        steps: Steps,
        listener: HostListener | None,
        changed: Callable[[], None],
    ) -> None:
        self._driver = driver
        self._steps = steps
        self._listener = listener
        self._changed = changed
        self._transfers: dict[str, _Transfer] = {}

    def failures(self) -> dict[str, str]:
        """Return the errors of failed migrations, by migration id."""
        return {
            transfer.migration.id: transfer.failure
            for transfer in self._transfers.values()
            if transfer.failure
        }

    def busy(self) -> set[str]:
        """Return the ids of the guests whose memory is being transferred."""
        return {id_ for id_, transfer in self._transfers.items() if transfer.is_busy}

    def to_report(self, guest_id: str, observed: Found) -> Found:
        """Return the state to report for a guest: `ARRIVED` once it has been fully received."""
        transfer = self._transfers.get(guest_id)
        if transfer is None or transfer.failure or observed.migration_id != transfer.migration.id:
            return observed
        return replace(observed, phase=Phase.ARRIVED) if observed.phase in STOPPED else observed

    def abort_or_force(self, guest_id: str, desired: Guest | None, nursery: trio.Nursery) -> None:
        """Abort or force a guest's running migration, if the desired state now demands that."""
        transfer, migration = self._transfers.get(guest_id), desired.migration if desired else None
        if transfer is None:
            return
        if migration is None or migration.id != transfer.migration.id:
            transfer.scope.cancel()
            if not transfer.is_busy:
                del self._transfers[guest_id]
        elif migration.destination and migration.is_forced and not transfer.migration.is_forced:
            transfer.migration = migration
            nursery.start_soon(self._force, guest_id)

    def start(
        self, guest: Guest, migration: Migration, observed: Found | None, nursery: trio.Nursery
    ) -> None:
        """Start sending or receiving a guest, unless this or an earlier agent process has."""
        has_arrived = observed is not None and observed.migration_id == migration.id
        has_left = (
            observed is not None and observed.phase is Phase.SENT and bool(migration.destination)
        )
        transfer = self._transfers.get(guest.id)
        if transfer is None:
            transfer = self._transfers[guest.id] = _Transfer(replace(migration, is_forced=False))
            if not (has_arrived or has_left):
                transfer.is_busy = True
                nursery.start_soon(self._run, guest, transfer)
        if observed and has_arrived and observed.phase in (Phase.DEAD, Phase.HALTED, Phase.BROKEN):
            self._fail(transfer, observed.reason or "the guest exited during the migration")

    async def _run(self, guest: Guest, transfer: _Transfer) -> None:
        listener, migration = self._listener, transfer.migration
        try:
            with transfer.scope:
                if listener is None:
                    self._fail(transfer, "this host has no listener for live migrations")
                elif address := migration.destination:
                    async with connect_to_host(
                        listener.world, listener.client_tls, address, migration.key
                    ) as stream:
                        await self._driver.send(guest.id, stream)
                else:
                    await self._receive(listener, guest, transfer)
        except DriverError as error:
            self._fail(transfer, str(error))
        except OSError as error:
            self._fail(transfer, f"the connection between the hosts failed: {error}")
        finally:
            transfer.is_busy = False
            self._changed()

    async def _receive(self, listener: HostListener, guest: Guest, transfer: _Transfer) -> None:
        async with listener.admit(transfer.migration.key) as stream:
            try:
                await self._steps.receive(guest, stream)
            except (DriverError, Failure) as error:
                self._fail(transfer, str(error))
                await trio.sleep(DISCONNECT_DELAY_S)

    async def _force(self, guest_id: str) -> None:
        with suppress(DriverError):  # the migration then fails too, and reports the reason
            await self._driver.pause(guest_id)

    def _fail(self, transfer: _Transfer, reason: str) -> None:
        if not transfer.failure:
            log.warning("a migration failed", migration=transfer.migration.id, reason=reason)
            transfer.failure = reason
            self._changed()
