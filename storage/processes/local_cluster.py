"""A cluster of several nodes on one machine: the folders that `atoll up --nodes N` needs.

The top folder holds what the nodes share: cluster, users and rings. Each node has a folder of its
own below it with copies of these, just as it would have on its own machine. If a node's folder is
missing, it is created again with empty devices; these have no vote until they are filled.
"""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from pathlib import Path

import trio

from atoll.cluster import create_cluster, read_cluster, write_cluster
from atoll.config import Config, DeviceSettings
from atoll.control.addresses import origin_of
from atoll.data_folder import DataFolder
from atoll.errors import RefusedError
from atoll.feature_record import activate_all, extend_record, read_record, refuse_newer_record
from atoll.log import get_logger
from atoll.roles import Bootstrap, RoleContext, ScreenLine
from atoll.supervisor.lock import holder
from atoll.supervisor.node_list import NodeAddresses, read_nodes, write_nodes
from atoll.supervisor.nodes import assign, instances, supervise_node
from atoll.ticking import rest
from atoll.world import Disk, DiskError, World
from storage.data_folder import StorageFolder
from storage.device.folder import DeviceFolder
from storage.device.index_home import choose_parent
from storage.placement.device_classes import choose_classes
from storage.placement.first_rings import (
    RingPlace,
    check_policies,
    devices_of_node,
    is_complete,
    make_rings,
    plan,
    weigh,
)
from storage.placement.node_file import NodeIdentity, read_node, rpc_address, write_node
from storage.placement.rings import Rings, check_successor, read_rings, write_rings
from storage.placement.rings_file import RingsFile, read_epoch
from storage.processes.bootstrap import (
    check_request,
    redundancy_notes,
    refuse_lost_cluster,
    start_screen,
)

COPIES = 3
WATCH_INTERVAL_S = 1.0
_SHARED_FILE_SIZE_BYTES_MAX = 64 * 1024 * 1024
log = get_logger()


def prepare(config: Config, data: Path, world: World) -> Bootstrap:
    """Prepare a cluster of several nodes; safe to repeat.

    Raises:
        RefusedError: the existing files contradict the configuration.
    """
    folder, of_all = StorageFolder(data), DataFolder(data)
    refuse_lost_cluster(world.disk, data)
    refuse_newer_record(world.disk, data)
    known = read_nodes(of_all.nodes)
    for path in (data, folder.rings):
        world.disk.make_folder(path)
    if not known and is_complete(world.disk, folder.rings):
        raise RefusedError(f"{data}: it is the folder of a single node")
    # The supervisor plans again after a change of keys. Running nodes keep their ports and files.
    is_running = any(holder(of_all.node(index).lock) for index in range(len(known)))
    nodes = known if is_running else assign(config, known)
    write_nodes(world.disk, of_all.nodes, nodes)
    cluster = read_cluster(world.disk, data)
    if cluster is None:
        cluster = create_cluster(world)
        write_cluster(world.disk, data, cluster)
        activate_all(world.disk, data)
    if not is_complete(world.disk, folder.rings):
        _make_rings(config, folder, world, nodes)
    rings = newest_rings(world.disk, data)
    check_request(config, data, rings, nodes=len(nodes))
    check_policies(config, data, rings.policies)
    screen = start_screen(config, folder, world, listen=nodes[0].listen)
    for index in () if is_running else range(len(nodes)):
        _prepare_node(config, data, world, index)
    others = [
        ScreenLine(f"Node {number}", url, probe=f"{url}/minio/health/live")
        for number, url in enumerate((origin_of(config, node.listen) for node in nodes[1:]), 2)
    ]
    lines = (screen[0], *others, *screen[1:])
    return Bootstrap(instances(len(nodes)), lines, redundancy_notes(rings))


async def run_node(context: RoleContext) -> None:
    """Run one node until stopped.

    The node's folder may have disappeared since the nodes were prepared. It is created again,
    because a node without a folder would take itself for a new cluster. If the folder is replaced
    by an empty one later, the node ends, and then starts over.

    Raises:
        RefusedError: the node's files contradict what the nodes share.
        StartError: the node did not start in time.
    """
    world = context.world
    await world.threads.run(_prepare_node, context.config, context.data, world, context.index)
    context.reloads.append(partial(_bring_users, context))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(_watch_folder, context, nursery.cancel_scope)
        await supervise_node(context)
        nursery.cancel_scope.cancel()


async def _bring_users(context: RoleContext) -> None:
    """Copy the current users from the top folder to the node."""
    root = DataFolder(context.data).node(context.index).root
    _copy(context.world.disk, StorageFolder(context.data).users, StorageFolder(root).users)
    await trio.lowlevel.checkpoint()


async def _watch_folder(context: RoleContext, work: trio.CancelScope) -> None:
    """Cancel the work once the node's folder has been replaced by another one."""
    root, disk = DataFolder(context.data).node(context.index).root, context.world.disk
    ours = read_node(disk, root)
    while not _is_replaced(disk, root, ours):
        await rest(WATCH_INTERVAL_S)
    log.warning("the node's folder was replaced; restarting the node", folder=str(root))
    work.cancel()


