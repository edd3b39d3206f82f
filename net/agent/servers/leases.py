"""DHCP leases, read from dnsmasq's lease file, so that no guest can trigger a script."""

from __future__ import annotations

import socket
import struct
from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import IPv4Address, ip_address
from pathlib import Path

from net.protocol.host_names import LAN
from net.protocol.values import Address

_COOKIE, _RELEASE = b"\x63\x82\x53\x63", bytes((53, 1, 7))
_SERVER_OPTION, _END = bytes((54, 4)), b"\xff"
_SERVER_PORT = 67


@dataclass(frozen=True, slots=True)
class Lease:
    """A DHCP lease of a guest.

    Attributes:
        client: the guest's MAC; for IPv6, the IAID that it chose.
    """

    address: Address
    client: str
    expiry_s: int


def read_leases(folder: Path) -> list[Lease]:
    """Return the leases of a network."""
    return list(filter(None, map(_lease, _lines(folder))))


def stale_leases(folder: Path, old_hosts: str, hosts: str) -> list[Lease]:
    """Return the leases whose address now belongs to another port, and would block its guest.

    Args:
        folder: dnsmasq's folder.
        old_hosts: the previous contents of its hosts file.
        hosts: the new contents.
    """
    before, now = _holders(old_hosts), _holders(hosts)
    return [
        one
        for one in read_leases(folder)
        if now.get(str(one.address), "")
        != (one.client if one.address.version == 4 else before.get(str(one.address)))
    ]


def delete_leases(folder: Path, leases: Collection[Lease]) -> None:
    """Delete leases from the lease file. dnsmasq must not be running."""
    if leases:
        kept = [f"{line}\n" for line in _lines(folder) if _lease(line) not in leases]
        (folder / "leases").write_text("".join(kept))


def release(mac: str, address: Address) -> None:
    """Send a DHCPRELEASE on behalf of a guest that is gone (RFC 2131, 4.4.6)."""
    client = bytes.fromhex(mac.replace(":", ""))
    message = struct.pack(
        ">BBBBIHH4s4s4s4s16s64x128x", 1, 1, 6, 0, 0, 0, 0, address.packed, b"", b"", b"", client
    )
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, LAN.encode())
        sock.connect((str(address), _SERVER_PORT))  # finds our own address in that subnet
        own, _ = sock.getsockname()
        options = _RELEASE + _SERVER_OPTION + IPv4Address(own).packed + _END
        sock.connect((own, _SERVER_PORT))
        sock.send(message + _COOKIE + options)


def _holders(hosts: str) -> dict[str, str]:
    lines = (line.split(",") for line in hosts.splitlines())
    return {address.strip("[]"): mac for mac, address, *_ in lines}


def _lines(folder: Path) -> list[str]:
    with suppress(FileNotFoundError):
        return (folder / "leases").read_text(errors="replace").splitlines()
    return []


def _lease(line: str) -> Lease | None:
    """Parse a line of the lease file; None for the server's DUID or a half-written last line."""
    with suppress(ValueError):
        expiry, client, address, _, _ = line.split()
        return Lease(ip_address(address), client, int(expiry))
    return None
