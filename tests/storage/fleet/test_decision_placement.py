"""The partitions of the decision record move only when they must."""

import pytest

from storage.model.path import PathHasher
from storage.node.decisions import record_hashes
from storage.node.planning import plan_change, remove_devices
from storage.placement.rings import open_rings
from tests.storage.fleet.fleet_samples import CLUSTER_ID, NOW_HOURS, add, first_rings

HASHERS = [PathHasher(bytes([number]) * 32) for number in range(8)]


def holders(rings, hasher):
    hashes = record_hashes(hasher, rings.policies).items()
    return [
        {one.id for one in rings.target[name].primaries(rings.target[name].partition(name_hash))}
        for name, name_hash in hashes
    ]


def planned(rings, edit, hasher):
    plan = plan_change(rings, CLUSTER_ID, edit, NOW_HOURS, hasher=hasher)
    return open_rings(plan.file, "test")


def test_they_stay_when_a_node_joins():
    rings = first_rings(3)
    for hasher in HASHERS:
        after = planned(rings, lambda builder: add(builder, 3), hasher)
        assert holders(after, hasher) == holders(rings, hasher)
        assert after.placement().joining == {3}


def test_they_leave_a_device_that_is_removed():
    rings = first_rings(4)
    for hasher in HASHERS:
        after = planned(rings, remove_devices([0]), hasher)
        assert holders(after, hasher) == [{1, 2, 3}] * 2


@pytest.mark.parametrize("hasher", HASHERS[:2])
def test_they_spread_to_a_new_region(hasher):
    def edit(builder):
        builder.add_device(region=2, zone=1, node="10.0.1.1", port=6201, device="d", weight=150.0)

    assert all(3 in one for one in holders(planned(first_rings(3), edit, hasher), hasher))
