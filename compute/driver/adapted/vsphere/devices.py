"""Virtual hardware in the words of vSphere's API. Files are named as "[datastore] path"."""

from __future__ import annotations

from typing import Any

from pyVmomi import vim

from compute.driver.adapted.adapters import DISK
from compute.protocol.desired_state import Disk, Guest

PREFIX = "atoll-"
"""Before the id of a guest in its machine's name, and before the name of a port group."""
DESCRIPTOR = ".vmdk"
_SECTOR_SIZE_BYTES = 512
_IDE = 200  # the key of the controller that every machine has
_UNITS = frozenset(range(64)) - {7}  # which is the controller itself
_KINDS: Any = vim.vm.device


def machine(guest: Guest, console: str, drive: str | None) -> Any:
    """Return a machine without disks and interfaces, whose files lie beside its console's."""
    line = _KINDS.VirtualSerialPort.FileBackingInfo(fileName=console)
    devices = [
        _KINDS.ParaVirtualSCSIController(key=-1, busNumber=0, sharedBus="noSharing"),
        _KINDS.VirtualSerialPort(key=-2, backing=line, yieldOnPoll=True, connectable=_connected()),
    ]
    if drive:
        iso = _KINDS.VirtualCdrom.IsoBackingInfo(fileName=drive)
        place = {"controllerKey": _IDE, "unitNumber": 0}
        devices.append(_KINDS.VirtualCdrom(key=-3, backing=iso, connectable=_connected(), **place))
    return change(
        "add",
        *devices,
        name=f"{PREFIX}{guest.id}",
        uuid=guest.id,
        guestId="otherLinux64Guest",
        numCPUs=guest.vcpus,
        memoryMB=guest.memory_mib,
        files=vim.vm.FileInfo(vmPathName=f"{console.rpartition('/')[0]}/{PREFIX}{guest.id}.vmx"),
        extraConfig=[vim.option.OptionValue(key="answer.msg.serial.file.open", value="Append")],
    )


def change(operation: str, *devices: Any, **more: Any) -> Any:
    """Return what adds or removes devices, and leaves their files alone."""
    changes = [_KINDS.VirtualDeviceSpec(operation=operation, device=one) for one in devices]
    return vim.vm.ConfigSpec(deviceChange=changes, **more)


def descriptor(disk: Disk, size_bytes: int) -> bytes:
    """Return the text that makes a virtual disk of a raw file (Virtual Disk Format 5.0)."""
    sectors = size_bytes // _SECTOR_SIZE_BYTES
    return (
        '# Disk DescriptorFile\nversion=1\nCID=fffffffe\nparentCID=ffffffff\ncreateType="vmfs"\n'
        f'RW {sectors} VMFS "{disk.id}{DISK}"\n'
        'ddb.adapterType = "lsilogic"\nddb.geometry.heads = "255"\nddb.geometry.sectors = "63"\n'
        f'ddb.geometry.cylinders = "{sectors // (255 * 63)}"\n'
    ).encode()


def disk_device(file: str, size_bytes: int, present: list[Any]) -> Any:
    """Return a disk at the first free place. vSphere's snapshots must not divert its writes."""
    (key,) = (one.key for one in present if isinstance(one, _KINDS.ParaVirtualSCSIController))
    kind = _KINDS.VirtualDisk
    return kind(
        key=-1,
        controllerKey=key,
        unitNumber=min(_UNITS - {one.unitNumber for one in present if one.controllerKey == key}),
        capacityInKB=size_bytes // 1024,
        backing=kind.FlatVer2BackingInfo(fileName=file, diskMode="independent_persistent"),
    )


def port_device(group: str, mac: str) -> Any:
    """Return an interface in a port group."""
    backing = _KINDS.VirtualEthernetCard.NetworkBackingInfo(deviceName=group)
    return _KINDS.VirtualVmxnet3(
        key=-1, addressType="manual", macAddress=mac, backing=backing, connectable=_connected()
    )


def group_name(guest_id: str, port_id: str = "") -> str:
    """Return the name of a port's group, or how those of a guest begin; it has 59 bytes at most."""
    return f"{PREFIX}{guest_id[-12:]}.{port_id}"


def by_id(present: list[Any]) -> dict[str, Any]:
    """Return the disks and interfaces among a machine's devices."""
    found = {}
    for one in present:
        if isinstance(one, _KINDS.VirtualDisk):
            found[one.backing.fileName.rpartition("/")[2].removesuffix(DESCRIPTOR)] = one
        elif getattr(one.backing, "deviceName", "").startswith(PREFIX):
            found[one.backing.deviceName.partition(".")[2]] = one
    return found


def _connected() -> Any:
    info = _KINDS.VirtualDevice.ConnectInfo
    return info(startConnected=True, connected=True, allowGuestControl=False)
