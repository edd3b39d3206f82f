"""One service's database: every call is a transaction in a worker thread, with a deadline."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from typing import TypeVar, TypeVarTuple, cast

import trio
from sqlalchemy import Connection, Engine

from atoll.fairness.limiter import FairLimiter, keeping_turn, urgently
from atoll.sql.engines import Engines
from atoll.sql.errors import BusyError, ClosedError, DatabaseError, RepeatError, translated_errors
from atoll.sql.journal import Committer
from atoll.sql.outbox import companion, work_and_notify
from atoll.sql.rehearsal import is_rehearsing, rehearse
from atoll.waits import Waiting
from atoll.world import World

TRIES_MAX = 20
GROUP_WAIT_S = 0.05
_RETRY_DELAY_S_MAX = 0.02

__all__ = ["BusyError", "ClosedError", "Database", "DatabaseError"]

T = TypeVar("T")
Arguments = TypeVarTuple("Arguments")


class Database:
    """Gives a service access to its tables.

    Attributes:
        is_shared: whether processes on other machines may write to it, too.
        on_notify: called whenever the outbox has new notifications.
    """

    def __init__(
        self,
        engines: Engines,
        world: World,
        *,
        connections: int,
        deadline_s: float,
        committer: Committer | None = None,
    ):
        """Take ownership of engines; see `atoll.sql.open_database`."""
        self.is_shared = engines.is_shared
        self.on_notify: Callable[[], None] = lambda: None
        self.clock = world.clock
        self._engines = engines
        self._world = world
        self._committer = committer
        self._group_members = trio.lowlevel.ParkingLot()
        self._deadline_s = deadline_s
        self._connections = connections
        self._is_closed = False
        self._readers = (FairLimiter(connections),)
        self._writers = (FairLimiter(1), *(self._readers if engines.is_shared else ()))

    async def read(self, work: Callable[[Connection, *Arguments], T], *arguments: *Arguments) -> T:
        """Return the result of `work` on a snapshot of the tables.

        On cancel: `work` finishes first.

        Raises:
            DatabaseError: the database cannot answer.
        """
        engine = self._engines.reader
        with Waiting("database"):
            return await self._run(self._readers, partial(_transact, engine, "", work, arguments))

    async def write(self, work: Callable[[Connection, *Arguments], T], *arguments: *Arguments) -> T:
        """Commit the changes that `work` makes and return its result; an exception rolls them back.

        On cancel: the transaction is committed or rolled back first.

        Args:
            work: must only use the connection, because it runs again if another transaction wins a
                conflict.
            arguments: further arguments of `work`.

        Raises:
            DatabaseError: the database cannot store the changes.
            InvalidError: a value does not fit into its column.
            RehearsedError: this is a dry run; see `atoll.sql.rehearsal`.
        """
        if is_rehearsing.get():
            work = cast("Callable[[Connection, *Arguments], T]", partial(rehearse, work))
        beside = companion.get()
        held = () if beside is None or beside.place or beside.is_over else (beside,)
        for one in held:
            one.place = self
        try:
            result, has_notified = await self._commit(
                lambda connection: work_and_notify(connection, self._world, held, work, arguments)
            )
        except BaseException:
            for one in held:
                one.place = None
            raise
        if has_notified:
            self.on_notify()
        return result

    async def wait_for_group(self) -> None:
        """Wait briefly for another write, so that bookkeeping shares its entry of the commit log.

        An entry of its own would delay a client's next request. Without a log this does not wait.
        """
        if self._committer is not None and self._committer.is_on:
            with trio.move_on_after(GROUP_WAIT_S):
                await self._group_members.park()

    async def aclose(self) -> None:
        """Close all connections, once transactions under way have ended. None begins any more."""
        self._is_closed = True
        turns = (self._writers[0], *self._readers * self._connections)
        with trio.CancelScope(shield=True), ExitStack() as held:
            with trio.move_on_after(self._deadline_s):
                for turn in turns:
                    held.enter_context(await turn.acquire())
            await self._world.threads.run(self._engines.dispose)

    async def _commit(self, function: Callable[[Connection], T]) -> T:
        engines, committer = self._engines, self._committer

        def check_log_is_off() -> None:
            if committer is not None and committer.is_on:
                raise _LogStartedError

        def unlogged(connection: Connection) -> T:
            check_log_is_off()  # the check that counts, because the file is locked now
            return function(connection)

        def transact() -> T:
            check_log_is_off()  # or it would wait for the connection of a group
            return _transact(engines.writer, engines.wait_for_writers, unlogged, ())

        with suppress(_LogStartedError):
            check_log_is_off()
            with Waiting("database"):
                return await self._run(self._writers, transact)
        if self._is_closed:
            raise ClosedError("the database is closed")
        self._group_members.unpark_all()
        with keeping_turn():
            with Waiting("database"):
                return await cast(Committer, committer).write(function)

    async def _run(self, turns: Sequence[FairLimiter], transact: Callable[[], T]) -> T:
        with keeping_turn(), ExitStack() as held:
            try:
                with trio.fail_after(self._deadline_s):
                    held.enter_context(await turns[0].acquire())
                    for turn in turns[1:]:
                        with urgently():  # all other writers wait for this one
                            held.enter_context(await turn.acquire())
            except trio.TooSlowError as error:
                raise BusyError(f"no turn within {self._deadline_s:g} s") from error
            if self._is_closed:  # a new connection would be closed by nobody
                raise ClosedError("the database is closed")
            for _ in range(TRIES_MAX):
                try:
                    return await self._world.threads.run(transact)
                except RepeatError:
                    await trio.sleep(self._world.random.random() * _RETRY_DELAY_S_MAX)
        raise BusyError(f"lost {TRIES_MAX} races against other transactions")


class _LogStartedError(Exception):
    """The commit log started while a transaction waited for its turn."""


def _transact(
    engine: Engine,
    first: str,
    work: Callable[[Connection, *Arguments], T],
    arguments: tuple[*Arguments],
) -> T:
    with translated_errors(), engine.begin() as connection:
        if first:
            connection.exec_driver_sql(first)
        return work(connection, *arguments)
