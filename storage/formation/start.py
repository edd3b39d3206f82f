"""What `atoll up` does first if it has a list of nodes: it finds its own entry, and its cluster."""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from ipaddress import ip_address
from itertools import count
from pathlib import Path

import trio

from atoll import log as logging
from atoll.config import Config, DeviceSettings, LogSettings, PlacementSettings, ServerSettings
from atoll.data_folder import DataFolder
from atoll.errors import OperatorError
from atoll.supervisor.lock import clear_leftovers
from atoll.supervisor.start import take_lock
from atoll.supervisor.supervise import NAME
from atoll.world import World
from atoll.world.own_address import is_own, resolve
from storage.formation.forming import PAUSE_S, REPEAT_S, Formation
from storage.formation.member import secret_in
from storage.formation.settings import FormationSettings, parse_nodes
from storage.node.endpoints import host_of
from storage.placement.node_file import read_node

log = logging.get_logger()


def form(config: Config, data: Path, world: World) -> None:
    """Wait until a data folder is a member of its cluster; raises OperatorError."""
    os.umask(0o077)
    logging.configure(config[LogSettings], NAME, world.clock)
    stored = read_node(world.disk, data).address
    nodes = {*parse_nodes(config[FormationSettings].nodes), stored} - {""}
    folder, server = DataFolder(data), config[ServerSettings]
    lock = take_lock(folder, world)
    try:
        trio.run(clear_leftovers, folder.role_locks, world.clock, server.stop_deadline_s)
        address = trio.run(find_own, sorted(nodes), server.listen, _tell, stored)
        if stored not in ("", address):
            raise OperatorError(
                f"this machine is {address}, but {data} belongs to {stored}; mount each node's own "
                f"disks or, if the node has a new name, run: atoll node address {address}"
            )
        trio.run(Formation(world, data, config, address, _tell).run)
    finally:
        lock.release()


async def find_own(
    nodes: Sequence[str], listen: str, tell: Callable[[str], None], stored: str = ""
) -> str:
    """Return this machine's entry in a list, once its name resolves to it. DNS blocks.

    The host name counts first, because DNS may still give this machine's address for another node.

    Args:
        listen: the address of the S3 API, whose host may be that of an entry.
        stored: the entry that the data folder names.
    """
    label = os.uname().nodename.lower().partition(".")[0]
    chosen = [one for one in nodes if host_of(one) == host_of(listen).lower()]
    named = chosen or [one for one in nodes if host_of(one).partition(".")[0] == label]
    allows_loopback = bool(chosen) or len(nodes) == 1
    for attempt in count():
        own = [one for one in named or nodes if _is_here(one, allows_loopback=allows_loopback)]
        if stored in own or len(own) == 1:
            break
        if not attempt % int(REPEAT_S / PAUSE_S):
            tell(
                f"waiting: {'each' if own else 'none'} of these names resolves to a network "
                f"address of this machine: {', '.join(map(host_of, own or named or nodes))}; "
                "check DNS and /etc/hosts"
            )
        await trio.sleep(PAUSE_S)
    return stored if stored in own else own[0]


def _is_here(address: str, *, allows_loopback: bool) -> bool:
    ips = map(ip_address, resolve(host_of(address).strip("[]")))
    return any(allows_loopback if ip.is_loopback else is_own(ip) for ip in ips)


def check_settings(config: Config) -> None:
    """Raise OperatorError if other settings do not go with a list of nodes."""
    if not secret_in(config):
        raise OperatorError("formation.nodes needs a secret; set ATOLL_CLUSTER_SECRET")
    if config[ServerSettings].nodes is not None:
        raise OperatorError("formation.nodes cannot be combined with --nodes")
    if config[PlacementSettings].replicas is not None:
        raise OperatorError("with formation.nodes, give the number of copies to --policy")
    devices = config[DeviceSettings]
    if config[FormationSettings].disks and (devices.count is not None or devices.index_folders):
        raise OperatorError("listed disks cannot be combined with device.count or index_folders")


def _tell(message: str) -> None:
    write = log.warning if message.startswith(("waiting:", "warning:")) else log.info
    write("cluster formation", status=message.removeprefix("warning: "))
