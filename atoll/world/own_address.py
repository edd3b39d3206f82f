"""Determines the address at which other machines reach this one."""

import fcntl
import os
import socket
from contextlib import suppress
from ipaddress import IPv4Address, IPv6Address, ip_address

WILDCARDS = ("0.0.0.0", "[::]")  # noqa: S104 - what to look out for
_SIOCGIFADDR = 0x8915
_ELSEWHERE = "192.0.2.1"
"""An address that no machine has (RFC 5737)."""


def resolve(host: str) -> list[str]:
    """Return the IP addresses of a host name; none if it is unknown. Blocks while DNS is asked."""
    try:
        found = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except (OSError, UnicodeError):
        return []
    return [str(address[0]) for *_, address in found]


def is_loopback(host: str) -> bool:
    """Return whether only this machine can reach a host, without asking DNS."""
    try:
        return ip_address(host.strip("[]")).is_loopback
    except ValueError:
        return host == "localhost"


def reachable(address: str) -> str:
    """Return the "host:port" to announce to clients for a listening address.

    If the process listens on all addresses, it is the one with which this machine reaches others,
    if there is one.
    """
    host, _, port = address.rpartition(":")
    if host not in WILDCARDS:
        return address
    return f"{source_towards(_ELSEWHERE) or '127.0.0.1'}:{port}"


def source_towards(destination: str) -> str:
    """Return this machine's IP address on its route to another; empty if there is no route."""
    family = socket.AF_INET6 if ":" in destination else socket.AF_INET
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.connect((destination, 9))  # sends nothing, but selects the local address
            return str(probe.getsockname()[0])
    except OSError:
        return ""


def main_addresses() -> list[str]:
    """Return the IPv4 address on the default route; without one, that of each interface."""
    if source := source_towards(_ELSEWHERE):
        return [source]
    addresses = []
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        for _, name in socket.if_nameindex():
            with suppress(OSError):  # it has no address
                request = fcntl.ioctl(probe, _SIOCGIFADDR, os.fsencode(name).ljust(40, b"\0"))
                addresses.append(IPv4Address(request[20:24]))
    return [str(address) for address in addresses if not address.is_loopback]


def is_own(address: IPv4Address | IPv6Address) -> bool:
    """Return whether an address belongs to this machine. No packet is sent."""
    source = source_towards(str(address))
    return bool(source) and ip_address(source) == address
