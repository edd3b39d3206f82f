"""The value types of agents' documents. None can inject syntax into a rule or a config file."""

from __future__ import annotations

from ipaddress import (
    IPv4Address,
    IPv4Interface,
    IPv4Network,
    IPv6Address,
    IPv6Interface,
    IPv6Network,
)
from typing import Annotated, ClassVar, TypeAlias, TypeVar

from pydantic import AfterValidator, ConfigDict, Field

T = TypeVar("T")


def _without_zone(value: T) -> T:
    """Refuse an IPv6 zone (`fe80::1%eth0`), as Python accepts any text for it."""
    if "%" in str(value):
        raise ValueError("an address has no zone")
    return value


_NO_ZONE = AfterValidator(_without_zone)
_IN_ORDER = Field(union_mode="left_to_right")

Address6: TypeAlias = Annotated[IPv6Address, _NO_ZONE]
Range6: TypeAlias = Annotated[IPv6Network, _NO_ZONE]
Address: TypeAlias = Annotated[IPv4Address | Address6, _IN_ORDER]
Range: TypeAlias = Annotated[IPv4Network | Range6, _IN_ORDER]
Endpoint: TypeAlias = tuple[Address, int]
Interface: TypeAlias = Annotated[IPv4Interface | Annotated[IPv6Interface, _NO_ZONE], _IN_ORDER]
"""An address with the length of its subnet's prefix."""

CloudId = Annotated[str, Field(pattern=r"^[0-9a-f]{32}$")]
Id = Annotated[str, Field(pattern=r"^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$")]
Mac = Annotated[str, Field(pattern=r"^[0-9a-f][02468ace](:[0-9a-f]{2}){5}$")]
Mtu = Annotated[int, Field(ge=68, le=65_000)]
Count = Annotated[int, Field(ge=0, lt=2**63)]
Amount = Annotated[int, Field(ge=0, lt=2**31)]
Number = Annotated[int, Field(ge=0, le=65_535)]
PortNumber = Annotated[int, Field(ge=1, le=65_535)]
Label = Annotated[str, Field(pattern=r"^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$")]
Domain = Annotated[str, Field(pattern=r"^[a-z0-9-]{1,63}(\.[a-z0-9-]{1,63})*$", max_length=253)]


class Strict:
    """Base class for the parts of a document: unknown fields are refused."""

    __slots__ = ()
    __pydantic_config__: ClassVar = ConfigDict(extra="forbid", hide_input_in_errors=True)
