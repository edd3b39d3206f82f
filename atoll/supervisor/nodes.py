"""Several nodes on one machine: their addresses, and the role that runs one of them.

For development and for demonstrations. Each node has its own processes, data folder and supervisor,
exactly as on a machine of its own. Only here, that supervisor is itself a process of a common
supervisor.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

from atoll.config import Config, ServerSettings
from atoll.control.addresses import enabled_services, store_addresses, url_of_dashboard
from atoll.data_folder import DataFolder
from atoll.errors import OperatorError
from atoll.registry import REGISTRY_MODULE, SERVICES
from atoll.roles import RoleContext, RoleInstance
from atoll.supervisor.node_list import NodeAddresses, read_nodes
from atoll.supervisor.sockets import ListeningAddress
from atoll.world.cgroups import default_workers


def resolve_nodes(config: Config, folder: DataFolder) -> Config:
    """Return the configuration with the actual number of nodes.

    Raises:
        OperatorError: the requested number differs, or the folder already has a single node.
    """
    wanted = config[ServerSettings].nodes
    found = len(read_nodes(folder.nodes))
    if wanted is not None and found and wanted != found:
        raise OperatorError(
            f"{folder.root} was made with {found} nodes; --nodes {wanted} cannot change that"
        )
    return config.replace("this folder", {"server.nodes": found}) if found else config


def assign(config: Config, known: Sequence[NodeAddresses]) -> list[NodeAddresses]:
    """Return the addresses of all nodes for this start.

    The first node gets the configured port and the others the ports after it. With port 0, all get
    free ports.

    Raises:
        OperatorError: an address is in use.
    """
    server = config[ServerSettings]
    host = server.listen.rpartition(":")[0]
    nodes: list[NodeAddresses] = []
    held: list[ListeningAddress] = []
    try:
        for index, wanted in enumerate(store_addresses(config)):
            held.append(ListeningAddress(wanted, server.backlog, "--listen "))
            listen = held[-1].address
            if index < len(known):
                nodes.append(replace(known[index], listen=listen))
                continue
            held.append(ListeningAddress(f"{host}:0", server.backlog))
            nodes.append(NodeAddresses(listen, held[-1].address))
    finally:
        for address in held:
            address.close()
    return nodes


def instances(count: int) -> tuple[RoleInstance, ...]:
    """Return the roles that run in a folder with several nodes."""
    return tuple(RoleInstance("node", f"node-{index + 1}", index) for index in range(count))


async def supervise_node(context: RoleContext) -> None:
    """Run one node until stopped.

    Raises:
        OperatorError: something that the operator requested is not possible.
        StartError: the node did not come up in time.
    """
    from atoll.supervisor.start import supervise

    of_all = DataFolder(context.data)
    folder = of_all.node(context.index)
    addresses = read_nodes(of_all.nodes)[context.index]
    server = context.config[ServerSettings]
    cores = default_workers()
    settings: dict[str, object] = {
        "server.nodes": None,
        "server.listen": addresses.listen,
        "server.workers": server.workers or max(1, cores // (server.nodes or 1)),
        "server.dashboard_url": url_of_dashboard(context.config),
        "control.services": [],  # the services run once, beside the nodes
        "control.shared_services": list(enabled_services(context.config, SERVICES)),
    }
    config = context.config.replace(context.name, settings)
    context.status = lambda: _facts(folder, addresses)
    await supervise(
        config,
        folder,
        context.world,
        registry=REGISTRY_MODULE,
        announce=context.ready,
        stopping=context.stopping,
        reloads=context.reloads,
        forks=of_all.forks,
    )


def _facts(folder: DataFolder, addresses: NodeAddresses) -> Mapping[str, object]:
    return {"data": str(folder.root), "listen": addresses.listen, "rpc": addresses.rpc}
