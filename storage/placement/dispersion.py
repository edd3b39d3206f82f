"""Finds partitions that depend on one node, although the cluster has enough nodes. Pure.

A ring change moves one replica or fragment of each partition, which may be too few when a machine
with many disks grows into a cluster.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from weakref import WeakKeyDictionary

from ring import Ring
from storage.placement.lost_devices import is_lost
from storage.placement.node_file import rpc_address
from storage.placement.rings import Rings
from storage.placement.rings_file import Stage

_results: WeakKeyDictionary[Ring, dict[int, Counter[str]]] = WeakKeyDictionary()
"""Weak, because a ring keeps its large tables of voters alive."""


def count_excess(rings: Rings) -> int:
    """Return how many replicas and fragments will still have to move after a running change."""
    return sum(_excess(rings.target[name], limit).total() for name, limit in _limits(rings))


def find_critical_nodes(rings: Rings) -> Iterator[tuple[str, str, int]]:
    """Yield a ring's title, the node that it depends on most, and the devices that nodes need."""
    policies = {policy.ring_name: policy for policy in rings.policies.all}
    for name, limit in _limits(rings):
        policy = policies.get(name)
        is_moving = rings.file.stage is Stage.EMPTYING and policy and policy.is_erasure
        ring = (rings.other if is_moving else rings.by_name)[name]  # fragments move last
        if len(ring.rows) == len(rings.target[name].rows):  # else replicas are being added
            for address, _ in _excess(ring, limit).most_common(1):
                yield f"policy {policy.name}" if policy else f"the ring of {name}", address, limit


def _limits(rings: Rings) -> Iterator[tuple[str, int]]:
    """Yield each ring that has enough nodes, and how many devices a partition of it may lose."""
    parities = {one.ring_name: one.parity_count for one in rings.policies.all if one.is_erasure}
    for name, ring in rings.target.items():
        limit = parities.get(name, (len(ring.rows) - 1) // 2)
        nodes = {rpc_address(device) for device in ring.devices if device and device.weight}
        if len(nodes) * limit >= len(ring.rows):
            yield name, limit


def _excess(ring: Ring, limit: int) -> Counter[str]:
    """Return by node how many replicas it has beyond `limit` for each partition."""
    results = _results.setdefault(ring, {})
    if limit in results:
        return results[limit]
    nodes = {one.id: rpc_address(one) for one in ring.devices if one and not is_lost(one)}
    excess: Counter[str] = Counter()
    for devices, partitions in Counter(zip(*ring.rows, strict=False)).items():
        for address, count in Counter(nodes[one] for one in devices if one in nodes).items():
            if count > limit:
                excess[address] += (count - limit) * partitions
    results[limit] = excess
    return excess
