"""QEMU's descriptions of disks and interfaces, shared by the command line and hot-plugging."""

from __future__ import annotations

import re
from base64 import b32decode, b32encode
from collections.abc import Mapping
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, unquote, urlsplit
from uuid import UUID

from compute.driver.interface import Tap
from compute.protocol.desired_state import Disk
from storage.volume.nbd.grants import public_name

RECONNECT_S = 5
"""How long I/O waits for a disconnected disk. QEMU then pauses the guest before it sees an error,
and retries on resume. The monitor may block for as long.
"""

MIB = 2**20
DIMMS_MAX = 16
"""How many times a guest's memory can be extended without a restart."""

_NAME_LENGTH = 27
_ARGUMENT = re.compile(r"qemu-[\w-]+: (?:--?\w+ (?:{.*}|\S+): )?")


def device_name(device_id: str) -> str:
    """Return QEMU's name for a disk or port. QEMU allows at most 31 characters."""
    return "d" + b32encode(UUID(device_id).bytes).decode().rstrip("=").lower()


def device_id(name: str) -> str | None:
    """Return the disk or port id for a QEMU device name; None for other devices."""
    if len(name) != _NAME_LENGTH or not name.startswith("d"):
        return None
    try:
        return str(UUID(bytes=b32decode(name[1:].upper() + "======")))
    except ValueError:
        return None


def socket_of(disk: Disk) -> Path:
    """Return the Unix socket that a disk is served on."""
    return Path(parse_qs(urlsplit(disk.uri).query)["socket"][0])


def export_of(disk: Disk) -> str:
    """Return the public name of a disk's export, which may appear on a command line."""
    return public_name(unquote(urlsplit(disk.uri).path[1:]))


def disk_node(disk: Disk, folders: Mapping[str, int]) -> dict[str, Any]:
    """Return the `blockdev-add` arguments for a disk's NBD export.

    Args:
        folders: directory descriptors that QEMU inherited, by path. Through them it reaches sockets
            whose path is too long, or passes through folders that its user may not enter.
    """
    socket = socket_of(disk)
    fd = folders.get(str(socket.parent))
    return {
        "driver": "nbd",
        "node-name": device_name(disk.id),
        "server": {
            "type": "unix",
            "path": str(socket) if fd is None else f"/proc/self/fd/{fd}/{socket.name}",
        },
        "export": export_of(disk),
        "reconnect-delay": RECONNECT_S,
        "discard": "unmap",
        "read-only": disk.is_read_only,
    }


def explain(message: str, folders: Mapping[str, int]) -> str:
    """Return a QEMU error without its echoed arguments, and with descriptors shown as paths."""
    message = _ARGUMENT.sub("", message)
    for path, fd in folders.items():
        message = message.replace(f"/proc/self/fd/{fd}/", f"{path}/")
    return message


def disk_device(disk: Disk, *, is_first: bool = False) -> dict[str, Any]:
    """Return the `device_add` arguments for a disk. The guest boots from it if `is_first`."""
    name = device_name(disk.id)
    return {
        "driver": "virtio-blk-pci",
        "id": name,
        "drive": name,
        "serial": disk.serial,
        "num-queues": 1,  # the default is one per vCPU, which changes after a live resize
        "werror": "stop",
        "rerror": "stop",
        **({"bootindex": 1} if is_first else {}),
    }


def cd_device(disk: Disk) -> dict[str, Any]:
    """Return the arguments for a CD. It boots only until a system is installed on the disk."""
    name = device_name(disk.id)
    return {
        "driver": "ide-cd",
        "id": name,
        "drive": name,
        "bus": "ide.0",
        "rerror": "stop",
        "bootindex": 2,
    }


def port_device(port_id: str, tap: Tap) -> dict[str, Any]:
    """Return the `device_add` arguments for a network interface."""
    name = device_name(port_id)
    return {
        "driver": "virtio-net-pci",
        "id": name,
        "netdev": name,
        "mac": tap.mac,
        "host_mtu": tap.mtu,
        "romfile": "",  # nothing boots from the network
    }


def slot_key(disk: Disk) -> str:
    """Return a key for a disk that is the same on every host, unlike its attachment id."""
    return disk.serial or disk.id


def dimm(number: int, size_mib: int) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the `object-add` and `device_add` arguments for hot-plugged memory."""
    backend = {"qom-type": "memory-backend-ram", "id": f"memory{number}", "size": size_mib * MIB}
    return backend, {"driver": "pc-dimm", "id": f"dimm{number}", "memdev": backend["id"]}
