"""Asks the devices for the size of the copies and fragments that a change moves."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Mapping
from contextlib import suppress

import msgpack
import trio

from atoll.errors import OperatorError
from storage.device.sizes import RANGES_MAX, Size, range_size
from storage.model.index import IndexFailedError
from storage.model.sums import position_of, range_numbers
from storage.node.node import Node
from storage.node.peers import SIZES
from storage.node.planning import Arrival, Plan
from storage.placement.node_file import rpc_address
from storage.placement.voters import of_range
from storage.rpc.errors import RpcError

SIZES_DEADLINE_S = 60.0
SIZES_TRIES = 2


async def incoming_bytes(node: Node, plan: Plan) -> Counter[int]:
    """Return how many bytes of payload each device receives; raises as `measure_arrivals`."""
    incoming, _ = await moving_bytes(node, plan)
    return incoming


async def moving_bytes(node: Node, plan: Plan) -> tuple[Counter[int], Counter[int]]:
    """Return how many bytes each device receives and gives up; raises as `measure_arrivals`."""
    return bytes_by_device(await measure_arrivals(node, plan))


def bytes_by_device(sizes: Mapping[Arrival, Size]) -> tuple[Counter[int], Counter[int]]:
    """Return how many bytes each device receives and gives up."""
    incoming, outgoing = Counter[int](), Counter[int]()
    for arrival, size in sizes.items():
        incoming[arrival.device] += size.payload_bytes
        outgoing[arrival.source] += size.payload_bytes
    return incoming, outgoing


async def measure_arrivals(
    node: Node, plan: Plan, device: int | None = None
) -> dict[Arrival, Size]:
    """Return the size of each copy or fragment of objects that a plan moves.

    Args:
        device: count what this device holds, instead of what the current voters hold.

    Raises:
        OperatorError: no device of a partition reports its size.
    """
    measured: dict[Arrival, Size] = {}
    for policy in node.follower.rings.policies.all:
        partitions = 1 << plan.power[policy.ring_name]
        voters = node.placement.voters_of_objects(policy.number)
        arrivals = [one for one in plan.arrivals if one.ring == policy.ring_name]
        moving = {one.partition for one in arrivals}
        groups: dict[tuple[int, ...], list[int]] = defaultdict(list)
        for number in range_numbers(partitions):
            if position_of(number, partitions) in moving:
                groups[of_range(voters, number) if device is None else (device,)].append(number)
        sizes: dict[int, Size] = defaultdict(Size)
        for devices, ranges in groups.items():
            for at in range(0, len(ranges), RANGES_MAX):
                batch = ranges[at : at + RANGES_MAX]
                reported = await _sizes_on(node, devices, policy.number, batch)
                for number, size in zip(batch, reported, strict=True):
                    partition = position_of(number, partitions)
                    sizes[partition] = sizes[partition].plus(size)
        shares = policy.data_count if policy.is_erasure else 1
        for arrival in arrivals:
            size = sizes[arrival.partition]
            measured[arrival] = size._replace(payload_bytes=size.payload_bytes // shares)
    return measured


async def _sizes_on(
    node: Node, devices: tuple[int, ...], policy: int, ranges: list[int]
) -> list[Size]:
    """Return the sizes of ranges, as reported by the first of their devices that answers."""
    for device in devices:
        local = node.local.by_number.get(device)
        if local is not None and local.replica.failed is None:
            await trio.lowlevel.checkpoint()  # a keeper has other duties
            with suppress(IndexFailedError), local.index.snapshot() as snapshot:
                return [range_size(snapshot, policy, one) for one in ranges]
    failure = ""
    for device in (
        sorted(devices, key=lambda one: not node.replicas[one].is_reachable) * SIZES_TRIES
    ):
        try:
            peer = node.peers.known[rpc_address(node.follower.rings.devices[device])].peer
            reply = await peer.call(SIZES, (device, policy, ranges), SIZES_DEADLINE_S)
        except (KeyError, RpcError) as error:
            failure = f"device {device} does not report its sizes: {error}"
            continue
        if not reply.data:
            return [Size(payload_bytes) for payload_bytes in reply.value]
        return [Size(*fields) for fields in msgpack.unpackb(reply.data)]
    raise OperatorError(failure)
