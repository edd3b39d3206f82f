"""Checks the `custom_constraint` of HOT parameters when a stack is created or updated."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from ipaddress import ip_address, ip_network
from typing import Final

from orchestration.errors import RequestLimitExceeded, StackValidationFailed, at
from orchestration.resources.properties import Find
from orchestration.template.design import StackDefinition
from orchestration.template.secrecy import redacting
from orchestration.template.values import as_text

VALUES_MAX: Final = 1000
"""Values with a custom constraint in one template; each may cost a request to a service."""
_COLLECTIONS: Final = {
    "cinder.snapshot": "snapshot",
    "cinder.volume": "volume",
    "glance.image": "image",
    "neutron.network": "network",
    "neutron.port": "port",
    "neutron.router": "router",
    "neutron.security_group": "security_group",
    "neutron.subnet": "subnet",
    "nova.flavor": "flavor",
    "nova.keypair": "key",
    "nova.network": "network",
    "nova.server": "server",
}
_FORMATS: Final[Mapping[str, Callable[[str], object]]] = {
    "ip_addr": ip_address,
    "ip_or_cidr": lambda text: ip_network(text, strict=False),
    "mac_addr": re.compile(r"[0-9a-fA-F]{2}([:-][0-9a-fA-F]{2}){5}").fullmatch,
    "net_cidr": lambda text: "/" in text and ip_network(text, strict=False),
}


async def check_custom_constraints(definition: StackDefinition, find: Find) -> None:
    """Check the parameters' values. An empty value stands for "not set", and passes.

    Raises:
        StackValidationFailed: a value violates its constraint, or the constraint is not supported.
    """
    count = 0
    for name, parameter in definition.template.parameters.items():
        value = definition.values[name]
        for constraint in filter(None, (one.custom for one in parameter.constraints)):
            entries = value if isinstance(value, list) else [value]
            count += len(entries)
            if count > VALUES_MAX:
                raise RequestLimitExceeded(
                    f"At most {VALUES_MAX} values can have a custom constraint."
                )
            with at("parameters", name), redacting(value):
                for entry in entries:
                    await _check(constraint, as_text(entry), find)


async def _check(constraint: str, value: str, find: Find) -> None:
    if constraint not in _COLLECTIONS and constraint not in _FORMATS:
        raise StackValidationFailed(
            f"The custom constraint {constraint[:100]} is not supported. Remove it."
        )
    if value and constraint in _COLLECTIONS:
        await find(_COLLECTIONS[constraint], value)
    elif value and not _has_format(constraint, value):
        raise StackValidationFailed(f"{value[:100]!r} violates the constraint {constraint}.")


def _has_format(constraint: str, value: str) -> bool:
    try:
        return bool(_FORMATS[constraint](value))
    except ValueError:
        return False
