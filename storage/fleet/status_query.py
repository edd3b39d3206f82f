"""Reads the status of all nodes for a command, through one node and without opening a device."""

from __future__ import annotations

from pathlib import Path
from typing import Any, NamedTuple

import trio

from atoll.cluster import read_cluster
from atoll.config import Config
from atoll.crypto.node_tls import NodesSettings, with_node_certificate
from atoll.data_folder import DataFolder
from atoll.errors import OperatorError, RefusedError
from atoll.together import together
from atoll.world import World
from storage.data_folder import StorageFolder
from storage.fleet.status import SILENT, fleet_status
from storage.node.peers import Peers
from storage.node.report import Ask, Report, ask_nodes, ask_supervisor
from storage.node.routes import read_routes
from storage.placement.epochs import Epochs
from storage.placement.node_file import NodeIdentity, read_node
from storage.placement.rings import Rings, read_rings
from storage.rpc.settings import RpcSettings


class Fleet(NamedTuple):
    """The nodes' reports by address, and their summary; see `storage.fleet.status`."""

    reports: dict[str, Report | None]
    status: dict[str, Any]


async def look_at_fleet(world: World, data: Path, config: Config) -> dict[str, Any]:
    """Return the status of the fleet; raises as `read_reports`."""
    return (await read_reports(world, data, config)).status


async def read_reports(world: World, data: Path, config: Config) -> Fleet:
    """Ask all nodes for their reports.

    Args:
        world: the real one.
        data: folder of a running node.

    Raises:
        RefusedError: the files of the node contradict each other.
        OperatorError: its supervisor does not respond.
    """
    cluster = read_cluster(world.disk, data)
    if cluster is None:
        raise RefusedError(f"{data}: there is no cluster")
    identity = read_node(world.disk, data)
    rings = read_rings(world.disk, StorageFolder(data).rings)
    epochs = Epochs()
    epochs.enter(rings.file.epoch, rings.file.floor)
    peers = Peers(
        world,
        cluster,
        identity,
        {},
        RpcSettings(),
        epochs,
        with_node_certificate(config, data, world)[NodesSettings].client(world.clock),
        routes=read_routes(world.disk, data),
    )
    peers.follow(rings)
    async with together() as nursery:
        if identity.address:
            nursery.start_soon(peers.run)
        ask = ask_supervisor(world, DataFolder(data))
        try:
            reports, status = await _ask_fleet(identity, rings, peers, ask)
            count = status["durability"]
            if None in reports.values() and (count.get("unreadable") or count.get("lost")):
                # A node that is merely slow must not confirm a loss.
                reports, status = await _ask_fleet(identity, rings, peers, ask)
        except (ConnectionError, trio.TooSlowError) as error:
            raise OperatorError(
                f"the node on {data} does not respond; it may be starting or stopping"
            ) from error
        nursery.cancel_scope.cancel()
    status |= {"cluster": cluster.cluster_id, "is_rotating_keys": cluster.is_rotating}
    return Fleet(reports, status)


async def _ask_fleet(identity: NodeIdentity, rings: Rings, peers: Peers, ask: Ask) -> Fleet:
    if identity.address:
        await peers.meet_all()
    reports = await ask_nodes(identity, rings, peers, ask)
    clocks = {at: known.clock_ahead_s for at, known in peers.known.items()}
    status = fleet_status(rings, reports, {identity.address: 0.0, **clocks})
    for node in status["nodes"]:
        if node["state"] == SILENT and (known := peers.known.get(node["address"])):
            node["reason"] = known.peer.trouble
    return Fleet(reports, status)
