"""The process of the `compute` role. Each host has one; it needs no root, and guests outlive it."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from functools import partial

import trio

from atoll.cluster import read_cluster
from atoll.control.agents import has_other_hosts, host_address, host_name, open_agent_bus
from atoll.crypto.node_tls import NodesSettings
from atoll.errors import OperatorError, RefusedError
from atoll.roles import RoleContext
from atoll.status import NOTES
from compute.agent import shutdown
from compute.agent.agent import Agent
from compute.agent.lease import Lease
from compute.agent.listener import HostListener
from compute.agent.paths import driver_of_guests, guests_folder, record_driver, shutdown_socket
from compute.agent.sync import DesiredState
from compute.driver.interface import DiskMirrorer, Driver, DriverError
from compute.driver.loader import find_driver
from compute.driver.streams import serve_streams
from compute.settings import ComputeSettings
from net.protocol.taps import read_traffic, take_tap, taps_socket
from volume.bootstrap import sockets_folders

TAP_DEADLINE_S = 30.0
DESCRIBE_DEADLINE_S = 5.0
EMULATED = "Guests are emulated, and therefore slow: this machine does not use KVM."


async def main(context: RoleContext) -> None:
    """Run the compute agent until the role stops. Guests keep running afterwards.

    Raises:
        RefusedError: the data folder has no cloud, or the hypervisor driver cannot be opened.
    """
    config, data, world = context.config, context.data, context.world
    cluster = read_cluster(world.disk, data)
    if cluster is None:
        raise RefusedError(f"{data}: there is no cloud here")
    cloud, guests, settings = cluster.cluster_id, guests_folder(data), config[ComputeSettings]
    world.disk.make_folder(guests)
    async with (
        open_agent_bus("compute", config, data, world) as bus,
        _open_driver(context) as driver,
        trio.open_nursery() as nursery,
    ):
        lease = Lease(data, world)
        if settings.evacuates and has_other_hosts(config):
            nursery.start_soon(lease.enforce)
        desired = DesiredState(cloud, bus, world.disk, guests.with_name("epoch"), lease.renew)
        tap = partial(take_tap, taps_socket(cloud), deadline_s=TAP_DEADLINE_S)
        listener, traffic = _listener(context), partial(read_traffic, taps_socket(cloud))
        agent = Agent(cloud, host_name(config), driver, tap, desired, bus, listener, traffic)
        notes = {NOTES: [EMULATED]} if await _is_emulated(driver) else {}
        context.status = lambda: {**agent.status(), **notes}
        nursery.start_soon(agent.run)
        shut_down = partial(shutdown.handle, agent.paused, driver, settings.shutdown_s)
        await nursery.start(serve_streams, world, str(shutdown_socket(data)), shut_down)
        context.ready()
        await context.stopping.wait()
        nursery.cancel_scope.cancel()


async def _is_emulated(driver: Driver) -> bool:
    """Return whether guests run without acceleration; False if the hypervisor does not answer."""
    with suppress(DriverError), trio.move_on_after(DESCRIBE_DEADLINE_S):
        return (await driver.describe()).accelerator == "tcg"
    return False


def _listener(context: RoleContext) -> HostListener:
    """Return the host's listener. A single-machine cloud uses a Unix socket instead of a port."""
    config = context.config
    address = str(guests_folder(context.data).with_name("door"))
    if has_other_hosts(config):
        ip = host_address(config)
        address = f"{f'[{ip}]' if ':' in ip else ip}:{config[ComputeSettings].port}"
    return HostListener(context.world, address, config[NodesSettings])


@asynccontextmanager
async def _open_driver(context: RoleContext) -> AsyncIterator[Driver]:
    """Open the configured driver. Refuse a change of driver, which would start guests twice."""
    guests, settings = guests_folder(context.data), context.config[ComputeSettings]
    before = driver_of_guests(context.world.disk, context.data)
    if before not in (None, settings.driver):
        raise RefusedError(f"compute.driver: {before} has guests here; move them away first")
    try:
        async with find_driver(settings.driver)(guests, settings, context.world) as driver:
            if isinstance(driver, DiskMirrorer):
                driver.share_folders(sockets_folders(context.data))
            record_driver(context.world.disk, context.data, settings.driver)
            yield driver
    except OperatorError as error:
        raise RefusedError(str(error)) from error
