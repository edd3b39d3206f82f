"""Sends ARP (RFC 5227) and neighbour discovery (RFC 4861) messages on an interface."""

from __future__ import annotations

import errno
import socket
import struct
from ipaddress import IPv6Address
from typing import TYPE_CHECKING

import trio

from net.protocol.host_names import link_local, own_mac

if TYPE_CHECKING:
    from net.protocol.values import Address

ANSWER_DEADLINE_S = 0.8
_ARP, _IP6, _ALL = b"\x08\x06", b"\x86\xdd", 3
_REQUEST = struct.pack(">HHBBH", 1, 0x0800, 6, 4, 1)
_ICMP6, _SOLICITATION, _ADVERTISEMENT = 58, 135, 136
_ROUTER_OVERRIDES = 0xA0
_ALL_NODES, _ALL_NODES_MAC = IPv6Address("ff02::1"), b"\x33\x33\0\0\0\1"
_PROBER = own_mac("probe")


def open_interface(name: str) -> socket.socket:
    """Return a raw packet socket on an interface in this thread's namespace."""
    sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
    try:
        sock.bind((name, _ALL))
    except OSError:
        sock.close()
        raise
    return sock


def announce(addresses: list[tuple[str, str, Address]]) -> None:
    """Send gratuitous ARP or neighbour advertisements for addresses that may have moved.

    Args:
        addresses: (interface name, MAC, address) triples in this thread's namespace.

    Raises:
        OSError: an interface is down.
    """
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as sock:
        for name, mac, address in addresses:
            own, at = _packed(mac), address.packed
            if address.version == 4:
                frame = b"\xff" * 6 + own + _ARP + _REQUEST + own + at + bytes(6) + at
            else:
                body = bytes((_ROUTER_OVERRIDES, 0, 0, 0)) + at + b"\2\1" + own
                frame = _ALL_NODES_MAC + own + _icmp6(address, _ALL_NODES, _ADVERTISEMENT, body)
            try:
                sock.sendto(frame, (name, 0))
            except OSError as error:
                if error.errno != errno.ENOBUFS:  # else the veth's peer is not up yet
                    raise


async def answers(interface: socket.socket, mac: str, address: Address) -> bool:
    """Return whether the guest behind a tap answers ARP or NDP for an address; close the socket."""
    own, at = _packed(_PROBER), address.packed
    if address.version == 4:
        request, offset = _ARP + _REQUEST + own + bytes(10) + at, 28
    else:
        body = bytes(4) + at + b"\1\1" + own
        request, offset = _icmp6(link_local(_PROBER), address, _SOLICITATION, body), 62
    with trio.socket.from_stdlib_socket(interface) as sock, trio.move_on_after(ANSWER_DEADLINE_S):
        await sock.send(_packed(mac) + own + request)
        while True:
            frame = await sock.recv(128)
            if frame.startswith(own) and frame.startswith(at, offset):
                return True
    return False


def _icmp6(source: Address, target: Address, kind: int, body: bytes) -> bytes:
    """Return an ICMPv6 frame, starting at its EtherType."""
    ends, size = source.packed + target.packed, len(body) + 4
    summed = ends + struct.pack(">IIBx", size, _ICMP6, kind) + body
    checksum = -int.from_bytes(summed) % 0xFFFF  # RFC 1071: the sum of 16-bit words, with carry
    header = struct.pack(">IHBB", 6 << 28, size, _ICMP6, 255)
    return _IP6 + header + ends + struct.pack(">BxH", kind, checksum) + body


def _packed(mac: str) -> bytes:
    return bytes.fromhex(mac.replace(":", ""))
