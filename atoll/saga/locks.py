"""Locks between the control processes that share a database.

A lock is a leased row. A database's own session locks would each occupy a connection, and would
vanish unnoticed when the database restarts.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from dataclasses import dataclass
from typing import Final, NoReturn, TypeVar

import trio
from sqlalchemy import Connection, insert, select

from atoll.failures import UnavailableError
from atoll.fairness.limiter import urgently
from atoll.locks import Locks, NamedLocks
from atoll.saga.leases import Leases, LeaseTimers
from atoll.saga.model import locks
from atoll.sql import Database, DatabaseError
from atoll.sql.outbox import companion
from atoll.sql.rehearsal import rehearsal

LEASE_S: Final = 30.0
RENEWAL_S: Final = 5.0
RETRY_S: Final = 0.1
WAIT_S_MAX: Final = 120.0
_LEADER: Final = "leader"

T = TypeVar("T")


class SharedLocks:
    """One process's locks. With SQLite there is no other process, so they stay in memory."""

    def __init__(self, database: Database, holder: str) -> None:
        """`holder` identifies this process, and stays the same after a restart."""
        self._database = database
        self._leases = Leases(locks, holder, round(LEASE_S * 1000))
        self._timers = LeaseTimers(LEASE_S)
        self._local = Locks()
        self._leads_until_s = float("-inf")

    def family(self, prefix: str) -> NamedLocks:
        """Return the locks whose names start with a prefix, such as "ec2.network"."""
        return _Family(self, prefix) if self._database.is_shared else Locks()

    async def is_leader(self) -> bool:
        """Return whether this process runs the exclusive duties; it starts to if no other does."""
        await trio.lowlevel.checkpoint()
        started_s = trio.current_time()
        if not self._database.is_shared or started_s < self._leads_until_s:
            return True
        if is_acquired := await self._write(self._acquire, _LEADER):
            self._leads_until_s = started_s + LEASE_S
        return is_acquired

    async def run(self) -> NoReturn:
        """Renew the leases until cancelled."""
        while True:
            await trio.sleep(RENEWAL_S)
            started_s = trio.current_time()
            names = [*self._timers.keys, *([_LEADER] if started_s < self._leads_until_s else [])]
            with urgently(), suppress(DatabaseError):  # the leases outlast a short outage
                renewed = await self._database.write(self._renew, names) if names else []
                self._timers.extend(renewed, started_s)
                if _LEADER in renewed:
                    self._leads_until_s = started_s + LEASE_S

    @asynccontextmanager
    async def hold(self, name: str) -> AsyncIterator[None]:
        """Hold a lock while the block runs.

        Raises:
            UnavailableError: another process kept the lock for `WAIT_S_MAX`, or the lease expired.
                The block was then cancelled.
        """
        async with self._local[name]:
            try:
                with self._timers.limit(name, await self._wait(name)) as lease:
                    yield
            finally:
                with trio.move_on_after(RENEWAL_S, shield=True), suppress(DatabaseError):
                    await self._write(self._release, name)  # or else it expires
            if lease.cancelled_caught:
                raise UnavailableError("The database was unreachable for too long; try again.")

    async def _wait(self, name: str) -> float:
        """Acquire a lock, and return when its lease started at the earliest."""
        with trio.move_on_after(WAIT_S_MAX):
            while True:
                started_s = trio.current_time()
                if await self._write(self._acquire, name):
                    return started_s
                await trio.sleep(RETRY_S)
        raise UnavailableError(f"Another request has locked {name} for {WAIT_S_MAX:g} s.")

    async def _write(self, function: Callable[[Connection, str], T], name: str) -> T:
        """Commit even in a dry run, and without the audit record of the current request."""
        token = companion.set(None)
        try:
            with rehearsal(is_on=False):
                return await self._database.write(function, name)
        finally:
            companion.reset(token)

    def _acquire(self, connection: Connection, name: str) -> bool:
        if connection.scalar(select(locks.c.name).filter_by(name=name)):
            return self._leases.acquire(connection, locks.c.name == name)
        connection.execute(insert(locks).values(name=name, **self._leases.columns(connection)))
        return True

    def _renew(self, connection: Connection, names: list[str]) -> list[str]:
        return [name for name in names if self._leases.renew(connection, locks.c.name == name)]

    def _release(self, connection: Connection, name: str) -> None:
        self._leases.delete(connection, locks.c.name == name)


@dataclass(frozen=True, slots=True)
class _Family:
    shared: SharedLocks
    prefix: str

    def __getitem__(self, name: str) -> AbstractAsyncContextManager[None]:
        return self.shared.hold(f"{self.prefix}/{name}")
