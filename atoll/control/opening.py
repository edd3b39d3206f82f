"""Opens the services of a cloud, one after the other."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from typing import Any

import trio
from sqlalchemy import Connection, Executable
from starlette.requests import Request

from atoll.bus import Body, Message
from atoll.catalog import CatalogEndpoint
from atoll.config import Config, ServerSettings
from atoll.control.addresses import (
    STORE,
    origin_of,
    url_of_administrators,
    url_of_services,
)
from atoll.control.backups.write_through import WriteThrough
from atoll.control.chassis import Chassis
from atoll.control.location import has_moving_url
from atoll.control.settings import ControlSettings
from atoll.data_folder import DataFolder
from atoll.exposures import ADDRESS, LISTED_MAX, ExposureSource
from atoll.failures import UnauthenticatedError
from atoll.object_store import ObjectStore
from atoll.outbox import deliver_outbox
from atoll.policy import Caller, Rule, read_rules
from atoll.roles import RoleContext
from atoll.sql import Database, DatabaseSettings, open_database
from atoll.supervisor.node_list import read_nodes
from atoll.web import Service, ServiceContext
from atoll.web.app import ServiceApp
from atoll.web.operations import Operations


@asynccontextmanager
async def open_services(
    context: RoleContext,
    chassis: Chassis,
    services: Mapping[str, Service[Any]],
    port: int,
    saver: WriteThrough | None = None,
) -> AsyncIterator[dict[str, ServiceApp[Any]]]:
    """Open the services in their order; yield the application of each, by name.

    Args:
        context: the context of the role's process.
        chassis: what the services share.
        services: by name.
        port: the port on which all of them are served.
        saver: stores the databases of services that cannot wait for the next copy.

    Raises:
        RefusedError: a service's data does not fit this program, or it needs a service that does
            not run.
        ConfigError: the operator's rules file cannot be used.
        DatabaseError: the database cannot be reached.
    """
    config, world = context.config, context.world
    urls = _urls(context, port, services)
    catalog = tuple(_catalog(chassis, services, urls, config))
    opened: dict[str, Any] = {}
    counted: list[tuple[Database, Mapping[str, Executable]]] = []
    gate, exposures = _Gate(services, opened), list[ExposureSource]()
    rules = _follow_rules(context, services)
    async with AsyncExitStack() as stack:
        apps: dict[str, ServiceApp[Any]] = {}
        operations = Operations(apps)
        for name, service in services.items():
            tables = None
            if service.schema is not None:
                settings, commit_log = config[DatabaseSettings], chassis.commit_log
                tables = await stack.enter_async_context(
                    open_database(service.schema, settings, context.data, world, commit_log)
                )
            handed = ServiceContext(
                config=config,
                data=context.data,
                world=world,
                urls=urls,
                epoch=chassis.epoch,
                bus=chassis.bus,
                duties=chassis.duties,
                sagas=chassis.sagas,
                store=chassis.store,
                others=dict(opened),
                operations=operations,
                stopping=context.stopping,
                catalog=catalog,
                quotas={one.kind: one.quotas for one in services.values()},
                purge=partial(_purge, services, opened, chassis.store, name),
                tables=tables,
                count_resources=partial(_count_resources, counted),
                holder=chassis.holder,
                locks=chassis.locks.family,
                excused_ms=chassis.contact.excused_ms,
                node_urls=chassis.node_urls,
                has_moving_url=has_moving_url(config, world.disk, context.data),
                has_slept=context.has_slept,
                save_tables=partial(_save, saver, services, opened, name),
                exposures=exposures,
            )
            if tables is not None:
                counted.append((tables, service.counts))
                deliver_outbox(chassis.duties, name, tables, chassis.bus)
            opened[name] = await stack.enter_async_context(service.open(handed))
            apps[name] = ServiceApp(
                service,
                opened[name],
                world=world,
                rules=rules,
                authenticate=gate.authenticate,
                audit=chassis.audit,
                login_path=gate.login_path,
            )
        async with _background(chassis, services, opened, exposures):
            yield apps


async def _save(
    saver: WriteThrough | None,
    services: Mapping[str, Service[Any]],
    opened: Mapping[str, Any],
    name: str,
) -> None:
    """Save a service's database, except during the start, when nothing is acknowledged."""
    if saver and len(opened) == len(services) and (schema := services[name].schema):
        await saver.save(schema.name)


