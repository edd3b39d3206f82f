"""The leases that dnsmasq has given, read from its file: no script runs on a guest's word."""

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
    """An address that a guest has taken.

    Attributes:
        client: its MAC; in IPv6, a number that it chose.
    """

    address: Address
    client: str
    expiry_s: int


def read_leases(folder: Path) -> list[Lease]:
    """Return the leases of a network."""
    return list(filter(None, map(_lease, _lines(folder))))


def stale_leases(folder: Path, old_hosts: str, hosts: str) -> list[Lease]:
    """Return the leases whose address is no longer that guest's: the next would be refused it.

    Args:
        folder: of dnsmasq.
        old_hosts: what it was told of guests.
        hosts: what it is told now.
    """
    before, now = _holders(old_hosts), _holders(hosts)
    return [
        one
        for one in read_leases(folder)
        if now.get(str(one.address), "")
        != (one.client if one.address.version == 4 else before.get(str(one.address)))
    ]


def strike(folder: Path, leases: Collection[Lease]) -> None:
    """Remove leases from the file of a dnsmasq that does not run."""
    if leases:
        kept = [f"{line}\n" for line in _lines(folder) if _lease(line) not in leases]
        (folder / "leases").write_text("".join(kept))


def release(mac: str, address: Address) -> None:
    """Give an address back in the name of a guest that is gone (RFC 2131, 4.4.6)."""
    client = bytes.fromhex(mac.replace(":", ""))
    message = struct.pack(
        ">BBBBIHH4s4s4s4s16s64x128x", 1, 1, 6, 0, 0, 0, 0, address.packed, b"", b"", b"", client
    )
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, LAN.encode())
        sock.connect((str(address), _SERVER_PORT))  # tells our own address in that subnet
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
    """Return the lease on a line; one has the server's DUID, and the last may be half written."""
    with suppress(ValueError):
        expiry, client, address, _, _ = line.split()
        return Lease(ip_address(address), client, int(expiry))
    return None