def _is_replaced(disk: Disk, root: Path, ours: NodeIdentity) -> bool:
    try:
        return read_node(disk, root) != ours and root.name in disk.entries(root.parent)
    except (RefusedError, DiskError):
        return False  # unknown, so assume that it is the same


def _make_rings(
    config: Config, folder: StorageFolder, world: World, nodes: list[NodeAddresses]
) -> None:
    count = devices_of_node(config, len(nodes))
    devices = len(nodes) * count
    new = plan(config, devices, copies=min(COPIES, devices))
    classes = choose_classes(config[DeviceSettings].classes, [folder.root] * count)
    places = [
        RingPlace(number, index + 1, node.listen, node.rpc, classes[number % count])
        for index, node in enumerate(nodes)
        for number in range(index * count, (index + 1) * count)
    ]
    roots = [StorageFolder(DataFolder(folder.root).node(one).root) for one in range(len(nodes))]
    folders = [roots[one.number // count].device(one.number) for one in places]
    make_rings(folder, world, weigh(world, places, folders), new)


def _prepare_node(config: Config, data: Path, world: World, index: int) -> None:
    """Create or complete one node's folder from what all nodes share."""
    of_all, folder = StorageFolder(data), StorageFolder(DataFolder(data).node(index).root)
    nodes = read_nodes(DataFolder(data).nodes)
    node = nodes[index]
    cluster = read_cluster(world.disk, data)
    if cluster is None:
        raise RefusedError(f"{data}: there is no cluster")
    disk = world.disk
    rings = newest_rings(disk, data)
    is_there = folder.root.name in disk.entries(of_all.root)
    for path in (folder.root, folder.rings, folder.devices):
        disk.make_folder(path)
    held = read_cluster(disk, folder.root)
    if held is not None and held.cluster_id != cluster.cluster_id:
        raise RefusedError(
            f"{folder.root}: its cluster id is {held.cluster_id}, it should be {cluster.cluster_id}"
        )
    # If the first start was interrupted, new devices can count as filled: no record was ever
    # written to them. If the folder was complete once and is gone, its devices held records.
    was_complete = folder.root.name in disk.entries(of_all.made_nodes)
    if not is_there or "node.json" not in disk.entries(folder.root):
        node_id = world.random.randbytes(16).hex()
        write_node(disk, folder.root, NodeIdentity(node_id, index, node.rpc, folder.root.name))
    identity = read_node(disk, folder.root)
    if identity.address != node.rpc:
        raise RefusedError(
            f"{folder.root}: it is the node at {identity.address}, it should be {node.rpc}"
        )
    for number, device in rings.devices.items():
        if rpc_address(device) != node.rpc:
            continue
        place = DeviceFolder(disk, folder.device(number))
        if place.read() is None:
            map_size = config[DeviceSettings].map_size_bytes
            features = read_record(disk, of_all.root)
            parent = choose_parent(disk, config[DeviceSettings].index_folders, features)
            place.format(
                world,
                cluster.cluster_id,
                number,
                map_size,
                is_filled=not was_complete,
                index_parent=parent,
            )
    write_cluster(disk, folder.root, cluster)
    extend_record(disk, folder.root, read_record(disk, of_all.root))
    numbers = {one.rpc: number for number, one in enumerate(nodes)}
    file = replace(rings.file, cluster_id=cluster.cluster_id, nodes=rings.file.nodes or numbers)
    _bring_rings(disk, folder.rings, file)
    _copy(disk, of_all.users, folder.users)
    disk.make_folder(of_all.made_nodes / folder.root.name)


def newest_rings(disk: Disk, data: Path) -> Rings:
    """Return the newest rings that any node has, or those of the first start if none changed."""
    of_all = DataFolder(data)
    nodes = [of_all.node(index).root for index in range(len(read_nodes(of_all.nodes)))]
    folders = [one.rings for one in map(StorageFolder, nodes) if is_complete(disk, one.rings)]
    newest = max(folders, key=lambda one: read_epoch(disk, one), default=None)
    if newest is None or not read_epoch(disk, newest):
        newest = StorageFolder(data).rings
    return read_rings(disk, newest)


def _bring_rings(disk: Disk, folder: Path, file: RingsFile) -> None:
    """Write these rings to a node's folder, unless it has the same or newer ones."""
    if is_complete(disk, folder):
        ours = read_rings(disk, folder)
        check_successor(ours, file, file.cluster_id, str(folder))
        if ours.file.epoch >= file.epoch:
            return
    write_rings(disk, folder, file)


def _copy(disk: Disk, source: Path, target: Path) -> None:
    file = disk.open(source)
    try:
        buffer = bytearray(min(file.size(), _SHARED_FILE_SIZE_BYTES_MAX))
        file.read_into(buffer, 0)
    finally:
        file.close()
    disk.replace(target, bytes(buffer))
