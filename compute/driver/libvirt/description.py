"""Guests and disks in libvirt's XML (https://libvirt.org/formatdomain.html)."""

from __future__ import annotations

from pathlib import Path
from string import ascii_lowercase
from xml.etree.ElementTree import fromstring
from xml.sax.saxutils import escape, quoteattr

from compute.driver.qemu.devices import export_of, socket_of
from compute.driver.qemu.folder import DRIVE, Spec
from compute.protocol.desired_state import Disk

TARGETS = tuple(f"vd{letter}" for letter in ascii_lowercase)
ALIAS = "ua-"
"""The prefix of a disk's alias; libvirt reserves it for aliases that users choose."""
_AGENT = '<channel type="unix"><target type="virtio" name="org.qemu.guest_agent.0"/></channel>'


def domain_xml(spec: Spec, folder: Path, *, has_drive: bool) -> str:
    """Return the domain XML of a guest, without its network interfaces."""
    guest = spec.guest
    drive = f"""<disk type="file" device="cdrom"><driver type="raw"/>
        <source file={quoteattr(str(folder / DRIVE))}/><target dev="hda" bus="ide"/></disk>"""
    return f"""<domain type="{"kvm" if spec.accelerator == "kvm" else "qemu"}">
      <name>atoll-{guest.id}</name><uuid>{guest.id}</uuid>
      <memory unit="MiB">{guest.memory_mib}</memory><vcpu>{guest.vcpus}</vcpu>
      <cpu mode="custom" check="none"><model>{escape(spec.cpu)}</model></cpu>
      <os><type arch="x86_64" machine="{spec.machine}">hvm</type><smbios mode="sysinfo"/></os>
      <features><acpi/></features>
      <sysinfo type="smbios"><system>
        <entry name="manufacturer">OpenStack Foundation</entry>
        <entry name="product">OpenStack Nova</entry>
      </system></sysinfo>
      <devices>
        {"".join(map(disk_xml, guest.disks, TARGETS))}
        {drive if has_drive else ""}{_AGENT if guest.has_agent else ""}
        <serial type="unix">
          <source mode="bind" path="{serial_socket(guest.id)}"/>
          <log file={quoteattr(str(folder / "console.log"))} append="on"/>
        </serial>
        <graphics type="vnc"><listen type="none"/></graphics>
        <video><model type="vga"/></video><input type="tablet" bus="usb"/>
        <rng model="virtio"><backend model="builtin"/></rng><memballoon model="none"/>
      </devices>
    </domain>"""


def serial_socket(guest_id: str) -> str:
    """Return the path of a guest's serial socket. Its folder's path may be too long for one."""
    return f"/run/libvirt/qemu/atoll-{guest_id}.serial"


def disk_xml(disk: Disk, target: str) -> str:
    """Return the XML of a disk. An I/O error pauses the guest instead of reaching it."""
    return f"""<disk type="network" device="disk">
      <driver type="raw" error_policy="stop" rerror_policy="stop" discard="unmap"/>
      <source protocol="nbd" name={quoteattr(export_of(disk))}>
        <host transport="unix" socket={quoteattr(str(socket_of(disk)))}/>
      </source>
      <target dev="{target}" bus="virtio"/><alias name="{ALIAS}{disk.id}"/>
      <serial>{disk.serial}</serial>{"<readonly/>" if disk.is_read_only else ""}
    </disk>"""


def targets_of(domain: str) -> dict[str, str]:
    """Return the target name, such as "vda", of each disk in a domain's XML, by disk id."""
    disks = fromstring(domain).findall("devices/disk[@device='disk']")  # noqa: S314 - libvirt's own
    return {
        alias.attrib["name"].removeprefix(ALIAS): target.attrib["dev"]
        for disk in disks
        for alias, target in zip(disk.findall("alias"), disk.findall("target"), strict=False)
    }


def qemu_uid(capabilities: str) -> int:
    """Return the user that libvirt runs all guests as, from the XML of its capabilities."""
    host = fromstring(capabilities)  # noqa: S314 - libvirt's own
    label = host.findtext("host/secmodel[model='dac']/baselabel", "+0:+0")
    return int(label.partition(":")[0])
