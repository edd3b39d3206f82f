"""Commits a database's waiting transactions together, after the commit log has their changes.

1. Each transaction runs in a savepoint of one SQLite transaction, which readers do not see.
2. The changed rows are appended to the log.
3. SQLite commits them, together with their position in the log.
4. The callers get their results. Errors wait as well, because they may reveal an earlier change.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Sequence
from contextvars import copy_context
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, TypeVar, cast

import trio
from sqlalchemy import Connection, Engine

from atoll.fairness.limiter import current_tenant
from atoll.fairness.shares import Shares
from atoll.sql.changes import (
    LogPosition,
    RowRecorder,
    SqlStatement,
    create_position_table,
    store_position,
)
from atoll.sql.errors import BusyError, ClosedError, DatabaseError, translated_errors
from atoll.sql.journal import Journal, commit_statements
from atoll.world import Threads

GROUP_S_MAX = 0.02
"""How long a group accepts further transactions while commits are fast.

If the previous commit took longer than this, the group accepts them for as long as that commit
took, up to a tenth of the deadline. Without that, a slow machine would commit them one by one just
when they pile up. A group never waits for a transaction to arrive.
"""
_RECORDER = "recorder"

T = TypeVar("T")


class RecordedTransaction:
    """A SQLite transaction whose changes are recorded. All methods block.

    Attributes:
        statements: the changes so far.
    """

    def __init__(self, engine: Engine) -> None:
        self.statements: list[SqlStatement] = []
        self._engine = engine
        self._connection: Connection | None = None

    @property
    def is_open(self) -> bool:
        """Whether it must be closed."""
        return self._connection is not None

    def run(self, function: Callable[[Connection], T]) -> tuple[T | None, Exception | None]:
        """Return a function's result, or else its error; then its changes are rolled back.

        Raises:
            DatabaseError: the whole transaction is lost.
        """
        with translated_errors():
            connection = self._connection or self._start()
            driver = _driver(connection)
            driver.execute("SAVEPOINT member")
            try:
                with translated_errors():
                    result = function(connection)
                    self.statements += connection.info[_RECORDER].collect()
            except Exception as error:
                if connection.invalidated or not driver.in_transaction:
                    raise DatabaseError(str(error)) from error
                driver.execute("ROLLBACK TO member")
                return None, error
            return result, None

    def commit(self, position: LogPosition | None) -> None:
        """Commit and close. Without a position, the changes are not in the log."""
        connection = cast(Connection, self._connection)
        with translated_errors():
            driver = _driver(connection)
            driver.set_progress_handler(None, 0)  # the log may have taken longer than its deadline
            if position is not None:
                store_position(driver, position)
            connection.commit()
        self.statements = []
        self.close()

    def close(self) -> None:
        """Roll back what is not committed."""
        connection, self._connection = self._connection, None
        if connection is not None:
            if self.statements:  # it may have outlasted its pool, which would never close it
                connection.invalidate()
            connection.close()

    def _start(self) -> Connection:
        connection = self._connection = self._engine.connect()
        if _RECORDER not in connection.info:
            driver = _driver(connection)
            driver.set_progress_handler(None, 0)
            create_position_table(driver)
            connection.info[_RECORDER] = RowRecorder(driver)
        connection.begin()
        connection.info[_RECORDER].start()
        return connection


def _driver(connection: Connection) -> sqlite3.Connection:
    return cast(sqlite3.Connection, connection.connection.driver_connection)


@dataclass(slots=True, eq=False)
class _Member:
    """One transaction of a group."""

    function: Callable[[Connection], Any]
    is_started: trio.Event = field(default_factory=trio.Event)
    is_done: trio.Event = field(default_factory=trio.Event)
    result: Any = None
    error: Exception | None = None


class GroupCommitter:
    """The `atoll.sql.journal.Committer` of the process that writes the log."""

    def __init__(
        self, journal: Journal, engine: Engine, file: Path, threads: Threads, deadline_s: float
    ) -> None:
        self._journal = journal
        self._engine = engine
        self._file = file
        self._threads = threads
        self._deadline_s = deadline_s
        self._waiting: Shares[_Member] = Shares(1)
        self._is_running = False
        self._last_commit_s = 0.0

    @property
    def is_on(self) -> bool:
        """Whether the folder follows the log."""
        return self._journal.is_on

    async def migrate(self, statements: Sequence[SqlStatement]) -> None:
        """Commit the statements of a migration."""
        async with self._journal.turn(self._file):
            await commit_statements(self._journal, self._threads, self._file, statements)

    async def write(self, function: Callable[[Connection], T]) -> T:
        """Run a transaction. On cancel: one that has started ends first, within the deadline."""
        await trio.lowlevel.checkpoint_if_cancelled()
        if not self._is_running:
            self._journal.start_soon(self._run)
            self._is_running = True
        context = copy_context()
        member = _Member(lambda connection: context.run(function, connection))
        self._waiting.push(current_tenant(), member)
        try:
            with trio.fail_after(self._deadline_s):
                await member.is_started.wait()
        except (trio.TooSlowError, trio.Cancelled) as error:
            if not member.is_started.is_set():
                self._waiting.discard(current_tenant(), member)
                if isinstance(error, trio.Cancelled):
                    raise
                raise BusyError(f"no turn within {self._deadline_s:g} s") from error
        with trio.move_on_after(self._deadline_s, shield=True):
            await member.is_done.wait()
        if not member.is_done.is_set():
            raise DatabaseError(
                f"the store did not confirm the commit within {self._deadline_s:g} s; "
                "it may still take effect"
            )
        if member.error is not None:
            await trio.lowlevel.checkpoint_if_cancelled()  # as when the whole term is cancelled
            raise member.error
        return cast(T, member.result)

    async def _run(self) -> None:
        try:
            while self._waiting.queues:
                async with self._journal.turn(self._file):
                    await self._commit_group()
        finally:
            self._is_running = False
            while member := self._waiting.pop():
                member.error = ClosedError("the commit log has ended")
                member.is_started.set()
                member.is_done.set()

    async def _commit_group(self) -> None:
        tx, members = RecordedTransaction(self._engine), []
        failure: str | None = "the commit log has ended; the commit may still take effect"
        group_s = max(GROUP_S_MAX, min(self._last_commit_s, self._deadline_s / 10))
        until = trio.current_time() + group_s
        try:
            while trio.current_time() <= until and (member := self._waiting.pop()):
                members.append(member)
                member.is_started.set()
                member.result, member.error = await self._threads.run(tx.run, member.function)
            if tx.statements:
                started = trio.current_time()
                async with self._journal.append(self._file, tx.statements) as position:
                    await self._threads.run(tx.commit, position)
                self._last_commit_s = trio.current_time() - started
            failure = None
        except DatabaseError as error:
            failure = str(error)
        finally:
            if tx.is_open:
                with trio.move_on_after(self._deadline_s, shield=True):
                    await self._threads.run(tx.close)
            for member in members:
                if failure is not None:
                    member.error = DatabaseError(failure)
                member.is_done.set()
