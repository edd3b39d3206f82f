"""Operations on one libvirt domain. All functions block, and raise `libvirtError`.

libvirt accepts taps only by name, but ours are descriptors from another network namespace. So
interfaces are hot-plugged through libvirt's QMP passthrough. They take PCI slots from the top down,
while libvirt fills them from the bottom up.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any

import libvirt
import libvirt_qemu

from atoll.qmp import RefusedError
from compute.driver.interface import Found, Phase, Tap
from compute.driver.libvirt.description import ALIAS, TARGETS, disk_xml, targets_of
from compute.driver.qemu.devices import device_id, device_name, port_device
from compute.driver.qemu.folder import Spec
from compute.driver.qemu.machine import PHASES
from compute.protocol.desired_state import Disk
from compute.protocol.hardware import Hardware

_SLOTS = frozenset(range(32))
_READS_TO_RECONNECT = 4
"""Reads do not wait for a reconnect: one fails, one starts to reconnect, and a later one works."""


def find(connection: Any, guest_id: str) -> Any:
    """Return the domain of a guest, or None."""
    try:
        return connection.lookupByUUIDString(guest_id)
    except libvirt.libvirtError as error:
        if error.get_error_code() != libvirt.VIR_ERR_NO_DOMAIN:
            raise
        return None


def execute(domain: Any, command: str, fds: Sequence[int] = (), **arguments: object) -> Any:
    """Run a QMP command and return its result; also raises `RefusedError`."""
    request = json.dumps({"execute": command, "arguments": arguments})
    response = json.loads(libvirt_qemu.qemuMonitorCommandWithFiles(domain, request, list(fds))[0])
    if "error" in response:
        raise RefusedError(response["error"]["desc"])
    return response["return"]


def look(domain: Any, spec: Spec) -> Found:
    """Return the observed state of a domain."""
    state, reason = domain.state()
    if state == libvirt.VIR_DOMAIN_SHUTOFF:
        was_shut_down = reason == libvirt.VIR_DOMAIN_SHUTOFF_SHUTDOWN
        return spec.found(Phase.HALTED if was_shut_down else Phase.DEAD)
    targets, guest = targets_of(domain.XMLDesc()), spec.guest
    return replace(
        spec.found(PHASES.get(execute(domain, "query-status")["status"], Phase.RUNNING)),
        devices=frozenset((*targets, *filter(None, _slots(domain).values()))),
        sizes_bytes=_sizes_bytes(domain, targets),
        vcpus=guest.vcpus,
        vcpus_max=guest.vcpus,
        memory_mib=guest.memory_mib,
        memory_mib_max=guest.memory_mib,
    )


def resume(domain: Any) -> None:
    """Unpause a domain, unless it is running."""
    if domain.state()[0] != libvirt.VIR_DOMAIN_RUNNING:
        domain.resume()


def plug_disk(domain: Any, disk: Disk) -> None:
    """Hot-plug a disk, unless it is attached."""
    targets = targets_of(domain.XMLDesc())
    if disk.id not in targets:
        domain.attachDevice(disk_xml(disk, min(set(TARGETS) - set(targets.values()))))


def grow_disk(domain: Any, disk: Disk) -> None:
    """Notify a guest that a disk grew; see `compute.driver.qemu.hotplug.grow_disk`."""
    read = f'qemu-io -d {ALIAS}{disk.id}/virtio-backend "read -q 0 512"'
    for _ in range(_READS_TO_RECONNECT):
        execute(domain, "human-monitor-command", (), **{"command-line": read})
    target = targets_of(domain.XMLDesc()).get(disk.id, disk.id)
    domain.blockResize(target, disk.size_bytes, libvirt.VIR_DOMAIN_BLOCK_RESIZE_BYTES)


def plug_port(domain: Any, port_id: str, tap: Tap) -> None:
    """Hot-plug a network interface, unless it is attached."""
    name, slots = device_name(port_id), _slots(domain)
    if port_id not in slots.values():
        with suppress(RefusedError):  # no earlier attempt left one behind
            execute(domain, "netdev_del", id=name)
        execute(domain, "getfd", [tap.fd], fdname=name)
        execute(domain, "netdev_add", type="tap", id=name, fd=name)
        slot = max(_SLOTS - slots.keys(), default=0)
        execute(domain, "device_add", **port_device(port_id, tap, Hardware(), slot))


def unplug(domain: Any, id_: str) -> None:
    """Ask a guest to release a disk or port."""
    if id_ in targets_of(domain.XMLDesc()):
        try:
            domain.detachDeviceAlias(f"{ALIAS}{id_}", libvirt.VIR_DOMAIN_AFFECT_LIVE)
        except libvirt.libvirtError as error:
            is_gone = error.get_error_code() == libvirt.VIR_ERR_DEVICE_MISSING
            if not (is_gone or "in the process of unplug" in str(error)):
                raise
        return
    for command in ("netdev_del", "device_del"):
        with suppress(RefusedError):  # already requested
            execute(domain, command, id=device_name(id_))


def _sizes_bytes(domain: Any, targets: Mapping[str, str]) -> dict[str, int]:
    """Return the size of each disk, except of those that the guest has just released."""
    sizes_bytes = {}
    for id_, target in targets.items():
        try:
            sizes_bytes[id_] = domain.blockInfo(target)[0]
        except libvirt.libvirtError as error:
            # The disk leaves QEMU first, and libvirt's description of the domain a moment later.
            is_gone = error.get_error_code() == libvirt.VIR_ERR_INVALID_ARG
            if not (is_gone or "cannot find statistics" in str(error)):
                raise
    return sizes_bytes


def _slots(domain: Any) -> dict[int, str | None]:
    """Map each occupied PCI slot to its port id, or to None for other devices."""
    devices = execute(domain, "query-pci")[0]["devices"]
    return {one["slot"]: device_id(one["qdev_id"]) for one in devices}
