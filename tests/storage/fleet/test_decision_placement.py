"""The partitions of the decision record move only when they must."""

from dataclasses import replace
from functools import partial
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from atoll.world import real_world
from ring.builder import Builder
from storage.model.path import PathHasher
from storage.model.policies import first_policies
from storage.node.decisions import Decisions, record_hashes
from storage.node.founding import NewNode
from storage.node.joining import take_in
from storage.node.planning import plan_change, remove_devices
from storage.placement.epochs import Epochs
from storage.placement.rings import open_rings
from storage.placement.rings_file import RingsFile, Stage
from storage.placement.weights import OVERLOAD
from tests.storage.fleet.fleet_samples import (
    CLUSTER_ID,
    LINEAGE,
    NOW_HOURS,
    POWER,
    add,
    address,
    begin,
    first_rings,
)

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


def add_disk(builder, node, name):
    host = f"10.0.0.{node}"
    builder.add_device(region=1, zone=node, node=host, port=6201, device=name, weight=100.0)


def erasure_coded_rings():
    """Return the rings of three nodes with two disks each, whose policy 0 is 2+2."""
    files = {}
    for name, width in {"accounts": 3, "containers": 3, "objects-0": 4}.items():
        builder = Builder(POWER, width, overload=OVERLOAD, lineage=LINEAGE)
        for node in (1, 2, 3):
            add_disk(builder, node, "a")
            add_disk(builder, node, "b")
        builder.rebalance(1, NOW_HOURS)
        files[name] = builder.dump()
    policies = first_policies(["ec:2+2"]).dump()
    return open_rings(RingsFile(cluster_id=CLUSTER_ID, rings=files, policies=policies), "test")


def voting_nodes(rings, hasher):
    """Return the node of each of the object's voters once the newcomers of a change vote."""
    joining = open_rings(replace(rings.file, stage=Stage.JOINING, joined=1), "test")
    voters = joining.placement().object(0, record_hashes(hasher, rings.policies)["objects-0"])
    return sorted(joining.devices[number].zone for number in voters)


def test_they_stay_when_a_node_joins():
    rings = first_rings(3)
    for hasher in HASHERS:
        after = planned(rings, lambda builder: add(builder, 3), hasher)
        assert holders(after, hasher) == holders(rings, hasher)
        assert after.placement().joining == {3}


async def test_a_join_locates_them_for_the_planner(monkeypatch):
    monkeypatch.setattr(Decisions, "decide", AsyncMock(return_value=True))
    rings, node = first_rings(3), NewNode(address=address(3), listen="10.0.0.4:8080")
    join = partial(take_in, real_world(), epochs=Epochs(), rings=rings, cluster_id=CLUSTER_ID)

    async def after_join(hasher):
        *_, file = await join(SimpleNamespace(hasher=hasher), node=node, space=None, reports={})
        return open_rings(file, "test")

    unprotected = await after_join(None)
    assert any(holders(unprotected, hasher) != holders(rings, hasher) for hasher in HASHERS)
    for hasher in HASHERS:
        assert holders(await after_join(hasher), hasher) == holders(rings, hasher)


def test_a_new_disk_gives_no_node_two_voters_if_policy_0_is_erasure_coded():
    rings, edit = erasure_coded_rings(), partial(add_disk, node=1, name="c")
    unprotected = begin(rings, edit)
    assert any(voting_nodes(unprotected, hasher) == [1, 1, 2, 3] for hasher in HASHERS)
    for hasher in HASHERS:
        after = planned(rings, edit, hasher)
        assert holders(after, hasher) == holders(rings, hasher)
        assert voting_nodes(after, hasher) == [1, 2, 3]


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
