"""Experimental: Xen through libvirt, from dom0. It has never run on a real Xen host.

https://libvirt.org/drvxen.html
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from string import ascii_lowercase
from typing import Any
from xml.etree.ElementTree import Element, fromstring, tostring
from xml.sax.saxutils import quoteattr

import libvirt

from atoll.world import World
from compute.driver.adapted.adapters import DISK, Adapters, bridge_of
from compute.driver.adapted.driver import AdaptedDriver, adapt
from compute.driver.adapted.hypervisor import Bridged
from compute.driver.interface import Host, Phase
from compute.driver.libvirt.domain import find
from compute.protocol.desired_state import Disk, Guest
from compute.settings import ComputeSettings

_LETTERS = ascii_lowercase.replace("d", "")  # the config drive is hdd, which Xen counts as xvdd
_PHASES = {libvirt.VIR_DOMAIN_PAUSED: Phase.PAUSED, libvirt.VIR_DOMAIN_CRASHED: Phase.BROKEN}


@asynccontextmanager
async def open_xen(
    folder: Path, settings: ComputeSettings, world: World
) -> AsyncIterator[AdaptedDriver]:
    """Open the Xen driver; raises as `adapt` does."""
    libvirt.registerErrorHandler(lambda _context, _error: None, None)  # else libvirt prints errors
    yield await adapt(Xen(folder, world), folder, world)


class Xen:
    """A `Hypervisor`. Only the class attributes are specific to Xen; the rest is plain libvirt."""

    uri, kind, bus, disk_prefix, nic = "xen:///system", "xen", "xen", "xvd", "netfront"
    errors: tuple[type[Exception], ...] = (libvirt.libvirtError,)

    def __init__(self, folder: Path, world: World) -> None:
        self._folder = folder
        self._files = world.disk
        self._connection: Any = None

    def describe(self) -> Host:
        """Return the capacity of the whole machine, which is more than dom0 sees."""
        connection = self._connect()
        cpu, memory_mib, vcpus, *_ = connection.getInfo()
        return Host(
            kind=connection.getType(),
            version=connection.getVersion(),
            accelerator=self.kind,
            cpu=cpu,
            vcpus=vcpus,
            memory_mib=memory_mib,
        )

    def look(self, guest_id: str) -> tuple[Phase, frozenset[str]] | None:
        """Return a domain's phase and devices."""
        if (domain := find(self._connect(), guest_id)) is None:
            return None
        state, reason = domain.state()
        phase = _PHASES.get(state, Phase.RUNNING)
        if state == libvirt.VIR_DOMAIN_SHUTOFF:
            phase = Phase.HALTED if reason == libvirt.VIR_DOMAIN_SHUTOFF_SHUTDOWN else Phase.DEAD
        return phase, frozenset(self._devices(guest_id))

    def define(self, guest: Guest, console: Path, drive: Path | None) -> None:
        """Define a fully virtualized (HVM) domain."""
        cd = f"""<disk type="file" device="cdrom"><driver name="qemu" type="raw"/>
            <source file={quoteattr(str(drive))}/><target dev="hdd" bus="ide"/></disk>"""
        self._connect().defineXML(f"""<domain type="{self.kind}">
          <name>atoll-{guest.id}</name><uuid>{guest.id}</uuid>
          <memory unit="MiB">{guest.memory_mib}</memory><vcpu>{guest.vcpus}</vcpu>
          <os><type arch="x86_64">hvm</type><boot dev="hd"/></os>
          <features><acpi/><apic/><pae/></features>
          <devices>
            <serial type="file"><source path={quoteattr(str(console))} append="on"/></serial>
            <video><model type="vga"/></video>{cd if drive else ""}
          </devices>
        </domain>""")

    def resume(self, guest_id: str) -> None:
        """Start or unpause a domain."""
        domain = self._domain(guest_id)
        if domain.isActive():
            domain.resume()
        else:
            domain.create()

    def pause(self, guest_id: str) -> None:
        """Stop a domain's vCPUs."""
        self._domain(guest_id).suspend()

    def press_power(self, guest_id: str) -> None:
        """Ask a domain to shut down."""
        self._domain(guest_id).shutdown()

    def undefine(self, guest_id: str) -> None:
        """Destroy and undefine a domain."""
        if (domain := find(self._connect(), guest_id)) is not None:
            if domain.isActive():
                domain.destroy()
            domain.undefine()

    def plug_disk(self, guest_id: str, disk: Disk, file: Path) -> None:
        """Attach a disk under the first free target name."""
        devices = self._devices(guest_id).values()
        taken = {target.get("dev") for one in devices for target in one.iter("target")}
        name = min({self.disk_prefix + letter for letter in _LETTERS} - taken)
        xml = f"""<disk type="file" device="disk"><driver name="qemu" type="raw"/>
          <source file={quoteattr(str(file))}/><target dev="{name}" bus="{self.bus}"/>
          {"<readonly/>" if disk.is_read_only else ""}</disk>"""
        self._attach(guest_id, xml)

    def plug_port(self, guest_id: str, port: Bridged) -> None:
        """Attach a network interface."""
        xml = f"""<interface type="bridge"><source bridge="{port.bridge}"/>
          <mac address="{port.mac}"/><target dev="{port.link}"/><model type="{self.nic}"/>
        </interface>"""
        self._attach(guest_id, xml)

    def unplug(self, guest_id: str, device_id: str) -> None:
        """Detach a device from the persistent definition, and then from the running domain."""
        for xml_flags, detach_flags in (
            (libvirt.VIR_DOMAIN_XML_INACTIVE, libvirt.VIR_DOMAIN_AFFECT_CONFIG),
            (0, libvirt.VIR_DOMAIN_AFFECT_LIVE),
        ):
            if (device := self._devices(guest_id, xml_flags).get(device_id)) is not None:
                self._domain(guest_id).detachDeviceFlags(tostring(device, "unicode"), detach_flags)

    def _attach(self, guest_id: str, xml: str) -> None:
        domain = self._domain(guest_id)
        live = libvirt.VIR_DOMAIN_AFFECT_LIVE if domain.isActive() else 0
        domain.attachDeviceFlags(xml, libvirt.VIR_DOMAIN_AFFECT_CONFIG | live)

    def _devices(self, guest_id: str, flags: int = 0) -> dict[str, Element]:
        """Return a domain's disks and interfaces by id, identified by their file or bridge."""
        ports = {
            bridge_of(one): one for one in Adapters(self._files, self._folder / guest_id).ids()
        }
        described = fromstring(self._domain(guest_id).XMLDesc(flags))  # noqa: S314 - libvirt's own
        devices = {}
        for device in described.findall("devices/*"):
            for source in device.findall("source"):
                if (name := Path(source.get("file", "")).name).endswith(DISK):
                    devices[name.removesuffix(DISK)] = device
                elif port_id := ports.get(source.get("bridge", "")):
                    devices[port_id] = device
        return devices

    def _domain(self, guest_id: str) -> Any:
        return self._connect().lookupByUUIDString(guest_id)

    def _connect(self) -> Any:
        if self._connection is None or not self._connection.isAlive():
            self._connection = libvirt.open(self.uri)
        return self._connection
