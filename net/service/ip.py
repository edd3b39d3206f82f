"""Addresses and ranges of both IP versions, read from what users write."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from contextlib import suppress
from ipaddress import (
    collapse_addresses,
    ip_address,
    ip_network,
)
from typing import Any

from net.errors import InvalidInput
from net.model.rows import StaticRoute
from net.protocol.values import Address, Range

_MAC = re.compile(r"[0-9a-f][02468ace](:[0-9a-f]{2}){5}")


def parse_address(text: str, version: int | None = None) -> Address:
    """Return an address.

    Raises:
        InvalidInput: it is none, or not of this version.
    """
    with suppress(ValueError):
        address = ip_address(text)
        if "%" not in text and version in (None, address.version):  # any text may follow a %
            return address
    raise InvalidInput(f"'{text[:64]}' is not a valid {_family(version)} address")


def parse_range(text: str, version: int | None = None) -> Range:
    """Return a range, whose host bits are cut off as Neutron does.

    Raises:
        InvalidInput: it is none, or not of this version.
    """
    with suppress(ValueError):
        range_ = ip_network(text, strict=False)
        if "%" not in text and version in (None, range_.version):
            return range_
    raise InvalidInput(f"'{text[:64]}' is not a valid {_family(version)} subnet")


def parse_mac(text: str) -> str:
    """Return the MAC address of a single interface, in lower case and with colons.

    Raises:
        InvalidInput: it is none.
    """
    mac = text.lower().replace("-", ":")
    if not _MAC.fullmatch(mac) or mac == "00:00:00:00:00:00":
        raise InvalidInput(f"'{text[:64]}' is not a valid MAC address")
    return mac


def parse_routes(routes: Iterable[StaticRoute], version: int | None = None) -> list[StaticRoute]:
    """Return routes in their canonical spelling.

    Raises:
        InvalidInput: an address is invalid, or a destination has two routes.
    """
    found: dict[str, str] = {}
    for route in routes:
        to = parse_range(route["destination"], version)
        if str(to) in found:
            raise InvalidInput(f"Duplicate route to {to}")
        found[str(to)] = str(parse_address(route["nexthop"], to.version))
    return [{"destination": to, "nexthop": via} for to, via in found.items()]


def covers(outer: Range, inner: Range) -> bool:
    """Return whether a range contains another."""
    return inner[0] in outer and inner[-1] in outer


def merged(ranges: Sequence[Any]) -> list[Range]:
    """Return the fewest ranges with the addresses of some others, which are of one version."""
    return list(collapse_addresses(ranges))


def usable(range_: Range) -> tuple[int, int]:
    """Return the first and last address of a range that an interface may have."""
    first, last = int(range_[0]), int(range_[-1])
    if range_.num_addresses <= 2:
        return first, last
    return first + 1, last - 1 if range_.version == 4 else last


def address_in(range_: Range, number: int) -> Address:
    """Return a number as an address of a range."""
    return range_[number - int(range_[0])]


def eui64(range_: Range, mac: str) -> Address:
    """Return the address that an interface gives itself in a /64 (RFC 4291, appendix A)."""
    digits = mac.replace(":", "")
    return range_[int(f"{digits[:6]}fffe{digits[6:]}", 16) ^ (1 << 57)]


def _family(version: int | None) -> str:
    return f"IPv{version}" if version else "IP"
