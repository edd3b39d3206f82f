"""Changes the address of a node.

The operator changes it in the folder of the stopped node. When the node runs again, it still
reaches the others, and its own devices vote, so it can decide on rings that have the new address.
If the others have moved too, it reaches them through `storage.node.routes`.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from atoll.config.settings import address_error
from atoll.errors import OperatorError
from atoll.world import Disk
from atoll.world.own_address import WILDCARDS
from ring import Device
from storage.data_folder import StorageFolder
from storage.node.endpoints import host_of
from storage.node.routes import write_routes
from storage.placement.node_file import NodeIdentity, read_node, rpc_address, write_node
from storage.placement.rings import Rings, read_rings
from storage.placement.rings_file import RingsFile

OPEN_SEGMENTS = "open"
"""The folder of a device that holds the open segments of volumes."""


def set_address(disk: Disk, data: Path, address: str, peers: Sequence[str] = ()) -> None:
    """Give the stopped node in a folder another address; safe to repeat.

    Args:
        peers: "OLD=NEW" for each node that moves at the same time; may include this one.

    Raises:
        OperatorError: the address is invalid or taken, or the node is not a member of a cluster.
    """
    _check_address(address)
    identity, folder = read_node(disk, data), StorageFolder(data)
    if not identity.address:
        raise OperatorError(
            f"{data}: not a node that atoll cluster init or atoll node join created"
        )
    rings = read_rings(disk, folder.rings)
    # The cluster may have accepted a move that this folder abandoned before it learned of that.
    marker = folder.abandoned_move(identity.former_address, address)
    if address == listed_address(rings, identity.number) and marker.name in disk.entries(data):
        former, owner = identity.former_address, replace(identity, address=address)
    else:
        former, owner = _check_move(identity, rings, address), identity
    routes = _parse_routes(peers, rings.members, former, address)
    devices = tuple(sorted(number for number, one in rings.devices.items() if owner.owns(one)))
    # Volumes know nodes by their addresses; see `storage.volume.hosting.membership.finish_move`.
    traces = (folder.volumes, *(folder.device(number) / OPEN_SEGMENTS for number in devices))
    if any(map(disk.entries, traces)):
        disk.replace(folder.move_marker(former), b"")
    moved = replace(identity, address=address, former_address=former, moved_devices=devices)
    if host_of(identity.listen) == host_of(identity.address):
        moved = replace(moved, listen=f"{host_of(address)}:{identity.listen.rpartition(':')[2]}")
    if is_moving(identity, rings) and address != identity.address:
        disk.replace(folder.abandoned_move(former, identity.address), b"")
    write_routes(disk, data, routes)
    write_node(disk, data, moved)
    if marker.name in disk.entries(data):
        disk.unlink(marker)


def _check_move(identity: NodeIdentity, rings: Rings, address: str) -> str:
    """Return the address that a node moves from; raise OperatorError if it must not move."""
    former = identity.former_address if is_moving(identity, rings) else identity.address
    if former not in rings.members:
        if (listed := listed_address(rings, identity.number)) == address:
            raise OperatorError(
                f"the cluster expects this node at {listed}, but this data folder has no record "
                "of a move there; another machine has probably taken its place"
            )
        if listed:
            raise OperatorError(f"the cluster expects this node at {listed}; {advice_for(listed)}")
        raise OperatorError("this node was removed from the cluster; let it join again")
    if address != former and address in rings.members:
        raise OperatorError(f"another node has the address {address}")
    return former


def listed_address(rings: Rings, number: int) -> str:
    """Return the address at which the rings list the node with a number, or ""."""
    return next((at for at, listed in rings.file.nodes.items() if listed == number), "")


def advice_for(listed: str) -> str:
    """Return what to do with a machine whose node number the rings list at another address."""
    return (
        f"if you gave this data folder that address, keep it and run atoll node address {listed}; "
        "only if a copy runs there, or this node was removed, run atoll node join with an empty "
        "data folder"
    )


def former_addresses(disk: Disk, folder: StorageFolder) -> set[str]:
    """Return the earlier addresses by which volumes may still know the node in a folder."""
    prefix, names = folder.move_marker("").name, disk.entries(folder.root)
    return {name.removeprefix(prefix) for name in names if name.startswith(prefix)}


def _check_address(address: str) -> None:
    if message := address_error(address):
        raise OperatorError(f"the address {message}")
    if not int(address.rpartition(":")[2]):
        raise OperatorError("the address needs a port other than 0")
    if host_of(address) in WILDCARDS:
        raise OperatorError(f"other nodes cannot connect to {address}")


def _parse_routes(
    peers: Sequence[str], members: set[str], former: str, address: str
) -> dict[str, str]:
    """Return the routes to other nodes, for a node that moves from `former` to `address`."""
    moves = {former: address}
    for text in peers:
        old, _, new = text.partition("=")
        if not new:
            raise OperatorError(f"--peer {text}: expected OLD=NEW, each as HOST:PORT")
        _check_address(new)
        if old not in members:
            if new in members:
                continue  # it has moved already
            known = ", ".join(sorted(members))
            raise OperatorError(f"--peer {text}: there is no node {old}; the nodes are: {known}")
        if moves.setdefault(old, new) != new:
            raise OperatorError(f"--peer {text}: that node also gets the address {moves[old]}")
        if (new != old and new in members) or list(moves.values()).count(new) > 1:
            raise OperatorError(f"--peer {text}: another node has the address {new}")
    return {old: new for old, new in moves.items() if old not in (former, new)}


def is_moving(identity: NodeIdentity, rings: Rings) -> bool:
    """Tell whether the rings still have a node's former address."""
    is_listed = rings.file.nodes.get(identity.former_address) == identity.number
    return is_listed and identity.address not in rings.members


def with_new_address(rings: Rings, identity: NodeIdentity) -> RingsFile:
    """Return the next rings, in which a moving node has its new address. No voter changes."""
    from ring.builder import Builder  # it loads numpy

    host, _, port = identity.address.rpartition(":")

    def readdress(device: Device) -> Device:
        if rpc_address(device) != identity.former_address:
            return device
        # `node` stays: it names a failure domain, and so decides which devices vote.
        return replace(device, replication_node=host, replication_port=int(port))

    def moved(data: bytes) -> bytes:
        builder = Builder.load(data)
        for device in filter(None, builder.devices):
            if (changed := readdress(device)) != device:
                builder.put_device(changed)
        return builder.dump()

    file = rings.file
    nodes = {at: number for at, number in file.nodes.items() if at != identity.former_address}
    return replace(
        file,
        epoch=file.epoch + 1,
        rings={name: moved(data) for name, data in file.rings.items()},
        other={name: moved(data) for name, data in file.other.items()},
        nodes={**nodes, identity.address: identity.number},
        queue=tuple(replace(one, added=one.added and readdress(one.added)) for one in file.queue),
    )
