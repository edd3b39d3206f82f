"""Tells the neighbours of an interface that an address is there now (RFC 5227, 3)."""

from __future__ import annotations

import socket
import struct

from net.values import Address

_ETHERNET, _IP, _ARP, _REQUEST = 1, 0x0800, 0x0806, 1


def announce(name: str, mac: str, address: Address) -> None:
    """Announce an address by an interface of this thread's namespace.

    A floating address may have been another router's a moment ago, as its neighbours remember.

    Raises:
        OSError: the interface is down.
    """
    own = bytes.fromhex(mac.replace(":", ""))
    head = b"\xff" * 6 + own + struct.pack(">H", _ARP)
    kind = struct.pack(">HHBBH", _ETHERNET, _IP, len(own), len(address.packed), _REQUEST)
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as sock:
        sock.bind((name, 0))
        sock.send(head + kind + own + address.packed + bytes(len(own)) + address.packed)
