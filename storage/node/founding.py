"""Creates the first node of a cluster, and the folder of each further node that joins."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from atoll.cluster import Cluster, create_cluster, write_cluster
from atoll.config import Config, DeviceSettings
from atoll.errors import OperatorError, RefusedError
from atoll.feature_record import activate_all
from atoll.world import World
from storage.data_folder import StorageFolder
from storage.device.folder import DeviceFolder
from storage.device.index_home import choose_parent
from storage.model.policies import Policies, first_policies, write_policies
from storage.placement.device_classes import admits, shortage
from storage.placement.first_rings import RingPlace, make_ring, weigh
from storage.placement.node_file import NodeIdentity, write_node
from storage.placement.rings import ACCOUNTS, CONTAINERS, open_rings, read_rings, write_rings
from storage.placement.rings_file import RingsFile, Stage


@dataclass(frozen=True, slots=True, kw_only=True)
class NewNode:
    """A node as its operator wants it.

    Attributes:
        address: "host:port" at which the other nodes reach it.
        listen: "host:port" of its front doors.
        devices: how many devices it has.
        weight: of each device, unless the node reports its space when it joins.
        region: the region it is in.
        zone: its zone in the region; 0 gives it a zone of its own.
        classes: the class of each device; empty if none is known.
    """

    address: str
    listen: str
    devices: int = 1
    weight: float = 100.0
    region: int = 1
    zone: int = 0
    classes: tuple[str, ...] = ()

    def class_of(self, index: int) -> str:
        """Return the class of its first, second, … device; empty if it is not known."""
        return self.classes[index] if self.classes else ""

    @property
    def front(self) -> str:
        """Where clients reach its front doors, even if it listens on all addresses."""
        return f"{self.address.rpartition(':')[0]}:{self.listen.rpartition(':')[2]}"


def refuse_used_folder(world: World, folder: StorageFolder) -> None:
    """Check that a folder does not hold a node yet.

    Raises:
        OperatorError: it does.
    """
    if {"cluster.json", "node.json", "devices"} & set(world.disk.entries(folder.root)):
        raise OperatorError(f"{folder.root}: there is a node already")


def found_cluster(
    world: World,
    folder: StorageFolder,
    config: Config,
    node: NewNode,
    policies: tuple[str, ...],
    name: str = "",
    *,
    uses_tls: bool = False,
    saves_listen: bool = False,
) -> Cluster:
    """Create the first node of a cluster.

    A storage policy gets only as many copies as there are devices for. It gets the others when more
    devices have joined. With `saves_listen`, `node.listen` is the default of `server.listen`.

    Raises:
        OperatorError: there is a node already, or there are too few devices.
    """
    refuse_used_folder(world, folder)
    choose_parent(world.disk, config[DeviceSettings].index_folders)
    wanted = first_policies(policies)
    numbers = range(node.devices)
    widths = first_widths(wanted, [node.class_of(one) for one in numbers])
    cluster = replace(create_cluster(world), uses_tls=uses_tls)
    listen = node.listen if saves_listen else ""
    identity = NodeIdentity(_node_id(world), 0, node.address, name, listen=listen)
    make_folder(world, folder, config, cluster, identity)
    activate_all(world.disk, folder.root)
    format_devices(world, folder, config, cluster, list(numbers))
    zone = node.zone or 1
    places = [RingPlace(one, zone, node.front, node.address, node.class_of(one)) for one in numbers]
    places = weigh(world, places, [folder.device(one) for one in numbers])
    create_rings(world, folder, cluster, wanted, widths, places)
    return cluster


def first_widths(policies: Policies, classes: Sequence[str]) -> dict[str, int]:
    """Return the replicas of each ring of a new cluster, given the classes of its devices.

    Raises:
        RefusedError: there are too few devices.
    """
    widths = dict.fromkeys((ACCOUNTS, CONTAINERS), min(policies.default.voter_count, len(classes)))
    for policy in policies.all:
        present = sum(admits(policy, one) for one in classes)
        needed = policy.width if policy.is_erasure else 1
        if policy.device_class and present < needed:
            raise RefusedError(shortage(policy, needed, present))
        if policy.is_erasure and policy.width > len(classes):
            raise RefusedError(
                f"policy {policy.name} ({policy.shape}) needs {policy.width} devices from the start"
            )
        widths[policy.ring_name] = min(policy.width, present)
    return widths


def create_rings(
    world: World,
    folder: StorageFolder,
    cluster: Cluster,
    policies: Policies,
    widths: Mapping[str, int],
    places: Sequence[RingPlace],
) -> None:
    """Write the rings file of a new cluster. Nodes are numbered in the order of their devices."""
    write_policies(world.disk, folder.rings, policies)
    by_ring = {one.ring_name: one for one in policies.all}
    for ring, width in widths.items():
        make_ring(world, folder.rings, ring, places, width, by_ring.get(ring))
    file = read_rings(world.disk, folder.rings).file
    nodes = {at: number for number, at in enumerate(dict.fromkeys(one.rpc for one in places))}
    epoch = 1 if len(nodes) > 1 else 0  # `NodeCount` takes epoch 0 for a single machine
    file = replace(file, cluster_id=cluster.cluster_id, nodes=nodes, epoch=epoch)
    write_rings(world.disk, folder.rings, file)


def are_new(rings: RingsFile, devices: Sequence[int]) -> bool:
    """Return whether devices are being added to the rings, and have never had a vote."""
    voters = {one.id for one in open_rings(rings, "the new rings").by_name[ACCOUNTS].devices if one}
    return rings.stage is Stage.FILLING and voters.isdisjoint(devices)


def settle_in(
    world: World,
    folder: StorageFolder,
    config: Config,
    cluster: Cluster,
    identity: NodeIdentity,
    rings: RingsFile,
    users: bytes,
    devices: list[int],
) -> None:
    """Create the folder of a node that a cluster has accepted; safe to repeat.

    A machine that was erased and joins at its old address gets its old devices. These have lost
    acknowledged writes, so they must not vote before they are filled.
    """
    make_folder(world, folder, config, cluster, identity)
    format_devices(world, folder, config, cluster, devices, is_filled=are_new(rings, devices))
    if users:
        world.disk.replace(folder.users, users)
    write_rings(world.disk, folder.rings, rings)


def make_folder(
    world: World, folder: StorageFolder, config: Config, cluster: Cluster, identity: NodeIdentity
) -> None:
    """Create the folder of a node, without devices and rings."""
    for path in (folder.root, folder.rings, folder.devices):
        world.disk.make_folder(path)
    write_cluster(world.disk, folder.root, cluster)
    write_node(world.disk, folder.root, identity)


def format_devices(
    world: World,
    folder: StorageFolder,
    config: Config,
    cluster: Cluster,
    numbers: list[int],
    *,
    is_filled: bool = True,
) -> None:
    """Create those devices of a node that do not exist yet."""
    for number in numbers:
        device = DeviceFolder(world.disk, folder.device(number))
        if device.read() is None:
            map_size_bytes = config[DeviceSettings].map_size_bytes
            parent = choose_parent(world.disk, config[DeviceSettings].index_folders)
            device.format(
                world,
                cluster.cluster_id,
                number,
                map_size_bytes,
                is_filled=is_filled,
                index_parent=parent,
            )


def _node_id(world: World) -> str:
    return world.random.randbytes(16).hex()
