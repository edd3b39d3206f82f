"""A new voter dies after an old one has left, so that the ring change cannot step back."""

import pytest
import trio

from atoll.world.simulated import simulated_world
from storage.fleet.change_watch import follow_change
from storage.node.change import REPLACEMENT_ADVICE, next_step
from storage.placement.rings_file import Stage
from storage.simulation import machine
from storage.simulation.cluster import Shape
from storage.simulation.operators import Operators, _add
from tests.storage.fleet.fleet_samples import address, first_rings
from tests.storage.fleet.test_change import standing
from tests.storage.fleet.test_healer import play
from tests.storage.fleet.test_healing import arrivals, out, plan, step, steps


def proofs():
    history = steps(plan(first_rings(8), out(0, 1), {0, 1}))
    return [rings for rings in history if rings.file.stage is Stage.PROVING]


def unproven(rings):
    return set().union(*arrivals(rings))


def test_a_device_that_has_been_proven_is_not_waited_for():
    first, second = proofs()
    proven = unproven(first) - unproven(second)
    assert proven
    for number in proven:
        assert step(second, {number}, gone={number}).file.stage is Stage.EMPTYING


def test_an_unproven_device_is_waited_for_and_the_remedy_is_named():
    _, rings = proofs()
    for number in unproven(rings):
        nodes = standing(rings, {}, 8)
        for facts in nodes.values():
            facts.complete.pop(number, None)
        early, late = (next_step(rings, rings.placement(), nodes, gone) for gone in ((), {number}))
        assert (early.next, late.next) == (None, None)
        assert "replace" not in early.waiting
        assert f"device {number} " in late.waiting
        assert REPLACEMENT_ADVICE in late.waiting
        nodes |= dict.fromkeys(map(address, (0, 1, number)))  # no majority is left either
        assert next_step(rings, rings.placement(), nodes, {0, 1, number}) == late


async def follow_until_advised(running):
    with trio.fail_after(100), trio.CancelScope() as scope:
        file = running.node.follower.rings.file
        await follow_change(
            running, file, lambda line: REPLACEMENT_ADVICE in line and scope.cancel()
        )
    assert scope.cancelled_caught


@pytest.mark.slow
@pytest.mark.sample(is_replaced=[False])
@pytest.mark.parametrize("is_replaced", [False, True])
def test_each_remedy_ends_the_change(monkeypatch, is_replaced):
    """Moving one fragment can replace two voters, because they are chosen on different nodes."""
    monkeypatch.setattr(machine, "DUTIES", ("healer", "replicator", "reconstructor", "updater"))

    async def story(scene):
        cluster = scene.cluster
        await scene.worker.command(_add)
        await scene.until(lambda: 5 in scene.rings.devices)
        scene.worker.machine.plan()
        await scene.until(lambda: cluster.newest.file.left)
        tables = cluster.newest.placement().arrivals_of_all()
        dead = min(number for table in tables for numbers in table for number in numbers)
        host = cluster.machine_of(dead)
        host.lose(dead)
        if is_replaced:
            await scene.worker.command(follow_until_advised)
            host.revive(dead)
            host.cut_power(1)
            host.empty(dead)
            cluster.format(host, dead, is_filled=False)
        assert not await Operators(cluster, simulated_world(0).random).wait()
        await scene.check()

    play(Shape(5, 1, 3, 1, coded=(2, 2)), story)