async def _count_resources(
    counted: Sequence[tuple[Database, Mapping[str, Executable]]],
) -> dict[str, dict[str, int]]:
    amounts: dict[str, dict[str, int]] = {}

    def count(connection: Connection, queries: Mapping[str, Executable]) -> None:
        for meter, query in queries.items():
            for project_id, amount in connection.execute(query):
                if amount:
                    amounts.setdefault(project_id, {})[meter] = int(amount)

    for database, queries in counted:
        await database.read(count, queries)
    return amounts


def _follow_rules(context: RoleContext, services: Mapping[str, Service[Any]]) -> Mapping[str, Rule]:
    """Return the rules of all services.

    They are updated when the operator's rules file is read again.
    """
    path = context.config[ControlSettings].policy_file
    declared = {name: rule for one in services.values() for name, rule in one.permissions.items()}
    rules = read_rules(declared, path)

    async def read_again() -> None:
        rules.update(read_rules(declared, path))
        await trio.lowlevel.checkpoint()

    context.reloads.append(read_again)
    return rules


@asynccontextmanager
async def _background(
    chassis: Chassis,
    services: Mapping[str, Service[Any]],
    opened: Mapping[str, Any],
    exposures: Sequence[ExposureSource],
) -> AsyncIterator[None]:
    """Run background duties and answer agents while all services are open."""
    async with trio.open_nursery() as nursery:
        for name, service in services.items():
            for duty in service.duties:
                run_duty = partial(duty.run_once, opened[name])
                chassis.duties.add(
                    f"{name}.{duty.name}",
                    run_duty,
                    interval_s=duty.interval_s,
                    is_exclusive=duty.is_exclusive,
                )
            for address, answer in service.agents.items():
                await nursery.start(chassis.bus.serve, address, partial(answer, opened[name]))
        await nursery.start(chassis.bus.serve, ADDRESS, partial(_list_exposures, exposures))
        nursery.start_soon(chassis.duties.run)
        await chassis.commit_log.wait_for_start()
        yield
        nursery.cancel_scope.cancel()


async def _list_exposures(sources: Sequence[ExposureSource], _request: Message) -> Body:
    rows = [list(exposure) for source in sources for exposure in await source()]
    return {"exposures": rows[:LISTED_MAX], "omitted": len(rows[LISTED_MAX:])}


async def _purge(
    services: Mapping[str, Service[Any]],
    opened: Mapping[str, Any],
    store: ObjectStore,
    after: str,
    project_id: str,
) -> None:
    """Delete a project's data in all services, in reverse order, and then in the store.

    Args:
        services: name → service, in their order.
        opened: name → the context object that the service's handlers get.
        store: the cloud's object store.
        after: only services after this one are purged.
        project_id: the deleted project.
    """
    names = list(services)
    for name in reversed(names[names.index(after) + 1 :]):
        purge = services[name].purge
        if purge is not None:
            await purge(opened[name], project_id)
    await store.project(project_id).delete_all()


def _urls(context: RoleContext, port: int, names: Iterable[str]) -> dict[str, str]:
    """Return the URLs of each service and of the store, for clients."""
    nodes = read_nodes(DataFolder(context.data).nodes)
    store = nodes[0].listen if nodes else context.config[ServerSettings].listen
    url = url_of_services(context.config, port)
    return {
        STORE: origin_of(context.config, store),
        **{name: f"{url}/{name}" for name in names},
    }


def _catalog(
    chassis: Chassis,
    services: Mapping[str, Service[Any]],
    urls: Mapping[str, str],
    config: Config,
) -> Iterable[CatalogEndpoint]:
    """Yield the catalogue entries of each service and of the store."""
    others = (config[ControlSettings].public_url, url_of_administrators(config))
    for name, service in services.items():
        for entry in service.catalog:
            yield from entry.places(urls[name], *(url and f"{url}/{name}" for url in others))
    for entry in chassis.store_entries:
        yield from entry.places(urls[STORE], chassis.store_public_url)


class _Gate:
    """Authenticates callers through the identity service."""

    def __init__(self, services: Mapping[str, Service[Any]], opened: Mapping[str, Any]) -> None:
        self._opened = opened
        self._voucher = next(
            (name for name, service in services.items() if service.authenticate), ""
        )
        self._ask = services[self._voucher].authenticate if self._voucher else None
        self.login_path = (
            f"/{self._voucher}{services[self._voucher].login_path}" if self._voucher else ""
        )

    async def authenticate(self, request: Request, kind: str) -> Caller:
        """Return the caller of a request to a service of this type.

        Raises:
            UnauthenticatedError: the caller cannot be authenticated.
        """
        if self._ask is None:
            raise UnauthenticatedError("No service here knows any user.")
        return await self._ask(self._opened[self._voucher], request, kind)
