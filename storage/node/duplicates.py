"""Detects two machines that claim to be the same node, as after a copy of its folder. Pure.

Both would vote with the same devices, so two majorities would no longer have to overlap. The
machine that the rings list keeps its place for as long as it answers. Once the rings list the other
machine, the first one is displaced for good.
"""

from __future__ import annotations

from collections.abc import Callable

from storage.node.addresses import advice_for, is_moving, listed_address
from storage.placement.node_file import NodeIdentity
from storage.placement.rings import Rings
from storage.rpc.hello import Hello

DUPLICATE = "two machines claim to be the same node"
"""The first words of a refusal. The refused node recognizes them, so they must not change."""
DISPLACED = "has taken the place of"
"""Marks a refusal that rests on newer rings, and so is final. It must not change either."""

Connected = Callable[[str], Hello | None]
"""Given an address of the rings, returns the hello of the node there, if it is connected."""


def check_caller(rings: Rings, connected: Connected, number: int, address: str) -> str:
    """Return why the machine at an address must not act as the node with a number, or ""."""
    if not address or address in rings.members:
        return ""
    hello = connected(listed) if (listed := listed_address(rings, number)) else None
    if hello is None or hello.address == address or (hello.address and hello.number != number):
        return ""
    original = hello.address or listed
    return (
        f"{DUPLICATE}: {address} has a copy of the data folder of {original}, which is running; "
        "to add a node, run atoll node join with an empty data folder"
    )


def check_self(rings: Rings, connected: Connected, node: NodeIdentity) -> str:
    """Return why this machine must not act as its node, or an empty string."""
    if is_moving(node, rings):
        return check_caller(rings, connected, node.number, node.address)
    listed = listed_address(rings, node.number)
    if not (listed and node.address) or node.address in rings.members:
        return ""
    return check_displaced(node.address, listed)


def check_returning(rings: Rings, hello: Hello) -> str:
    """Return why a caller with older rings is no longer the node that they list, or ""."""
    if not hello.address or hello.epoch is None or hello.epoch >= rings.file.epoch:
        return ""
    return check_displaced(hello.address, address_in(rings, hello))


def check_displaced(address: str, listed: str | None) -> str:
    """Return why a machine that is not moving must stop, given its node's latest address, or ""."""
    if not listed or listed == address:
        return ""
    return f"{DUPLICATE}: {listed} {DISPLACED} {address}; {advice_for(listed)}"


def check_server(rings: Rings, address: str, hello: Hello) -> str:
    """Return why a server is not the node that the rings list at an address, or "".

    An outdated DNS answer or a mistaken route may lead to another node of the cluster.
    """
    if hello.address in ("", address) or rings.file.nodes.get(address) in (None, hello.number):
        return ""
    return f"the connection to {address} leads to another node, {hello.address}"


def address_in(rings: Rings, hello: Hello) -> str:
    """Return the address at which the rings expect the sender of a hello, or ""."""
    number = rings.file.nodes.get(hello.address)  # None for a member that never had to join
    if number == hello.number or (number is None and hello.address in rings.members):
        return hello.address
    return listed_address(rings, hello.number)
