"""The process of the control role; it opens the services and serves them."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial

import trio
from starlette.middleware.cors import CORSMiddleware
from starlette.types import ASGIApp

from atoll.cluster import read_cluster
from atoll.config import Config
from atoll.control.addresses import (
    enabled_services,
    for_administrators,
    for_agents,
    url_of_services,
)
from atoll.control.agents import serve_agents
from atoll.control.backups.duty import copy_tables
from atoll.control.chassis import open_chassis
from atoll.control.gateway import Gateway
from atoll.control.observer import Observer, report_duties
from atoll.control.opening import open_services
from atoll.control.proxies import BehindProxies
from atoll.control.settings import ControlSettings
from atoll.registry import Registry, load, load_registry
from atoll.roles import RoleContext
from atoll.world.memory import return_large_blocks
from atoll.world.real import SocketListener

LARGE_BLOCK_BYTES = 4 * 2**20
"""Larger freed blocks go back to the system. Hashing a password takes 16 MiB for 0.25 s."""


def preload(config: Config, registry: Registry) -> None:
    """Import the services that will run."""
    for name in enabled_services(config, registry.SERVICES):
        load(registry.SERVICES[name][1])


async def main(context: RoleContext) -> None:
    """Serve all services until stopped, finishing what is under way.

    Raises:
        RefusedError: a service's data does not fit this program.
        ConfigError: the operator's rules file cannot be used.
    """
    return_large_blocks(LARGE_BLOCK_BYTES)
    registry = load_registry(context.registry)
    names = enabled_services(context.config, registry.SERVICES)
    services = {name: load(registry.SERVICES[name][1]) for name in names}
    serve = load(registry.ASGI_SERVER)
    sockets = list(context.sockets)
    of_agents = [SocketListener(sockets.pop()) for _ in for_agents(context.config)]
    of_administrators = [sockets.pop() for _ in for_administrators(context.config)]
    ports = [sock.getsockname()[1] for sock in sockets]
    observer = Observer(context)
    async with (
        open_chassis(context) as chassis,
        open_services(context, chassis, services, ports[0]) as apps,
        trio.open_nursery() as nursery,
    ):
        roots = dict(zip(ports, names, strict=False))
        cluster = read_cluster(context.world.disk, context.data)
        secret = bytes.fromhex(cluster.token_secret) if cluster else b""
        for_all = Gateway(apps, roots, knows_administrators=not of_administrators, secret=secret)
        public_url = context.config[ControlSettings].public_url
        doors = [(_with_middleware(context, for_all, public_url), sockets)]
        if of_administrators:
            doors.append((_with_middleware(context, Gateway(apps, {}), ""), of_administrators))

        def status() -> Mapping[str, object]:
            duties = chassis.duties.status()
            report_duties(context.metrics, duties)
            return {
                **observer.status(),
                "duties": duties,
                "commit_log": chassis.commit_log.status(),
            }

        context.status = status
        copy_tables(context, chassis, url_of_services(context.config, ports[0]))
        nursery.start_soon(observer.run)
        nursery.start_soon(serve_agents, context, chassis.bus, tuple(of_agents))
        context.ready()
        async with trio.open_nursery() as serving:
            for app, at in doors:
                server_task = partial(serve, context, app, at, on_response=observer.on_response)
                serving.start_soon(server_task)
        nursery.cancel_scope.cancel()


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
