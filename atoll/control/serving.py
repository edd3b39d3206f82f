"""Opens all services, and provides the applications that serve them."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial
from typing import Any

from starlette.middleware.cors import CORSMiddleware
from starlette.types import ASGIApp

from atoll.cluster import read_cluster
from atoll.control.addresses import enabled_services, for_administrators, url_of_services
from atoll.control.backups.duty import copy_tables
from atoll.control.backups.write_through import WriteThrough
from atoll.control.chassis import Chassis, Standby, open_chassis
from atoll.control.gateway import Gateway
from atoll.control.observer import report_duties
from atoll.control.opening import open_services
from atoll.control.proxies import BehindProxies
from atoll.control.settings import ControlSettings
from atoll.crypto.cluster_secret import ClusterSecret
from atoll.metrics import Metrics
from atoll.registry import load, load_registry
from atoll.roles import RoleContext
from atoll.web import Service
from atoll.web.app import ServiceApp


@dataclass(frozen=True, slots=True)
class Running:
    """The open services.

    Attributes:
        doors: the application for all clients, and then the one for administrators, if they have
            an address of their own.
    """

    chassis: Chassis
    doors: Sequence[ASGIApp]
    metrics: Metrics
    apps: Mapping[str, ServiceApp[Any]]

    async def finish_work(self) -> bool:
        """Complete all background work; return whether the process may exit."""
        for app in self.apps.values():
            if not await app.finish_work():
                return False
        reports = await self.chassis.duties.run_all()
        return reports is not None and reports["sagas"]["left"] == reports["sagas"]["ended"]

    def status(self) -> Mapping[str, object]:
        """Return their part of the role's status, and update their gauges."""
        duties = self.chassis.duties.status()
        report_duties(self.metrics, duties)
        return {"duties": duties, "commit_log": self.chassis.commit_log.status()}


def load_services(context: RoleContext) -> dict[str, Service[Any]]:
    """Return the declarations of the enabled services, by name."""
    services = load_registry(context.registry).SERVICES
    return {name: load(services[name][1]) for name in enabled_services(context.config, services)}


@asynccontextmanager
async def open_running(
    context: RoleContext, port: int, standby: Standby | None = None
) -> AsyncIterator[Running]:
    """Open the services that clients reach at a port, and start their duties.

    Raises:
        RefusedError: a service's data does not fit this program.
        ConfigError: the operator's rules file cannot be used.
    """
    services, config = load_services(context), context.config
    saver = partial(WriteThrough, config=config, data=context.data, world=context.world)
    async with (
        open_chassis(context, standby) as chassis,
        open_services(context, chassis, services, port, saver(chassis.store)) as apps,
    ):
        cluster = read_cluster(context.world.disk, context.data)
        for_all = Gateway(
            apps,
            {port: next(iter(services))},
            knows_administrators=not for_administrators(config),
            secret=ClusterSecret(context.data, context.world) if cluster else b"",
        )
        doors = [_with_middleware(context, for_all, config[ControlSettings].public_url)]
        if for_administrators(config):
            doors.append(_with_middleware(context, Gateway(apps, {}), ""))
        copy_tables(context, chassis, url_of_services(config, port))
        yield Running(chassis, doors, context.metrics, apps)


def _with_middleware(context: RoleContext, app: ASGIApp, public_url: str) -> ASGIApp:
    """Return the application with support for browsers (CORS) and proxies."""
    settings = context.config[ControlSettings]
    if settings.cors_origins:
        app = CORSMiddleware(
            app,
            allow_origins=settings.cors_origins,
            allow_methods=("GET", "HEAD", "POST", "PUT", "PATCH", "DELETE"),
            allow_headers=("*",),
            expose_headers=("X-Subject-Token", "X-Openstack-Request-Id", "OpenStack-API-Version"),
        )
    return BehindProxies(app, settings.trusted_proxies, public_url)
