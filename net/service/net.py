"""The networks of a cloud, as its API, its agents and other services use them."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Concatenate, ParamSpec, TypeVar

import trio
from sqlalchemy import Connection

from atoll.sealer import Sealer
from atoll.sql import notify
from atoll.web import ServiceContext
from identity.service.identity import Identity
from net.service.hosts.delivery import commit_changes, is_pending
from net.service.work import Work

CHANGED = "net.changed"
PATIENCE_S, LOOK_S = 5.0, 0.05

P = ParamSpec("P")
T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class Caller:
    """For whom something is done.

    Attributes:
        project_id: empty for the cloud itself.
        is_admin: whether they see and change what belongs to others.
        quotas: how much of each resource the project may have.
    """

    project_id: str = ""
    is_admin: bool = True
    quotas: Mapping[str, int] | None = None


ITSELF = Caller()
"""The cloud, which may do everything."""


class Net:
    """The networks of a cloud.

    Attributes:
        cloud: its id.
        database: their tables.
        epoch: of the tables, which is higher after each restore.
        identity: knows projects and their quotas.
        bus: leads to the compute service.
        lack: why there can be no networks here; empty where there can.
        store: has the certificates that projects give their load balancers.
        heard: hosts → when this process last heard of each, by trio's clock.
    """

    def __init__(
        self, cloud: str, secret: bytes, context: ServiceContext, identity: Identity, lack: str
    ) -> None:
        self.cloud = cloud
        self.epoch = context.epoch
        self.database = context.database
        self.identity = identity
        self.bus = context.bus
        self.lack = lack
        self.store = context.store
        self.heard: dict[str, float] = {}
        self._world = context.world
        self._sealer = Sealer(secret, "atoll load balancer certificates 1", context.world.random)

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

        return await self.database.read(work)

    async def write(
        self,
        caller: Caller,
        function: Callable[Concatenate[Work, P], T],
        *args: P.args,
        **kwargs: P.kwargs,
    ) -> T:
        """Commit what a function does, wake the hosts that it matters to, and return its result.

        On cancel: it may have happened.
        """

        def work(connection: Connection) -> T:
            transaction = self._work(connection, caller)
            result = function(transaction, *args, **kwargs)
            commit_changes(transaction)
            if transaction.woken:
                notify(connection, CHANGED, {"hosts": sorted(transaction.woken)})
            return result

        return await self.database.write(work)

    async def wait_for_hosts(self, id_: str) -> None:
        """Wait until hosts have a router or network as it is now, but not for one that is late."""
        with trio.move_on_after(PATIENCE_S):
            while await self.read(ITSELF, is_pending, id_):
                await trio.sleep(LOOK_S)

    def _work(self, connection: Connection, caller: Caller) -> Work:
        return Work(
            connection=connection,
            random=self._world.random,
            now_s=self._world.clock.wall_ns() / 1e9,
            epoch=self.epoch,
            sealer=self._sealer,
            project_id=caller.project_id,
            is_admin=caller.is_admin,
            quotas=caller.quotas or {},
        )
