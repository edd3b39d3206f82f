"""The rings of a recovery keep every surviving copy visible, and lead back to full replicas."""

from functools import partial
from itertools import combinations

import pytest

from atoll.errors import OperatorError
from storage.fleet.recovery import Census, plan_recovery
from storage.node.change import NodeFacts, next_step
from storage.node.survivor_rings import assess, has_majorities, survivor_rings
from storage.placement.rings import check_successor, open_rings
from storage.placement.rings_file import Stage
from tests.storage.fleet.fleet_samples import CLUSTER_ID, add, address, begin, first_rings

pytestmark = pytest.mark.slow


def recovered(rings, survivors):
    return open_rings(survivor_rings(rings, set(map(address, survivors)), CLUSTER_ID), "test")


def preview(rings, survivors, empty=frozenset()):
    return list(assess(rings, recovered(rings, survivors).file, survivors - empty))


def steps(rings):
    """Yield each step of a change. No sweep succeeds while a ring waits for devices."""
    while rings.file.stage is not Stage.REST:
        epoch, each = rings.file.epoch, partial(dict.fromkeys, rings.devices)
        swept = 0 if rings.frozen else epoch
        facts = NodeFacts(epoch=epoch, complete=each(epoch), held=each(0), swept=swept)
        step = next_step(rings, rings.placement(), dict.fromkeys(rings.members, facts))
        assert step.next, step.waiting
        yield (rings := open_rings(step.next, "test"))


def check_votes(before, after, survivors):
    assert after.members == set(map(address, survivors))
    assert has_majorities(after, survivors)
    for tables in zip(*(one.placement().voters_of_all() for one in (before, after)), strict=True):
        for old, new in set(zip(*tables, strict=True)):
            if kept := survivors.intersection(old):
                assert survivors.intersection(new) == kept


@pytest.mark.parametrize(("nodes", "left"), [(2, 1), (3, 1), (4, 2), (5, 3), (7, 4)])
def test_only_survivors_vote_until_new_nodes_are_filled(nodes, left):
    before, survivors = first_rings(nodes), set(range(left))
    rings = recovered(before, survivors)
    check_votes(before, rings, survivors)
    assert rings.file == recovered(before, survivors).file
    with pytest.raises(OperatorError, match="lineage"):
        check_successor(before, rings.file, CLUSTER_ID, "a lost node")
    if rings.is_unfinished:
        *_, rings = steps(begin(rings, lambda _: None))
    for device in (nodes, nodes + 1):
        assert not rings.is_unfinished
        *_, rings = steps(begin(rings, partial(add, device=device)))
    assert not rings.lost
    for policy in rings.policies.all:
        assert len(rings.by_name[policy.ring_name].rows) == policy.width


def test_nodes_are_lost_at_any_step_of_a_change():
    def grow(builder):
        add(builder, 1)
        add(builder, 2)

    for rings in steps(begin(first_rings(1), grow)):
        for survivors in ({0}, {1}, {2}):
            check_votes(rings, recovered(rings, survivors), survivors)
    for rings in steps(begin(first_rings(3), partial(add, device=3))):
        check_votes(rings, recovered(rings, {2, 3}), {2, 3})


def test_the_preview_tells_complete_from_stale_and_lost():
    assert {row[1:] for row in preview(first_rings(2), {0})} == {(16, 0, 0)}
    assert {row[1:] for row in preview(first_rings(3), {0})} == {(0, 16, 0)}
    assert {row[1:] for row in preview(first_rings(4), {0})} == {(0, 12, 4)}
    assert preview(first_rings(7), {0, 1, 2})[-1] == ("policy cold", 0, 0, 16)


def test_an_older_survivor_is_refused():
    keeper = {"role": "keeper", "phase": "running", "status": {"rings": 0, "features": []}}
    census = Census(first_rings(3), {address(0): {"version": "0.1.0", "roles": [keeper]}}, False)
    with pytest.raises(OperatorError, match="upgrade it first"):
        plan_recovery(census, CLUSTER_ID)
    keeper["status"]["features"] = ["recovery"]
    with pytest.raises(OperatorError, match="device 0 of a surviving node is down"):
        plan_recovery(census, CLUSTER_ID)


def test_a_new_voter_may_be_stale_until_it_is_proven():
    for rings in steps(begin(first_rings(1), partial(add, device=1))):
        is_proven = rings.file.stage in (Stage.EMPTYING, Stage.REST)
        assert {row[1:] for row in preview(rings, {1})} == {(16, 0, 0) if is_proven else (0, 16, 0)}
        assert {row[1:] for row in preview(rings, {0})} == {(16, 0, 0)}


def check_overlap(before, survivors):
    """Every new majority finds each acknowledged write that a survivor has."""
    after = recovered(before[-1], survivors)
    for rings in before:
        tables = (one.placement().voters_of_objects(0) for one in (rings, after))
        for old, new in set(zip(*tables, strict=True)):
            for writers in map(survivors.intersection, combinations(old, len(old) // 2 + 1)):
                for readers in combinations(survivors.intersection(new), len(new) // 2 + 1):
                    assert not writers or writers.intersection(readers), (old, new)


@pytest.mark.parametrize(("nodes", "copies", "left"), [(6, 5, 3), (6, 6, 3), (8, 7, 4), (6, 4, 3)])
def test_no_read_misses_a_surviving_write(nodes, copies, left):
    check_overlap([first_rings(nodes, copies)], set(range(left)))


def test_an_unproven_voter_hides_no_write():
    joining = next(steps(begin(first_rings(4), partial(add, device=4))))
    check_overlap([first_rings(4), joining], {2, 3, 4})


def test_a_disk_that_was_being_replaced_may_hide_writes():
    whole, emptied = (preview(first_rings(5), {0, 1, 2}, empty)[0] for empty in (set(), {0}))
    voters = first_rings(5).placement().voters_of_objects(0)[::256]
    assert whole.complete > emptied.complete == sum({0, 1, 2} & {*one} == {1, 2} for one in voters)
