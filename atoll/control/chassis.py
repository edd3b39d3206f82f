"""The chassis of the running services: bus, store, audit log, sagas and background duties."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager, nullcontext
from dataclasses import dataclass, field

import trio

from atoll.agent.contact import Contact
from atoll.audit import Audit
from atoll.bus import Bus, BusSettings, open_bus
from atoll.catalog import CatalogEntry, NodeUrls
from atoll.control.agents import host_name
from atoll.control.commit_log import ActiveLog, CommitLog
from atoll.control.epoch import is_first, read_epoch
from atoll.object_store import ObjectStore, StoreDeclaration
from atoll.outbox import deliver_outbox
from atoll.reconciler import Duties
from atoll.registry import load, load_registry
from atoll.roles import RoleContext
from atoll.saga import Sagas
from atoll.saga.locks import SharedLocks
from atoll.saga.model import SCHEMA
from atoll.sql import DatabaseSettings, open_database
from atoll.world import wall_s

SAGA_INTERVAL_S = 30.0
COMMIT_LOG_INTERVAL_S = 1.0


@dataclass(frozen=True, slots=True)
class Standby:
    """What a node of a cluster keeps open while the services close and open again.

    Attributes:
        node_urls: see `atoll.web.ServiceContext`.
        paused_s: for how long the services have run nowhere.
    """

    store: ObjectStore
    log: CommitLog
    node_urls: Mapping[str, NodeUrls]
    paused_s: float


@dataclass(frozen=True, slots=True)
class Chassis:
    """What all services share.

    Attributes:
        epoch: the epoch of the tables; see `atoll.control.epoch`.
        is_first_epoch: whether the tables were never restored from a copy.
        bus: connects services with each other and with agents.
        audit: records every change.
        duties: background work, which starts once all services are open.
        sagas: changes of several steps.
        store: the object store, for objects of services and of projects.
        store_entries: the store's entries in the catalogue.
        store_public_url: the store's URL for clients outside the cloud; empty if not configured.
        holder: this process's name in leases.
        locks: exclude the other control processes.
        contact: notices outages of an external broker or database.
        commit_log: makes commits durable in the store, in a cluster of several nodes.
        node_urls: see `atoll.web.ServiceContext`.
    """

    epoch: int
    is_first_epoch: bool
    bus: Bus
    audit: Audit
    duties: Duties
    sagas: Sagas
    store: ObjectStore
    store_entries: Sequence[CatalogEntry]
    store_public_url: str
    holder: str
    locks: SharedLocks
    contact: Contact
    commit_log: ActiveLog
    node_urls: Mapping[str, NodeUrls] = field(default_factory=dict)


@asynccontextmanager
async def open_chassis(
    context: RoleContext, standby: Standby | None = None
) -> AsyncIterator[Chassis]:
    """Open the chassis. Sagas that a crash interrupted continue once all services are open.

    Raises:
        RefusedError: the log of sagas was written by a newer version of this program.
        DatabaseError: the database cannot be reached.
    """
    config, data, world = context.config, context.data, context.world
    # SQLite has one process at a time, whose successor on any node need not wait for its leases.
    holder = f"{host_name(config)}:{data}"[:255] if config[DatabaseSettings].url else "control"
    declared: StoreDeclaration = load(load_registry(context.registry).STORE)

    def commits(store: ObjectStore) -> CommitLog:
        return standby.log if standby else CommitLog(store, config, data, world)

    async with (
        open_bus(config[BusSettings], world) as bus,
        nullcontext(standby.store) if standby else declared.open(world, data, config) as store,
        commits(store).activate() as commit_log,
        open_database(SCHEMA, config[DatabaseSettings], data, world, commit_log) as database,
        trio.open_nursery() as nursery,
    ):
        epoch = await database.write(read_epoch, int(wall_s(world.clock)))
        locks = SharedLocks(database, holder)
        audit, duties = Audit(bus, database, world.clock), Duties(world, locks.is_leader)
        sagas = Sagas(database, world, holder)
        duties.add("sagas", sagas.run_once, interval_s=SAGA_INTERVAL_S)
        duties.add("commit_log", commit_log.run_once, interval_s=COMMIT_LOG_INTERVAL_S)
        deliver_outbox(duties, "audit", database, bus)
        nursery.start_soon(audit.run)
        if database.is_shared:
            nursery.start_soon(locks.run)
        contact = Contact(world.clock.monotonic_s)
        if standby:
            contact.record_pause(standby.paused_s)
        if database.is_shared or config[BusSettings].url:
            nursery.start_soon(contact.run, bus, database, holder)
        yield Chassis(
            epoch,
            await database.read(is_first),
            bus,
            audit,
            duties,
            sagas,
            store,
            declared.catalog,
            declared.public_url(config),
            holder,
            locks,
            contact,
            commit_log,
            node_urls=standby.node_urls if standby else {},
        )
        nursery.cancel_scope.cancel()
