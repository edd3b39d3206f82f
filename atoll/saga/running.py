"""Runs sagas, saves their progress before each step, and resumes those that a crash interrupted."""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any

import trio
from sqlalchemy import Connection, insert, select

from atoll.failures import Failure, TooManyError, UnavailableError
from atoll.invariant import invariant
from atoll.log import get_logger
from atoll.saga.declaration import Course, Facts, Progress, Saga
from atoll.saga.leases import Leases
from atoll.saga.model import sagas
from atoll.saga.queue import LeaseQueue
from atoll.sql import BusyError, Database
from atoll.world import World

STEP_DEADLINE_S = 60.0
RETRY_S = 1.0
_LEASE_MS = int(2 * STEP_DEADLINE_S * 1000)

log = get_logger()


class OngoingError(UnavailableError):
    """A step that cannot be undone has failed. It is retried until it succeeds."""


async def run_step(
    saga: Saga, progress: Progress, state: object, facts: Facts, *, deadline_s: float
) -> Facts:
    """Do or undo the next step of a saga, and return the facts that it adds.

    On cancel: the step may be half done.

    Raises:
        trio.TooSlowError: the step missed its deadline.
        Exception: whatever the step raises.
    """
    step = progress.next_step(saga)
    with trio.fail_after(deadline_s):
        if progress.course is Course.ON:
            return await step.do(state, facts) or {}
        if step.undo is not None:
            await step.undo(state, facts)
        return {}


@dataclass(frozen=True, slots=True)
class _Entry:
    """The row of a running saga; `cause` is the error that turned it back in this process."""

    id: str
    saga: Saga
    facts: Facts
    progress: Progress
    cause: Exception | None = None

    def columns(self) -> dict[str, object]:
        return {"name": self.saga.name, "facts": dict(self.facts), **self.progress.columns()}


async def _run_with_retries(entry: _Entry, state: object) -> Facts:
    """Run the next step. Overload is no reason to turn back, so retry it until the deadline."""
    with trio.fail_after(STEP_DEADLINE_S):
        while True:
            try:
                return await run_step(
                    entry.saga, entry.progress, state, entry.facts, deadline_s=math.inf
                )
            except (TooManyError, BusyError):
                await trio.sleep(RETRY_S)


class Sagas:
    """The sagas of all services."""

    def __init__(self, database: Database, world: World, holder: str) -> None:
        """Start without sagas.

        Args:
            database: contains the log of sagas.
            world: provides clock and random numbers.
            holder: identifies this process, and stays the same after a restart. Other processes
                leave its sagas alone until its lease expires.
        """
        self._database = database
        self._world = world
        self._leases = Leases(sagas, holder, _LEASE_MS)
        self._known: dict[str, tuple[Saga, Any]] = {}
        self._queue = LeaseQueue("saga", poll=self._poll, take=self._take, advance=self._advance)

    def know(self, saga: Saga, state: object) -> None:
        """Register a saga, so that it can be run and resumed.

        Args:
            saga: a service's saga.
            state: the first argument of each of its steps.
        """
        invariant(saga.name not in self._known, "a saga has a name of its own", name=saga.name)
        self._known[saga.name] = saga, state

    async def run(self, name: str, facts: Facts) -> Facts:
        """Perform all steps and return the final facts. On cancel: the saga is resumed later.

        Args:
            name: name of a registered saga.
            facts: the data for its first step.

        Raises:
            OngoingError: a step that cannot be undone has failed.
            Exception: the error of the failed step; all steps are undone, or will be.
        """
        id_ = self._world.random.randbytes(16).hex()
        entry = _Entry(id_, self._known[name][0], facts, Progress())

        def create(connection: Connection) -> _Entry:
            values = entry.columns() | self._leases.columns(connection)
            connection.execute(insert(sagas).values(id=id_, **values))
            return entry

        last = await self._queue.run(id_, lambda _id: self._database.write(create))
        return (last or entry).facts

    async def run_once(self) -> Mapping[str, int]:
        """Resume interrupted sagas; return how many there were, and how many of them have ended."""
        waiting, ended = await self._queue.waiting(), 0
        for id_ in waiting:
            try:
                ended += await self._queue.run(id_) is not None
            except Failure as failure:
                log.warning("cannot finish a saga; will retry", id=id_, reason=str(failure))
            except Exception as error:
                log.error("cannot finish a saga; will retry", error, id=id_)
        return {"left": len(waiting), "ended": ended}

    async def _poll(self) -> list[str]:
        is_known = sagas.c.name.in_(sorted(self._known))

        def find(connection: Connection) -> list[str]:
            query = select(sagas.c.id).where(is_known, self._leases.is_available(connection))
            return list(connection.scalars(query.order_by(sagas.c.id)))

        return await self._database.read(find)

    async def _take(self, id_: str) -> _Entry | None:
        def take(connection: Connection) -> _Entry | None:
            if not self._leases.acquire(connection, sagas.c.id == id_):
                return None
            row = connection.execute(select(sagas).filter_by(id=id_)).mappings().one()
            return _Entry(id_, self._known[row["name"]][0], row["facts"], Progress.from_row(row))

        return await self._database.write(take)

    async def _advance(self, entry: _Entry) -> _Entry | None:
        """Do or undo one step. Once all steps are undone, raise the error that caused it."""
        saga, before = entry.saga, entry.progress
        if before.is_over:
            if entry.cause is not None:
                raise entry.cause
            return None
        state = self._known[saga.name][1]
        try:
            added = await _run_with_retries(entry, state)
            entry = replace(entry, facts={**entry.facts, **added}, progress=before.succeeded(saga))
        except Exception as error:
            is_clean = isinstance(error, Failure) and not isinstance(error, UnavailableError)
            turned = before.failed(saga, is_clean=is_clean)
            if turned == before:  # it cannot turn back, so the step is retried later
                log.error("a step of a saga failed", error, saga=saga.name, id=entry.id)
                raise entry.cause or OngoingError(f"{saga.name} goes on later.") from error
            entry = replace(entry, progress=turned, cause=error)
        if not await self._database.write(self._save, entry):
            raise OngoingError(f"{saga.name} goes on elsewhere.")
        return entry

    def _save(self, connection: Connection, entry: _Entry) -> bool:
        """Store a saga's progress, or delete its row at the end; False if the lease was lost."""
        if entry.progress.is_over:
            return self._leases.delete(connection, sagas.c.id == entry.id)
        return self._leases.renew(connection, sagas.c.id == entry.id, **entry.columns())
