"""Runs a service's functions, each in a `Transaction`, and waits for changes."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Concatenate, Final, Generic, Literal, ParamSpec, TypeVar

import trio
from sqlalchemy import Connection

from atoll.sql.database import Database
from atoll.sql.transaction import SYSTEM, Caller, Transaction

POLL_S: Final = 1.0
"""How often `until` polls, because another control process's commits do not wake it."""

P = ParamSpec("P")
T = TypeVar("T")
TransactionT = TypeVar("TransactionT", bound=Transaction)


class TransactionRunner(ABC, Generic[TransactionT]):
    """Base class of a service's facade."""

    def __init__(self, database: Database) -> None:
        self.database = database
        self._waiters: dict[trio.Event, str] = {}

    @abstractmethod
    def new_transaction(self, connection: Connection, caller: Caller) -> TransactionT:
        """Return the service's transaction on a connection. Runs in a worker thread."""

    def committed(self, tx: TransactionT) -> None:
        """Hook that runs in the event loop after a commit. The connection is closed by then."""

    async def read(
        self,
        caller: Caller,
        function: Callable[Concatenate[TransactionT, P], T],
        /,
        *args: P.args,
        **kwargs: P.kwargs,
    ) -> T:
        """Run a function on a snapshot of the tables, and return its result."""

        def run(connection: Connection) -> T:
            return function(self.new_transaction(connection, caller), *args, **kwargs)

        return await self.database.read(run)

    async def write(
        self,
        caller: Caller,
        function: Callable[Concatenate[TransactionT, P], T],
        /,
        *args: P.args,
        **kwargs: P.kwargs,
    ) -> T:
        """Run a function, commit its changes, and return its result.

        On cancel: the changes may have been committed.
        """

        def run(connection: Connection) -> tuple[TransactionT, T]:
            tx = self.new_transaction(connection, caller)
            result = function(tx, *args, **kwargs)
            tx.finish()
            return tx, result

        tx, result = await self.database.write(run)
        for event, key in self._waiters.items():
            if not key or key in tx.changed:
                event.set()
        self.committed(tx)
        return result

    async def until(
        self,
        function: Callable[[TransactionT], T | Literal[False] | None],
        *,
        about: str = "",
        poll_s: float = POLL_S,
    ) -> T:
        """Repeat a read as `SYSTEM` until its result is neither None nor False, and return that.

        The caller sets the deadline, with a cancel scope.

        Args:
            function: the read.
            about: repeat only after commits with this key in `Transaction.changed`, instead of
                after every commit.
            poll_s: repeat after this time in any case.
        """
        while True:
            commit = trio.Event()
            self._waiters[commit] = about  # before the read, so that no commit is missed
            try:
                result = await self.read(SYSTEM, function)
                if result is not None and result is not False:
                    return result
                with trio.move_on_after(poll_s):
                    await commit.wait()
            finally:
                del self._waiters[commit]
