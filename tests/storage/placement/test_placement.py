"""Where things are: a majority of voters never depends on one node, as far as devices allow."""

from collections import Counter

import pytest

from ring import Device, Ring
from ring.builder import Builder
from storage.placement.voters import Placement, choose_apart
from tests.storage.memory_store import build_ring


def ring_of(nodes: int, devices_each: int, replicas: int) -> Ring:
    builder = Builder(6, replicas)
    for number in range(nodes * devices_each):
        zone = number // devices_each + 1
        builder.add_device(
            region=1, zone=zone, node="127.0.0.1", port=6200 + zone, device=f"d{number}", weight=1.0
        )
    builder.rebalance(1, 0.0)
    return Ring.load(builder.dump())


@pytest.mark.parametrize(("nodes", "count", "together_max"), [(4, 3, 1), (4, 5, 2), (3, 3, 1)])
def test_voters_are_apart(nodes: int, count: int, together_max: int) -> None:
    ring = ring_of(nodes, 2, 6)
    for partition in range(2**ring.power):
        primaries = ring.primaries(partition)
        voters = choose_apart(primaries, count)
        assert len(set(voters)) == count
        assert set(voters) <= set(primaries)
        assert max(Counter(one.zone for one in voters).values()) == together_max


def test_devices_of_one_place_keep_their_order() -> None:
    devices: list[Device] = list(ring_of(1, 6, 6).primaries(0))
    assert choose_apart(devices, 3) == devices[:3]
    assert choose_apart(devices, None) == devices


def test_partitions_with_the_same_voters_share_them():
    """The tables of past rings stay in a cache, where separate tuples took 32 MiB more."""
    ring = build_ring(6, 3, power=10)
    voters = Placement(ring, ring, {0: ring}).voters_of_objects(0)
    assert len({id(some) for some in voters}) == len(set(voters))
