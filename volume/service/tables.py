"""Runs the volume service's transactions."""

from __future__ import annotations

from collections.abc import Callable
from typing import Concatenate, ParamSpec, TypeVar

import trio
from sqlalchemy import Connection

from atoll.sql import Database
from atoll.sql.runner import TransactionRunner
from atoll.sql.transaction import Caller
from atoll.world import World, wall_ms
from volume.errors import NoHostError
from volume.service import backends
from volume.service.scheduler import Backend
from volume.service.transaction import Transaction
from volume.settings import VolumeSettings

START_S = 30.0
"""For this long after the start, a request that needs a back end waits for its first report."""

P = ParamSpec("P")
T = TypeVar("T")


class VolumeRunner(TransactionRunner[Transaction]):
    """Runs the functions of `volume.service`, each in a transaction."""

    def __init__(
        self,
        database: Database,
        world: World,
        settings: VolumeSettings,
        excused_ms: Callable[[], int] = int,
    ) -> None:
        super().__init__(database)
        self._settings = settings
        self._world = world
        self.encrypts_by_default = False
        self.can_encrypt: Callable[[], bool] = bool
        self._excused_ms = excused_ms
        self._starting_until_s = trio.current_time() + START_S

    async def write(
        self,
        caller: Caller,
        function: Callable[Concatenate[Transaction, P], T],
        /,
        *args: P.args,
        **kwargs: P.kwargs,
    ) -> T:
        """Commit a function's changes. Soon after the start, wait for a back end if it needs one.

        On cancel: the changes may have been committed.
        """
        try:
            return await super().write(caller, function, *args, **kwargs)
        except NoHostError:
            if trio.current_time() > self._starting_until_s:
                raise
        with trio.move_on_at(self._starting_until_s):
            await self.until(_default_backend)
        return await super().write(caller, function, *args, **kwargs)

    def new_transaction(self, connection: Connection, caller: Caller) -> Transaction:
        """Return a transaction on a connection."""
        now_ms = wall_ms(self._world.clock)
        return Transaction(
            connection=connection,
            random=self._world.random,
            now_ms=now_ms,
            client_deadline_ms=now_ms + self._settings.client_deadline_s * 1000,
            over_subscription_ratio=self._settings.over_subscription_ratio,
            caller=caller,
            excused_ms=self._excused_ms(),
            encrypts_by_default=self.encrypts_by_default,
            can_encrypt=self.can_encrypt,
        )


def _default_backend(tx: Transaction) -> Backend | None:
    return next(
        (one for one in backends.by_name(tx).values() if one.is_default and one.is_up), None
    )
