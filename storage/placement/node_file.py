"""`node.json`: says which node of its cluster a data folder belongs to."""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass, replace
from pathlib import Path

from atoll.errors import RefusedError
from atoll.world import Disk, FileTooLargeError, read_file
from ring import Device

FILE_NAME = "node.json"
FILE_SIZE_BYTES_MAX = 64 * 1024
NODES_MAX = 4096


@dataclass(frozen=True, slots=True)
class NodeIdentity:
    """How the other nodes know a node.

    Attributes:
        node_id: 32 hex digits.
        number: the number of the node in the cluster, below `NODES_MAX`. No two living nodes share
            one, because it is part of the timestamps that a node draws.
        address: "host:port" where the other nodes reach it, as in the rings' entries for its
            devices; empty if the node is the only one, which then owns all devices.
        name: the name with which it registers in the roster; empty for the host name.
        former_address: its address before the last change, which the rings may still have.
        moved_devices: the devices that it had then. Another node may get the former address.
        listen: its `server.listen`, unless that is set; empty for the usual default.
    """

    node_id: str
    number: int = 0
    address: str = ""
    name: str = ""
    former_address: str = ""
    moved_devices: tuple[int, ...] = ()
    listen: str = ""

    def owns(self, device: Device) -> bool:
        """Tell whether a device of the rings belongs to this node."""
        if not self.address:
            return True
        at = rpc_address(device)
        return at == self.address or (at == self.former_address and device.id in self.moved_devices)


ALONE = NodeIdentity("0" * 32)
"""The node of a cluster that has only one."""


def rpc_address(device: Device) -> str:
    """Return the address at which other nodes reach the node of a device."""
    return f"{device.replication_node or device.node}:{device.replication_port or device.port}"


def write_node(disk: Disk, data: Path, node: NodeIdentity) -> None:
    """Store which node a data folder belongs to."""
    fields = {name: value for name, value in asdict(node).items() if value not in ("", ())}
    disk.replace(data / FILE_NAME, json.dumps(fields, indent=2).encode() + b"\n")


def read_node(disk: Disk, data: Path) -> NodeIdentity:
    """Return which node a data folder belongs to; without a file, it is the only node.

    Raises:
        RefusedError: the file is damaged.
    """
    path = data / FILE_NAME
    try:
        text = read_file(disk, path, FILE_SIZE_BYTES_MAX)
    except FileNotFoundError:
        return ALONE
    except FileTooLargeError as error:
        raise RefusedError(f"{path}: damaged: {error}") from error
    try:
        node = NodeIdentity(**json.loads(text))
        node = replace(node, moved_devices=tuple(node.moved_devices))
        sound = len(bytes.fromhex(node.node_id)) == 16 and 0 <= node.number < NODES_MAX
    except (ValueError, TypeError) as error:
        raise RefusedError(f"{path}: damaged: {error}") from error
    if not sound:
        raise RefusedError(f"{path}: damaged: no node id, or no number")
    return node


def default_settings(disk: Disk, data: Path) -> dict[str, object]:
    """Return the defaults that a node got when it was created; raises as `read_node` does."""
    listen = read_node(disk, data).listen
    return {"server.listen": listen} if listen else {}
