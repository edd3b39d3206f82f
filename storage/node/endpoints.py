"""The addresses of a new node: checks those that the operator gave, and infers the others."""

from __future__ import annotations

from contextlib import suppress
from ipaddress import ip_address

from atoll.config.settings import address_error
from atoll.errors import OperatorError
from atoll.world.own_address import WILDCARDS, is_own, main_addresses, resolve, source_towards

NODE_PORT = 6201
FRONT_PORT = 8080


def host_of(address: str) -> str:
    """Return the host of "host:port", with the brackets of an IPv6 address."""
    return address.rpartition(":")[0]


def node_address(text: str, seed: str = "") -> str:
    """Return the "host:port" at which other nodes reach a new node.

    Args:
        text: the value of `--address`; the port, or all of it, may be missing.
        seed: the address of the node that it joins; empty for the first node.

    Raises:
        OperatorError: it is invalid, or cannot be inferred.
    """
    text = text or (_towards(seed) if seed else _main_address())
    with suppress(ValueError):
        text = f"[{text}]" if ip_address(text).version == 6 else text
    address = text if ":" in text.rpartition("]")[2] else f"{text}:{NODE_PORT}"
    if message := address_error(address):
        raise OperatorError(f"--address {message}")
    if host_of(address) in WILDCARDS or not int(address.rpartition(":")[2]):
        raise OperatorError(f"--address {address}: other nodes cannot connect to that address")
    if address == seed:
        raise OperatorError(
            f"{address} is the address of the node that printed the token; join on another "
            "machine, or choose another address with --address"
        )
    return address


def check_own(address: str, seed: str) -> None:
    """Check that a joining node can listen at an address, and be reached there by the seed.

    The rings would otherwise wait for a node that never starts.

    Raises:
        OperatorError: it cannot.
    """
    ips, seed_ips = (
        [*map(ip_address, resolve(host_of(one).strip("[]")))] for one in (address, seed)
    )
    usable = [ip for ip in ips if ip.is_loopback or is_own(ip)]
    if not usable:
        raise OperatorError(f"--address {address} is not an address of this machine")
    if all(ip.is_loopback for ip in usable) and not all(ip.is_loopback for ip in seed_ips):
        raise OperatorError(f"--address {address}: other machines cannot reach a loopback address")


def front_address(text: str, address: str) -> str:
    """Return where a new node serves S3 and Swift, given the value of `--listen`.

    Raises:
        OperatorError: it is invalid.
    """
    if text and (message := address_error(text)):
        raise OperatorError(f"--listen {message}")
    return text or f"{host_of(address)}:{FRONT_PORT}"


def _main_address() -> str:
    addresses = main_addresses()
    if len(addresses) != 1:
        choices = f"one of {', '.join(addresses)}" if addresses else "HOST:PORT"
        raise OperatorError(f"this machine has no default route; pass --address with {choices}")
    return addresses[0]


def _towards(seed: str) -> str:
    sources = map(source_towards, resolve(host_of(seed).strip("[]")))
    if source := next(filter(None, sources), ""):
        return source
    raise OperatorError(f"this machine has no route to {seed}, the node that printed the token")
