"""What a service receives when it is opened."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TypeVar

import trio

from atoll.bus import Bus
from atoll.catalog import CatalogEndpoint, NodeUrls
from atoll.config import Config
from atoll.errors import RefusedError
from atoll.exposures import ExposureSource
from atoll.locks import Locks, NamedLocks
from atoll.object_store import ObjectStore
from atoll.reconciler import Duties
from atoll.saga import Sagas
from atoll.sql import Database
from atoll.web.operations import Operations
from atoll.world import World

T = TypeVar("T")


async def _count_nothing() -> Mapping[str, Mapping[str, int]]:
    await trio.lowlevel.checkpoint()
    return {}


def _local_locks(_family: str) -> NamedLocks:
    return Locks()


@dataclass(frozen=True, slots=True, kw_only=True)
class ServiceContext:
    """Everything that the cloud provides to a service.

    Attributes:
        config: the settings of the cloud.
        data: the data folder.
        world: provides clock, random numbers, disk, network and threads.
        urls: name of a service → its URL, such as "http://host:5000/identity"; "storage" is the
            store's APIs.
        epoch: the epoch of the tables. It grows with each restore, so messages to agents carry it.
        bus: connects to agents and to listeners of notifications.
        duties: runs background work of services.
        sagas: runs changes of several steps.
        store: the object store, for objects of services and of projects.
        others: name → state of the services opened before this one; see `service`.
        operations: those of all services, for work that is done in a user's name.
        stopping: set when the services stop or move to another node; endless answers end then.
        catalog: the catalogue entries of the store and of all services.
        quotas: type of a service → the quotas that it declares.
        purge: deletes a project's data, given its id: first in the services after this one, in
            reverse order, then in the store. It may be repeated.
        count_resources: returns project id → meter → amount, for the `counts` of all services.
        tables: this service's database, if it declares a schema.
        holder: this process's name in leases, which stays the same after a restart.
        locks: returns a family of locks that exclude all control processes, given its name.
        excused_ms: returns how much of an agent's silence is due to the broker or the database.
        node_urls: `Host` header → addresses of each other node that forwards to this one; it grows.
        has_moving_url: whether URLs that were stored earlier may name another node than `urls`.
        has_slept: whether the services only resume, after their process exited while unused.
        save_tables: returns once the store has this service's commits, even without a commit log.
        exposures: a service appends what lists the credentials that a key rotation keeps.
    """

    config: Config
    data: Path
    world: World
    urls: Mapping[str, str]
    epoch: int
    bus: Bus
    duties: Duties
    sagas: Sagas
    store: ObjectStore
    others: Mapping[str, object]
    operations: Operations
    stopping: trio.Event
    catalog: Sequence[CatalogEndpoint]
    quotas: Mapping[str, Mapping[str, int]]
    purge: Callable[[str], Awaitable[None]]
    tables: Database | None = None
    count_resources: Callable[[], Awaitable[Mapping[str, Mapping[str, int]]]] = _count_nothing
    holder: str = ""
    locks: Callable[[str], NamedLocks] = _local_locks
    excused_ms: Callable[[], int] = int
    node_urls: Mapping[str, NodeUrls] = field(default_factory=dict)
    has_moving_url: bool = False
    has_slept: bool = False
    save_tables: Callable[[], Awaitable[None]] = trio.lowlevel.checkpoint
    exposures: list[ExposureSource] = field(default_factory=list)

    @property
    def database(self) -> Database:
        """The service's database.

        Raises:
            LookupError: the service declares no schema.
        """
        if self.tables is None:
            raise LookupError("a service with a database declares its schema")
        return self.tables

    def service(self, kind: type[T]) -> T:
        """Return the state of an earlier service, by its type: `context.service(Identity)`.

        Raises:
            RefusedError: no service with such a state runs.
        """
        for opened in self.others.values():
            if isinstance(opened, kind):
                return opened
        raise RefusedError(
            f"a service needs {kind.__name__}, which does not run; see control.services"
        )
