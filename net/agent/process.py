"""The process of the `net` role, the only one that needs root."""

from __future__ import annotations

import os
from functools import partial
from ipaddress import ip_address
from typing import TYPE_CHECKING

import trio

from atoll.cluster import read_cluster
from atoll.config import Config
from atoll.control.agents import has_other_hosts, host_address, host_name, open_agent_bus
from atoll.control.location import has_home, read_node
from atoll.errors import RefusedError
from atoll.roles import RoleContext
from net.agent.agent import Agent
from net.agent.tap_server import hand_out_taps
from net.preflight import check_programs
from net.protocol.host_names import run_folder
from net.protocol.taps import taps_socket
from net.protocol.upstreams import Upstreams, node_upstreams
from net.settings import NetSettings, parse_physical

if TYPE_CHECKING:
    from net.agent.host import Host


def prepare(cloud: str, settings: NetSettings, address: str | None) -> Host:
    """Prepare this host's kernel for networks, and load the plug-in.

    Raises:
        RefusedError: the host cannot support networks; the message says what is missing.
    """
    from net.agent.host import Host
    from net.agent.kernel.requirements import prepare_kernel

    prepare_kernel()
    host = Host(cloud, settings, ip_address(address) if address else None)
    if problem := check_programs(host.plugin.programs):
        raise RefusedError(problem)
    return host


async def _tunnel_address(config: Config) -> str | None:
    """Return this host's tunnel endpoint; None in a cloud with one host."""
    if not has_other_hosts(config):
        return None
    addresses = await trio.socket.getaddrinfo(host_address(config), None)
    return str(addresses[0][4][0])


def _own_upstreams(context: RoleContext) -> Upstreams:
    """Return the addresses of a cluster's node, which stay valid when the services move.

    An agent that root runs separately does not know them, and uses those that control sends.
    """
    config = context.config
    is_known = "server.listen" in config.explicit() and read_node(context.world.disk, context.data)
    if not (is_known or has_home(config)):
        return {}
    return node_upstreams(context.config, context.data, is_local=True)


async def main(context: RoleContext) -> None:
    """Run the network agent until the role stops. The networks keep working afterwards.

    Raises:
        RefusedError: a network is assigned to this host, which cannot support networks.
    """
    world, settings = context.world, context.config[NetSettings]
    cluster = read_cluster(world.disk, context.data)
    if cluster is None:
        raise RefusedError(f"{context.data}: there is no cloud here")
    os.umask(0o022)  # dnsmasq reads its files as nobody
    cloud, name = cluster.cluster_id, host_name(context.config)
    run_folder(cloud).mkdir(mode=0o755, parents=True, exist_ok=True)
    users = {0, context.data.stat().st_uid}
    address = await _tunnel_address(context.config)
    about = {
        "address": address,
        "zone": settings.zone,
        "physical_networks": [parse_physical(one)[0] for one in settings.physical_networks],
        "plugin": settings.plugin,
    }

    def remove() -> None:
        from net.agent.removal import remove_networks  # slow to import

        remove_networks(cloud, keeps_agent=True)

    async with (
        open_agent_bus("net", context.config, context.data, world) as bus,
        trio.open_nursery() as nursery,
    ):
        ready = partial(prepare, cloud, settings, address)
        upstreams = partial(_own_upstreams, context)
        agent = Agent(ready, name, bus, world, settings.check_interval_s, about, upstreams)
        context.status = agent.status
        await nursery.start(hand_out_taps, taps_socket(cloud), agent, users, world, remove)
        nursery.start_soon(agent.run)
        context.ready()
        await context.stopping.wait()
        nursery.cancel_scope.cancel()
