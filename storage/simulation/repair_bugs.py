"""The patches of `storage.simulation.planted` for ring changes and repair."""

from __future__ import annotations

from typing import Any

from atoll.world import wall_ms
from ring import Device
from storage.model.mutation import DropFragments
from storage.model.timestamp import milliseconds
from storage.placement.out_marks import unmark
from storage.simulation.patches import Real


def deem_young(_real: Real, *_arguments: Any) -> bool:
    """Treat every record as too young to be obsolete."""
    return False


def trust_clock(_real: Real, repairs: Any, timestamp: bytes, age_ms: float) -> bool:
    """Tell the age of a write by this node's wall clock."""
    return wall_ms(repairs._time._clock) - milliseconds(timestamp) > age_ms


def forget_weight(real: Real, device: Device) -> Device:
    """Take a device back without its weight."""
    return unmark(device)


def wait_for_all(real: Real, rings: Any, placement: Any, nodes: Any, gone: Any = ()) -> Any:
    """Wait for dead devices too."""
    return real(rings, placement, nodes)


async def clear_targets(real: Real, repairs: Any, name: Any, record: Any, *rest: Any) -> Any:
    """Delete fragments on their target devices before restoring them."""
    for number, device in rest[-1].items():
        await repairs._ask(device, DropFragments(name.policy, name.hash, record.payload_id, number))
    return await real(repairs, name, record, *rest)
