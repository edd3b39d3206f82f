"""What `atoll volume` prints."""

from __future__ import annotations

import shlex
from collections.abc import Awaitable
from dataclasses import asdict
from datetime import UTC, datetime
from html import escape
from typing import Any, Final, TypeVar
from urllib.parse import parse_qs, urlsplit
from zlib import crc32

from atoll.errors import OperatorError
from storage.volume.errors import ERRORS, NoRoomError
from storage.volume.model import FAILOVER_TLS_NAME, AttachmentInfo, VolumeInfo

UNITS: Final = {"": 0, "K": 10, "M": 20, "G": 30, "T": 40}
T = TypeVar("T")
HOST_RECONNECT_S: Final = 3600
"""How long a host's I/O waits for the cloud. After an error, its file system must be remounted."""
NODE_NAME_MAX: Final = 31
"""QEMU's limit for the names of its block nodes, which also have to begin with a letter."""


async def explained(operation: Awaitable[T]) -> T:
    """Await an operation, and raise its expected errors as OperatorError."""
    from atoll.failures import Failure
    from atoll.world import DiskError
    from storage.volume.nbd.client import ExportError

    try:
        return await operation
    except (*ERRORS, ExportError, Failure, DiskError, OSError) as error:
        raise OperatorError(str(error)) from error


def facts(volume: VolumeInfo) -> dict[str, Any]:
    """Return a volume for programs, with the URI of its first attachment on this node."""
    return {**asdict(volume), "uri": next((one.uri for one in volume.attachments if one.uri), None)}


def volume_lines(volume: VolumeInfo) -> list[str]:
    """Return a volume as a table has it."""
    states = ["encrypted"] * volume.is_encrypted + list(map(_state, volume.attachments))
    rows = [(volume.name, volume.size_bytes, "; ".join(states))]
    rows += [(f"{volume.name}@{one.name}", one.size_bytes, "") for one in volume.snapshots]
    return [f"{name:32} {size_text(size):>8}  {state}".rstrip() for name, size, state in rows]


def _state(one: AttachmentInfo) -> str:
    where = " with failover" if one.has_failover else "" if one.uri else f" on {one.node}"
    return f"attached as {one.name}{where}" + (f", in use by {one.clients}" if one.clients else "")


def backup_line(name: str, rehearsed_s: float | None) -> str:
    """Return a backup as a table has it."""
    if rehearsed_s is None:
        return f"{name:32} not proven"
    return f"{name:32} rehearsed {datetime.fromtimestamp(rehearsed_s, UTC):%Y-%m-%d %H:%M} UTC"


def size_text(size_bytes: int) -> str:
    """Return a size in the largest unit that it fills."""
    bits, unit = max((bits, unit) for unit, bits in UNITS.items() if max(1, size_bytes) >> bits)
    return f"{size_bytes / (1 << bits):.4g}{unit}"


def attach_lines(name: str, attachment: AttachmentInfo) -> list[str]:
    """Return how QEMU, libvirt and Linux get to a volume."""
    parts, export, socket = (
        urlsplit(attachment.uri or ""),
        attachment.export,
        attachment.socket or "",
    )
    is_usable = name[0].isalpha() and len(name) <= NODE_NAME_MAX
    node = name if is_usable else f"volume-{crc32(name.encode()):08x}"
    if parts.scheme == "nbds":
        trusted = parse_qs(parts.query)["tls-certificates"][0]
        qemu = ["-object", f"tls-creds-x509,id=tls-{node},endpoint=client,dir={_option(trusted)}"]
        server = f"inet,server.host={parts.hostname},server.port={parts.port},tls-creds=tls-{node}"
        tls, host = " tls='yes'", f"name='{parts.hostname}' port='{parts.port}'"
        linux = [str(parts.hostname), str(parts.port), "-cacertfile", f"{trusted}/ca-cert.pem"]
        notes = ["", f"Other machines need a copy of {trusted} (libvirt: as /etc/pki/libvirt-nbd)."]
        if parts.hostname == "127.0.0.1":
            notes.append("Set storage.volume_host to an address that they can reach.")
        if attachment.has_failover:
            server += f",tls-hostname={FAILOVER_TLS_NAME},server.keep-alive=on"
            tls += f" tlsHostname='{FAILOVER_TLS_NAME}'"
            notes += [
                f"Every node serves it: {', '.join(attachment.addresses)}.",
                "To fail over, replace the address below with that of a load balancer for these.",
            ]
    else:
        qemu, server = [], f"unix,server.path={_option(socket)}"
        tls, host = "", f"transport='unix' socket='{escape(socket)}'"
        linux, notes = ["-unix", socket], []
    access = "read-only=on" if attachment.is_read_only else "discard=unmap"
    block = f"driver=nbd,node-name={node},server.type={server},export={export},reconnect-delay=60"
    host_disk = [
        *(f"--object={credentials}" for credentials in qemu[1:]),
        "--read-only" if attachment.is_read_only else "--discard=unmap",
        "--image-opts",
        f"driver=nbd,server.type={server},export={export},reconnect-delay={HOST_RECONNECT_S}",
    ]
    qemu += ["-blockdev", f"{block},{access}", "-device", f"virtio-blk-pci,drive={node}"]
    return [
        attachment.uri or "",
        *notes,
        "",
        "QEMU:",
        f"  qemu-system-x86_64 … {shlex.join(qemu)}",
        "",
        "libvirt:",
        "  <disk type='network' device='disk'>",
        "    <driver name='qemu' type='raw' discard='unmap'/>",
        f"    <source protocol='nbd' name='{export}'{tls}>",
        f"      <host {host}/>",
        "      <reconnect delay='60'/> <!-- leave it out before libvirt 9.2 -->",
        "    </source>",
        "    <target dev='vdb' bus='virtio'/>",
        *(["    <readonly/>"] if attachment.is_read_only else []),
        "  </disk>",
        "",
        "Linux, as a disk of that machine (after modprobe nbd):",
        f"  qemu-nbd --connect=/dev/nbd0 {shlex.join(host_disk)}",
        "or without QEMU, but then the disk fails when the cloud restarts:",
        f"  nbd-client {shlex.join(linux)} -name {export} /dev/nbd0",
    ]


def _option(value: str) -> str:
    return value.replace(",", ",,")


def overcommit_error(size_bytes: int, free_bytes: int) -> NoRoomError:
    """Return the refusal of a size that does not fit."""
    return NoRoomError(
        f"{size_text(size_bytes)} is more than the free space, {size_text(free_bytes)}; "
        "--overcommit allows that"
    )
