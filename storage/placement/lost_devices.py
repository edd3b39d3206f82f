"""Marks devices as lost for good; only `atoll cluster recover` does that.

Such a device belongs to no node. It keeps its places in a ring until others can take them, because
all partitions have equally many. Where it would prevent a majority, it has no vote.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from ring import Device

_NOWHERE = "lost.invalid"


def is_lost(device: Device) -> bool:
    """Return whether a device was declared lost."""
    return device.replication_node == _NOWHERE


def mark_lost(device: Device) -> Device:
    """Return the device without weight and address, so that a new node may take the address."""
    return replace(device, weight=0.0, leaving=True, replication_node=_NOWHERE)


def able_to_vote(voters: list[Device], primaries: Sequence[Device]) -> list[Device]:
    """Return the voters of a partition, of which the survivors are a majority.

    Lost ones still count as far as needed for each new majority to overlap all earlier ones.
    """
    survivors = [device for device in voters if not is_lost(device)]
    if 2 * len(survivors) > len(voters):
        return voters
    lost = [device for device in voters if is_lost(device)][: max(0, len(survivors) - 2)]
    return survivors + lost or [device for device in primaries if not is_lost(device)][:1]


def lost_among(devices: Sequence[Device | None]) -> set[int]:
    """Return the numbers of a ring's lost devices."""
    return {device.id for device in devices if device is not None and is_lost(device)}


def awaits_devices(devices: Sequence[Device | None], replicas: float) -> bool:
    """Return whether a ring has lost devices, and too few others to take their places."""
    usable = [device for device in devices if device is not None and device.weight]
    return bool(lost_among(devices)) and len(usable) < replicas
