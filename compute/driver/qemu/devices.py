"""How QEMU is told of disks and interfaces: in the same words at its start and while it runs."""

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
"""So long a guest's reads and writes wait for a disk that went away. Then the guest is stopped
before it hears of a failure, and goes on from there. QEMU's monitor may have to wait as long."""

MIB = 2**20
DIMMS_MAX = 16
"""So often the memory of a guest can grow before it needs a new start."""

_NAME_LENGTH = 27
_ARGUMENT = re.compile(r"qemu-[\w-]+: (?:--?\w+ (?:{.*}|\S+): )?")


def device_name(device_id: str) -> str:
    """Return what QEMU calls a disk or port; its names have at most 31 characters."""
    return "d" + b32encode(UUID(device_id).bytes).decode().rstrip("=").lower()


def device_id(name: str) -> str | None:
    """Return the id of a disk or port by what QEMU calls it; None for what is neither."""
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
    """Return where a disk's bytes are, for `blockdev-add`.

    Args:
        disk: that is served.
        folders: descriptors that the guest's process inherited, by path. Through them it reaches
            sockets below folders that its user may not enter, and those with long paths.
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


def explain(said: str, folders: Mapping[str, int]) -> str:
    """Return what QEMU said was wrong, without its arguments, and with paths as we know them."""
    said = _ARGUMENT.sub("", said)
    for path, fd in folders.items():
        said = said.replace(f"/proc/self/fd/{fd}/", f"{path}/")
    return said


def disk_device(disk: Disk, *, is_first: bool = False) -> dict[str, Any]:
    """Return a disk as the guest has it, for `device_add`.

    Args:
        disk: whose node is there.
        is_first: whether the guest boots from it.
    """
    name = device_name(disk.id)
    return {
        "driver": "virtio-blk-pci",
        "id": name,
        "drive": name,
        "serial": disk.serial,
        "num-queues": 1,  # by default one a processor, which differs once a guest has grown
        "werror": "stop",
        "rerror": "stop",
        **({"bootindex": 1} if is_first else {}),
    }


def port_device(port_id: str, tap: Tap) -> dict[str, Any]:
    """Return an interface as the guest has it, for `device_add`."""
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
    """Return what a disk is known by on any host, whatever its attachment there."""
    return disk.serial or disk.id


def dimm(number: int, size_mib: int) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return added memory as the host has it, for `object-add`, and as the guest does."""
    backend = {"qom-type": "memory-backend-ram", "id": f"memory{number}", "size": size_mib * MIB}
    return backend, {"driver": "pc-dimm", "id": f"dimm{number}", "memdev": backend["id"]}
