"""Virtual hardware as objects of the vSphere API. Files are named "[datastore] path"."""

from __future__ import annotations

from typing import Any

from pyVmomi import vim

from compute.driver.adapted.adapters import DISK
from compute.protocol.desired_state import Disk, Guest

PREFIX = "atoll-"
"""The prefix of the names of Atoll's machines and port groups."""
DESCRIPTOR = ".vmdk"
_SECTOR_SIZE_BYTES = 512
_IDE = 200  # the key of the controller that every machine has
_UNITS = frozenset(range(64)) - {7}  # unit 7 is the controller itself
_DEVICES: Any = vim.vm.device


def machine(guest: Guest, console: str, drive: str | None) -> Any:
    """Return the spec of a machine without disks or ports, stored beside its console log."""
    line = _DEVICES.VirtualSerialPort.FileBackingInfo(fileName=console)
    devices = [
        _DEVICES.ParaVirtualSCSIController(key=-1, busNumber=0, sharedBus="noSharing"),
        _DEVICES.VirtualSerialPort(
            key=-2, backing=line, yieldOnPoll=True, connectable=_connected()
        ),
    ]
    if drive:
        iso = _DEVICES.VirtualCdrom.IsoBackingInfo(fileName=drive)
        address = {"controllerKey": _IDE, "unitNumber": 0}
        devices.append(
            _DEVICES.VirtualCdrom(key=-3, backing=iso, connectable=_connected(), **address)
        )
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
    """Return a spec that adds or removes devices without touching their files."""
    changes = [_DEVICES.VirtualDeviceSpec(operation=operation, device=one) for one in devices]
    return vim.vm.ConfigSpec(deviceChange=changes, **more)


def descriptor(disk: Disk, size_bytes: int) -> bytes:
    """Return the VMDK descriptor for a raw file (Virtual Disk Format 5.0)."""
    sectors = size_bytes // _SECTOR_SIZE_BYTES
    return (
        '# Disk DescriptorFile\nversion=1\nCID=fffffffe\nparentCID=ffffffff\ncreateType="vmfs"\n'
        f'RW {sectors} VMFS "{disk.id}{DISK}"\n'
        'ddb.adapterType = "lsilogic"\nddb.geometry.heads = "255"\nddb.geometry.sectors = "63"\n'
        f'ddb.geometry.cylinders = "{sectors // (255 * 63)}"\n'
    ).encode()


def disk_device(file: str, size_bytes: int, present: list[Any]) -> Any:
    """Return a disk on the first free unit. It is independent, so vSphere snapshots skip it."""
    (key,) = (one.key for one in present if isinstance(one, _DEVICES.ParaVirtualSCSIController))
    kind = _DEVICES.VirtualDisk
    return kind(
        key=-1,
        controllerKey=key,
        unitNumber=min(_UNITS - {one.unitNumber for one in present if one.controllerKey == key}),
        capacityInKB=size_bytes // 1024,
        backing=kind.FlatVer2BackingInfo(fileName=file, diskMode="independent_persistent"),
    )


def port_device(group: str, mac: str) -> Any:
    """Return a network adapter that is connected to a port group."""
    backing = _DEVICES.VirtualEthernetCard.NetworkBackingInfo(deviceName=group)
    return _DEVICES.VirtualVmxnet3(
        key=-1, addressType="manual", macAddress=mac, backing=backing, connectable=_connected()
    )


def group_name(guest_id: str, port_id: str = "") -> str:
    """Return a port group's name (at most 59 bytes); without `port_id`, the guest's name prefix."""
    return f"{PREFIX}{guest_id[-12:]}.{port_id}"


def by_id(present: list[Any]) -> dict[str, Any]:
    """Return a machine's disks and network adapters, by device id."""
    matches = {}
    for device in present:
        if isinstance(device, _DEVICES.VirtualDisk):
            matches[device.backing.fileName.rpartition("/")[2].removesuffix(DESCRIPTOR)] = device
        elif getattr(device.backing, "deviceName", "").startswith(PREFIX):
            matches[device.backing.deviceName.partition(".")[2]] = device
    return matches


def _connected() -> Any:
    info = _DEVICES.VirtualDevice.ConnectInfo
    return info(startConnected=True, connected=True, allowGuestControl=False)
