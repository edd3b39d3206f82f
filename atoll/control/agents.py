"""How agents reach the control process: their credentials, its sockets, and their view of the bus.

An agent is a separate process, on this machine or on another one of the cluster.
"""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path

import trio

from atoll.bus import Bus, BusSettings, open_bus
from atoll.bus.credentials import issue, read_credential, write_credential
from atoll.bus.hub import Hub
from atoll.bus.memory import MemoryBus
from atoll.bus.remote import HubAddress, RemoteBus
from atoll.config import Config, ServerSettings
from atoll.control.addresses import enabled_services
from atoll.control.location import has_home, read_node
from atoll.control.settings import ControlSettings
from atoll.crypto.cluster_secret import ClusterSecret
from atoll.crypto.node_tls import NodesSettings
from atoll.data_folder import DataFolder
from atoll.registry import AGENTS, SERVICES
from atoll.roles import RoleContext
from atoll.world import Listener, World
from atoll.world.own_address import reachable

ROOT = 0


def host_name(config: Config) -> str:
    """Return this machine's name on the bus. Agents on this machine receive as "ROLE.NAME"."""
    return config[BusSettings].host or os.uname().nodename


def host_address(config: Config) -> str:
    """Return the IP address at which other hosts reach this machine."""
    settings = config[BusSettings]
    listen = settings.listen or config[ServerSettings].listen
    return settings.address or reachable(listen).rpartition(":")[0].strip("[]")


def has_other_hosts(config: Config) -> bool:
    """Return whether the bus reaches beyond this machine."""
    settings = config[BusSettings]
    return bool(settings.url or settings.listen or settings.homes)


def runs_agent(config: Config, service: str) -> bool:
    """Return whether this machine has a service's agent: beside it, or as a host that joined."""
    if config[ControlSettings].agents is False:
        return False
    if here := enabled_services(config, SERVICES):
        return service in here
    return bool(config[BusSettings].host) and has_other_hosts(config)


def has_bus(config: Config, data: Path, world: World) -> bool:
    """Return whether `open_agent_bus` has anything to connect to."""
    return bool(config[BusSettings].url or _homes(config, data, world))


def write_credentials(config: Config, data: Path, world: World) -> None:
    """Write the credentials with which this machine's agents authenticate, if services run."""
    if config[BusSettings].url or not _homes(config, data, world):
        return
    folder = DataFolder(data).agents
    world.disk.make_folder(folder)
    secret = ClusterSecret(data, world).versions().current
    for role in AGENTS:
        write_credential(world, folder / f"{role}.json", issue(secret, role, host_name(config)))


@asynccontextmanager
async def open_agent_bus(role: str, config: Config, data: Path, world: World) -> AsyncIterator[Bus]:
    """Open the bus in an agent's process; the control process need not run yet.

    Args:
        role: the agent's role, a key of the registry's AGENTS.
        config: the settings of the cloud.
        data: the data folder of this machine.
        world: provides network and random numbers.

    Raises:
        RefusedError: a file for TLS between nodes cannot be used.
    """
    settings = config[BusSettings]
    if settings.url:
        async with open_bus(settings, world) as bus:
            yield bus
        return
    path = DataFolder(data).agents / f"{role}.json"
    credential = partial(read_credential, world, path)
    remote = RemoteBus(world, _homes(config, data, world), credential, settings.deadline_s)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(remote.run)
        yield remote
        nursery.cancel_scope.cancel()


def _homes(config: Config, data: Path, world: World) -> list[HubAddress]:
    """Return the addresses of the control processes, this machine's first."""
    has_front = enabled_services(config, SERVICES) or (
        has_home(config) and read_node(world.disk, data)
    )
    here = [HubAddress(str(DataFolder(data).bus))] if has_front else []
    tls = config[NodesSettings].client(world.clock)
    return here + [HubAddress(address, tls) for address in config[BusSettings].homes]


async def serve_agents(context: RoleContext, bus: Bus, listeners: Sequence[Listener]) -> None:
    """Let agents use the built-in bus, for ever.

    With a broker, agents connect to the broker instead.

    Args:
        context: the control process's context.
        bus: the bus of the control process.
        listeners: listening sockets for agents on other machines.

    Raises:
        OSError: the socket for agents on this machine cannot be created.
    """
    if not isinstance(bus, MemoryBus):
        return
    world, secret = context.world, ClusterSecret(context.data, context.world)
    hub = Hub(world, bus.queues, secret, AGENTS)
    here = await world.network.listen(str(DataFolder(context.data).bus))
    tls = context.config[NodesSettings].server(world.clock)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(partial(hub.serve, here, uids={ROOT, os.geteuid()}))
        for listener in listeners:
            nursery.start_soon(partial(hub.serve, listener, tls=tls))
