"""The patches of `storage.simulation.planted` for ring changes and repair."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

import trio

from atoll.world import wall_s
from ring import Device
from storage.ledger.copy_count import Shape
from storage.placement.out_marks import unmark
from storage.proxy.garbage import DeviceFragments
from storage.proxy.payloads.fanout import FAILURES
from storage.simulation.patches import Real


def deem_young(_real: Real, *_arguments: Any) -> bool:
    """Treat every record as too young to be obsolete."""
    return False


def trust_clock(_real: Real, time: Any, stamp_s: float, age_s: float) -> bool:
    """Tell the age of a write by this node's wall clock."""
    return wall_s(time._clock) - stamp_s > age_s


def skip_wait(real: Real, waiting: Any, clock: Any, _wait_s: float) -> None:
    """Let an orphan's second proof follow its first at once."""
    real(waiting, clock, 0.0)


def forget_weight(real: Real, device: Device) -> Device:
    """Take a device back without its weight."""
    return unmark(device)


def wait_for_all(real: Real, rings: Any, placement: Any, nodes: Any, gone: Any = ()) -> Any:
    """Wait for dead devices too."""
    return real(rings, placement, nodes)


async def leave_in_place(_real: Real, *_arguments: Any) -> bool:
    """Move no fragment whose write is undecided."""
    await trio.lowlevel.checkpoint()
    return False


async def clear_targets(real: Real, repairs: Any, name: Any, record: Any, *rest: Any) -> Any:
    """Delete fragments on their target devices before restoring them."""
    for number, device in rest[-1].items():
        replica = repairs._voters.replicas[device]
        fragment = DeviceFragments(replica, name.policy, name.hash, record.payload_id, number)
        with suppress(*FAILURES):
            await repairs.collector.delete_proven([fragment], is_inferred=True)
    return await real(repairs, name, record, *rest)


def overlook_parity(
    real: Real, counts: Any, copies: int, fragments: int, objects: int, shape: Shape
) -> None:
    """Count an object as complete if it has enough fragments to be read."""
    has_data = fragments >= shape.data_count
    real(counts, copies, shape.fragments if has_data else fragments, objects, shape)
