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
from compute.protocol.desired_state import DEVICES_MAX, Disk
from compute.protocol.hardware import Hardware
from storage.volume.nbd.grants import public_name

RECONNECT_S = 5
"""How long I/O waits for a disconnected disk. QEMU then pauses the guest before it sees an error,
and retries on resume. The monitor may block for as long.
"""

MIB = 2**20
IO_THREAD, BALLOON_ID = "io", "balloon"
IDE_SLOT = 0
"""The address of a disk on IDE: its channel. No disk has that slot on PCI."""
DIMMS_MAX = 16
"""How many times a guest's memory can be extended without a restart."""

_NAME_LENGTH = 27
_SWAPPED = "-"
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


def node_names(disk_id: str) -> tuple[str, str]:
    """Return the two names that a disk's block node can have. Each volume swap changes it."""
    name = device_name(disk_id)
    return name, name + _SWAPPED


def disk_of_node(name: str) -> str | None:
    """Return the id of the disk that a block node belongs to; None for other nodes."""
    return device_id(name.removesuffix(_SWAPPED))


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
    fd = folders.get(str(socket.parent), folders.get(str(socket.parent.resolve())))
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


def disk_device(
    disk: Disk, hardware: Hardware, slot: int | None, queues: int, *, is_first: bool = False
) -> dict[str, Any]:
    """Return the `device_add` arguments for a disk. The guest boots from it if `is_first`."""
    name = device_name(disk.id)
    device: dict[str, Any]
    if hardware.disk_bus == "sata":
        device = {"driver": "ide-hd", "bus": f"sata.{slot}"}
    elif hardware.disk_bus == "ide" and slot == IDE_SLOT:
        device = {"driver": "ide-hd", "bus": f"ide.{slot}"}
    elif hardware.disk_bus == "scsi":
        device = {"driver": "scsi-hd", "bus": "scsi.0", "scsi-id": slot, "lun": 0}
    else:
        # The default is one queue per vCPU, which changes after a live resize.
        device = {"driver": "virtio-blk-pci", "num-queues": queues, **_on_pci(hardware, slot)}
        device |= {"iothread": IO_THREAD} if hardware.generation else {}
    return {
        **device,
        "id": name,
        "drive": name,
        "serial": disk.serial,
        "werror": "stop",
        "rerror": "stop",
        **({"bootindex": 1} if is_first else {}),
    }


def cd_device(disk: Disk, hardware: Hardware, *, is_first: bool) -> dict[str, Any]:
    """Return the arguments for a CD. Unless `is_first`, it boots only if the disk does not."""
    name, position = device_name(disk.id), 0 if is_first else 1
    device: dict[str, Any] = {"driver": "ide-cd", "bus": "ide.0"}
    if hardware.has_scsi_cd:
        device = {"driver": "scsi-cd", "bus": "scsi.0", "scsi-id": DEVICES_MAX + position, "lun": 0}
    elif hardware.chipset == "q35" or hardware.disk_bus == "ide":  # ide.0 has one free unit
        device["bus"] = f"ide.{position}"
    return {**device, "id": name, "drive": name, "rerror": "stop", "bootindex": 1 + position}


def port_device(
    port_id: str, tap: Tap, hardware: Hardware, slot: int | None, queues: int = 1
) -> dict[str, Any]:
    """Return the `device_add` arguments for a network interface."""
    name = device_name(port_id)
    device: dict[str, Any] = {"driver": hardware.nic_model}
    if hardware.nic_model == "virtio":
        device = {"driver": "virtio-net-pci", "host_mtu": tap.mtu}
    if queues > 1:  # an interrupt for each direction of a queue, one for control, one for changes
        device |= {"mq": True, "vectors": 2 * queues + 2}
    return {
        **device,
        **_on_pci(hardware, slot),
        "id": name,
        "netdev": name,
        "mac": tap.mac,
        "romfile": "",  # nothing boots from the network
    }


def is_nic(qom_type: str) -> bool:
    """Return whether the type of an entry of `qom-list` is that of a network interface."""
    return any(name in qom_type for name in ("virtio-net", "e1000", "rtl8139"))


def _on_pci(hardware: Hardware, slot: int | None) -> dict[str, str]:
    bus = {"bus": "bridge"} if hardware.chipset == "q35" else {}
    return bus if slot is None else {**bus, "addr": f"{slot:x}"}


def dimm(number: int, size_mib: int) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the `object-add` and `device_add` arguments for hot-plugged memory."""
    backend = {"qom-type": "memory-backend-ram", "id": f"memory{number}", "size": size_mib * MIB}
    return backend, {"driver": "pc-dimm", "id": f"dimm{number}", "memdev": backend["id"]}
