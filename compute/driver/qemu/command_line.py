"""Builds QEMU's command line. It contains no text that a user supplied."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

from compute.driver.interface import Tap
from compute.driver.qemu.cgroups import THREADS_MAX
from compute.driver.qemu.devices import (
    DIMMS_MAX,
    cd_device,
    device_name,
    dimm,
    disk_device,
    disk_node,
    port_device,
    slot_key,
)
from compute.driver.qemu.folder import CONSOLE_SIZE_BYTES_MAX, DRIVE, Spec
from compute.driver.qemu.users import GuestUsers
from compute.preflight import PROGRAM

LAUNCH = 'echo $$ >pid; echo 500 >/proc/self/oom_score_adj; cd /; exec "$@"'
"""Runs in the guest's folder. The OOM killer is to choose a guest before Atoll's processes."""

_SANDBOX = "on,obsolete=deny,elevateprivileges=deny,spawn=deny,resourcecontrol=deny"
_DMI = "manufacturer=OpenStack Foundation,product=OpenStack Nova,family=Virtual Machine"
"""cloud-init detects OpenStack by these SMBIOS fields."""
_OPEN_FILES_MAX = 1024
_CODE_CACHE_MIB_MIN, _CODE_CACHE_MIB_MAX = 128, 256
"""The size of TCG's cache. Even a small Linux overflows 32 MiB while booting, which slows it."""


def command_line(
    spec: Spec, users: GuestUsers, fds: Mapping[str, int], taps: Mapping[str, Tap]
) -> list[str]:
    """Return the command that starts a guest as a detached process, and exits at once.

    Args:
        fds: inherited descriptors, by file name in the guest's folder. "state" carries the memory
            of an incoming guest.
    """
    return [
        *("setsid", "--fork", "sh", "-c", LAUNCH, "sh"),
        *users.command(spec.user),
        *("prlimit", "--core=0", f"--fsize={4 * CONSOLE_SIZE_BYTES_MAX}"),
        *(f"--nofile={_OPEN_FILES_MAX}", f"--nproc={THREADS_MAX}", "--"),
        *(PROGRAM, "-nodefaults", "-no-user-config", "-S", "-no-shutdown", "-sandbox", _SANDBOX),
        *_machine(spec),
        *_size(spec),
        *_channels(fds),
        *_extras(spec, fds),
        *_devices(spec, taps),
    ]


def _machine(spec: Spec) -> list[str]:
    guest = spec.guest
    cache_mib = min(max(guest.memory_mib // 4, _CODE_CACHE_MIB_MIN), _CODE_CACHE_MIB_MAX)
    # With multi-threaded TCG, a hot-plugged vCPU needs a free part of the cache, or QEMU aborts.
    threads = "single" if guest.grows else "multi"
    emulation = f"tcg,thread={threads},tb-size={cache_mib}"
    return [
        *("-name", f"guest={guest.id},debug-threads=on", "-uuid", guest.id),
        *("-machine", spec.machine, "-cpu", spec.cpu),
        *("-accel", emulation if spec.accelerator == "tcg" else spec.accelerator),
        *("-smbios", f"type=1,{_DMI},serial={guest.id},uuid={guest.id}"),
        *("-boot", "strict=on", "-vga", "std", "-display", "none", "-vnc", "none"),
        *("-usb", "-device", "usb-tablet"),  # keeps the guest's pointer aligned with the viewer's
    ]


def _size(spec: Spec) -> list[str]:
    processors, memory = str(spec.guest.vcpus), f"{spec.guest.memory_mib}M"
    if spec.vcpus_max:
        processors += f",maxcpus={spec.vcpus_max},sockets={spec.vcpus_max}"
    if spec.memory_mib_max > spec.guest.memory_mib:
        memory += f",slots={DIMMS_MAX},maxmem={spec.memory_mib_max}M"
    arguments = ["-smp", processors, "-m", memory]
    for number, size_mib in enumerate(spec.dimms_mib):
        backend, device = dimm(number, size_mib)
        arguments += ("-object", _json(backend), "-device", _json(device))
    return arguments


def _extras(spec: Spec, fds: Mapping[str, int]) -> list[str]:
    """Return optional arguments. The config drive is a CD, so that it shifts no disk's name."""
    arguments: list[str] = []
    if DRIVE in fds:
        file = "driver=file,node-name=config,filename=/dev/fdset/2,read-only=on,locking=off"
        arguments += ("-add-fd", f"fd={fds[DRIVE]},set=2", "-blockdev", file)
        arguments += ("-device", "ide-cd,drive=config")
    if spec.guest.has_agent:
        arguments += ("-chardev", f"socket,id=agent,fd={fds['agent']},server=on,wait=off")
        arguments += ("-device", "virtio-serial-pci")
        arguments += ("-device", "virtserialport,chardev=agent,name=org.qemu.guest_agent.0")
    if "state" in fds:
        arguments += ("-incoming", f"fd:{fds['state']}")
    return arguments


def _channels(fds: Mapping[str, int]) -> list[str]:
    """Return the arguments for the monitors and the serial console, on inherited descriptors."""
    arguments: list[str] = []
    for name in ("qmp", "qmp2"):
        arguments += ("-chardev", f"socket,id={name},fd={fds[name]},server=on,wait=off")
        arguments += ("-mon", f"chardev={name},mode=control")
    console = f"socket,id=serial,fd={fds['serial']},server=on,wait=off"
    return [
        *arguments,
        *("-add-fd", f"fd={fds['console.log']},set=1"),
        *("-chardev", f"{console},logfile=/dev/fdset/1,logappend=on", "-serial", "chardev:serial"),
    ]


def _devices(spec: Spec, taps: Mapping[str, Tap]) -> list[str]:
    def slot(key: str) -> dict[str, str]:
        return {"addr": f"{spec.slots[key]:x}"} if key in spec.slots else {}

    arguments = ["-device", "virtio-rng-pci"]
    for number, disk in enumerate(spec.guest.disks):
        arguments += ("-blockdev", _json(disk_node(disk, spec.folders)))
        device = cd_device(disk) if disk.is_cd else disk_device(disk, is_first=number == 0)
        arguments += ("-device", _json(device | slot(slot_key(disk))))
    for port_id in spec.guest.ports:
        tap = taps[port_id]
        arguments += ("-netdev", f"tap,id={device_name(port_id)},fd={tap.fd}")
        arguments += ("-device", _json(port_device(port_id, tap) | slot(port_id)))
    return arguments


def _json(value: Mapping[str, Any]) -> str:
    return json.dumps(value)
