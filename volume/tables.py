"""Transactions on the tables of volumes, and waiting for what they come to say."""

from __future__ import annotations

from collections.abc import Callable
from typing import Concatenate, ParamSpec, TypeVar

import trio
from sqlalchemy import Connection

from atoll.sql import Database
from atoll.world import World, wall_ms
from volume.errors import NoHostError
from volume.scheduler import Backend
from volume.service import backends
from volume.service.work import ITSELF, Caller, Work
from volume.settings import VolumeSettings

LOOK_S = 1.0
"""After which a change is noticed that another control process was told of."""
START_S = 30.0
"""For so long after the start, what needs a back end waits for the first report of one."""

P = ParamSpec("P")
T = TypeVar("T")


class Tables:
    """Runs the functions of `volume.service`, each in a transaction."""

    def __init__(self, database: Database, world: World, settings: VolumeSettings) -> None:
        self._settings = settings
        self._database = database
        self._world = world
        self._starting_until_s = trio.current_time() + START_S
        self._change = trio.Event()

    async def read(
        self,
        caller: Caller,
        function: Callable[Concatenate[Work, P], T],
        *args: P.args,
        **kwargs: P.kwargs,
    ) -> T:
        """Return what a function finds."""

        def work(connection: Connection) -> T:
            return function(self._work(connection, caller), *args, **kwargs)

        return await self._database.read(work)

    async def write(
        self,
        caller: Caller,
        function: Callable[Concatenate[Work, P], T],
        *args: P.args,
        **kwargs: P.kwargs,
    ) -> T:
        """Commit what a function does, and return its result. On cancel: it may have happened."""

        def work(connection: Connection) -> T:
            transaction = self._work(connection, caller)
            result = function(transaction, *args, **kwargs)
            transaction.finish()
            return result

        try:
            result = await self._database.write(work)
        except NoHostError:
            if trio.current_time() > self._starting_until_s:
                raise
            with trio.move_on_at(self._starting_until_s):
                await self.until(_default_backend)
            result = await self._database.write(work)
        self._change.set()
        self._change = trio.Event()
        return result

    async def until(self, function: Callable[[Work], T | None]) -> T:
        """Return what a function finds, as soon as that is anything; cancel it at a deadline."""
        while True:
            change = self._change
            found = await self.read(ITSELF, function)
            if found is not None:
                return found
            with trio.move_on_after(LOOK_S):
                await change.wait()

    def _work(self, connection: Connection, caller: Caller) -> Work:
        now_ms = wall_ms(self._world.clock)
        return Work(
            connection=connection,
            random=self._world.random,
            now_ms=now_ms,
            client_deadline_ms=now_ms + self._settings.client_deadline_s * 1000,
            caller=caller,
        )


def _default_backend(work: Work) -> Backend | None:
    return next(
        (one for one in backends.known(work).values() if one.is_default and one.is_up), None
    )
