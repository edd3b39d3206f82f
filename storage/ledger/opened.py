"""Opens all devices below a data folder for reading, whether a cloud runs on them or not.

The folder belongs to one node, or to several (`atoll up --nodes N`).
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import trio

from atoll.cluster import FILE_NAME as CLUSTER_FILE
from atoll.cluster import Cluster, read_cluster
from atoll.crypto.node_tls import NodesSettings, with_node_certificate
from atoll.data_folder import DataFolder
from atoll.errors import RefusedError
from atoll.supervisor.lock import holder
from atoll.supervisor.node_list import read_nodes
from atoll.world import World
from storage.data_folder import StorageFolder
from storage.device.folder import DeviceFolder
from storage.ledger.fsck import OpenDevice
from storage.model.index import IndexFailedError, IndexFullError
from storage.node.peers import Peers
from storage.node.routes import read_routes
from storage.node.running import read_config
from storage.placement.epochs import Epochs
from storage.placement.node_file import ALONE, NodeIdentity, read_node
from storage.placement.rings import Rings, read_rings
from storage.placement.voters import Placement
from storage.replica.absent import AbsentReplica
from storage.replica.interface import Replica
from storage.replica.local import LocalReplica
from storage.rpc.settings import RpcSettings
from storage.writer.client import DiskClient


@dataclass(frozen=True, slots=True)
class Opened:
    """What was found below a data folder.

    Attributes:
        placement: the rings, from the node that has the newest.
        replicas: all devices of the cluster, by number.
        devices: those that are on this machine and can be read.
        clients: connections to their disk processes; they must be run before anything is written.
        reasons: for each other device, why it cannot be read here.
        is_running: whether a cloud is running on any of them.
        cluster: the cluster that they belong to.
        rings: the same rings as in `placement`.
        node: the node, if there is only one below the folder.
        roots: the folders of `devices`, by number.
    """

    placement: Placement
    replicas: dict[int, Replica]
    devices: list[OpenDevice]
    clients: dict[int, DiskClient]
    reasons: dict[int, str]
    is_running: bool
    cluster: Cluster
    rings: Rings
    node: NodeIdentity
    roots: dict[int, Path] = field(default_factory=dict)


def nodes_below(folder: DataFolder) -> list[DataFolder]:
    """Return the folders of the nodes below a data folder, or the folder itself if it is a node's.

    Raises:
        RefusedError: there is no cluster.
    """
    several = [folder.node(index) for index in range(len(read_nodes(folder.nodes)))]
    nodes = [one for one in several or [folder] if (one.root / CLUSTER_FILE).exists()]
    if not nodes:
        raise RefusedError(f"{folder.root}: there is no cluster")
    return nodes


@contextmanager
def open_below(world: World, data: Path) -> Iterator[Opened]:
    """Open all devices below a data folder for reading.

    Raises:
        RefusedError: there is no cluster, or the files contradict each other.
    """
    folder = DataFolder(data)
    nodes = nodes_below(folder)
    cluster = read_cluster(world.disk, nodes[0].root)
    if cluster is None:
        raise RefusedError(f"{data}: there is no cluster")
    known = [read_rings(world.disk, StorageFolder(one.root).rings) for one in nodes]
    rings = max(known, key=lambda one: one.file.epoch)
    opened = Opened(
        rings.placement(),
        {},
        [],
        {},
        {},
        any(holder(one.lock) is not None for one in nodes),
        cluster,
        rings,
        read_node(world.disk, nodes[0].root) if len(nodes) == 1 else ALONE,
    )
    try:
        for number in sorted(rings.devices):
            _open_device(world, cluster, [StorageFolder(one.root) for one in nodes], number, opened)
        yield opened
    finally:
        for device in opened.devices:
            device.index.close()


@asynccontextmanager
async def reach_others(
    world: World, data: Path, opened: Opened
) -> AsyncIterator[dict[int, Replica]]:
    """Connect to the devices of other nodes, with the identity of a node that is running here.

    Yields:
        The devices that answer; in `opened`, they replace the absent ones.
    """
    if not (opened.is_running and opened.node.address):
        yield {}
        return
    epochs = Epochs()
    epochs.enter(opened.rings.file.epoch, opened.rings.file.floor)
    root = nodes_below(DataFolder(data))[0].root
    tls = with_node_certificate(read_config(root), root, world)[NodesSettings].client(world.clock)
    routes = read_routes(world.disk, root)
    peers = Peers(
        world,
        opened.cluster,
        opened.node,
        opened.replicas,
        RpcSettings(),
        epochs,
        tls,
        routes=routes,
    )
    peers.follow(opened.rings)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(peers.run)
        await peers.meet_all()
        reached = {
            number: opened.replicas[number]
            for number in list(opened.reasons)
            if opened.replicas[number].is_reachable
        }
        for number in reached:
            del opened.reasons[number]
        yield reached
        nursery.cancel_scope.cancel()


def _open_device(
    world: World, cluster: Cluster, nodes: list[StorageFolder], number: int, opened: Opened
) -> None:
    """Open a device if it belongs to one of the nodes; otherwise record the reason."""
    opened.reasons[number] = "it is not below this folder"
    for node in nodes:
        folder = DeviceFolder(world.disk, node.device(number))
        if not folder.root.is_dir():
            continue
        try:
            index = folder.open_index(folder.check(cluster.cluster_id, number))
        except (RefusedError, IndexFailedError, IndexFullError) as error:
            opened.reasons[number] = str(error)
            continue
        client = DiskClient(world, str(node.disk_socket(number)))
        opened.replicas[number] = LocalReplica(number, index, folder.payloads, client, world)
        opened.devices.append(OpenDevice(number, index, folder.payloads))
        opened.clients[number], opened.roots[number] = client, folder.root
        del opened.reasons[number]
        return
    opened.replicas[number] = AbsentReplica(number, opened.reasons[number])
