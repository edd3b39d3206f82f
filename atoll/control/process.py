"""The process of the control role; it opens the services and serves them."""

from __future__ import annotations

from functools import partial

import trio

from atoll.config import Config, SupervisorSettings
from atoll.control.addresses import enabled_services, for_agents
from atoll.control.agents import serve_agents
from atoll.control.location import read_node
from atoll.control.observer import Observer
from atoll.control.serving import open_running
from atoll.control.sleep import Sleeper
from atoll.http import Scope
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
    observer = Observer(context)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(observer.run)
        if read_node(context.world.disk, context.data):
            from atoll.control.failover import standby  # a lone node does not need it

            await standby.main(context, observer)
        else:
            await _serve_alone(context, observer)
        nursery.cancel_scope.cancel()


async def _serve_alone(context: RoleContext, observer: Observer) -> None:
    serve = load(load_registry(context.registry).ASGI_SERVER)
    sockets = list(context.sockets)
    of_agents = [SocketListener(sockets.pop()) for _ in for_agents(context.config)]
    async with (
        open_running(context, sockets[0].getsockname()[1]) as running,
        trio.open_nursery() as nursery,
    ):
        context.status = lambda: {**observer.status(), **running.status()}
        nursery.start_soon(serve_agents, context, running.chassis.bus, tuple(of_agents))
        sleeper = Sleeper(context, running.finish_work)
        if context.config[SupervisorSettings].save_memory:
            nursery.start_soon(sleeper.run)

        def on_response(scope: Scope, status: int, sent: int, received: int, took_s: float) -> None:
            sleeper.record_request(scope["method"])
            observer.on_response(scope, status, sent, received, took_s)

        host = partial(serve, on_response=on_response, open_connections=sleeper.connections)
        context.ready()
        async with trio.open_nursery() as serving:
            for app, sock in zip(running.doors, sockets, strict=True):
                serving.start_soon(host, context, app, [sock])
        nursery.cancel_scope.cancel()
