"""A drain ends although its device has the damaged remains of lost objects."""

import pytest
import trio

from storage.device.transaction import Transaction
from storage.fleet.removal import plan_removal
from storage.ledger.ledger import Ledger
from storage.model.mutation import MarkDamaged, MarkFragmentDamaged
from storage.simulation import machine
from storage.simulation.cluster import Shape
from tests.storage.fleet.test_healer import NAMES, play

SHAPE = Shape(1, 4, 3, 1, coded=(2, 1))


async def lose(node, container, name):
    record, policy = await node.store.object(container, name), container.policy
    name_hash = node.store.hasher("a", record.container, name)
    identity = policy, name_hash, record.write_id
    if node.placement.erasure(policy):
        own = node.placement.fragments(policy, name_hash)
        damages = {own[number]: MarkFragmentDamaged(*identity, number, 0) for number in (0, 1)}
    else:
        damages = dict.fromkeys(node.placement.object(policy, name_hash), MarkDamaged(*identity, 0))
    async with trio.open_nursery() as nursery:
        for number, damage in damages.items():
            nursery.start_soon(node.replicas[number].commit, [damage], 5)


@pytest.mark.slow
def test_a_drain_ends_and_the_lost_objects_are_still_reported(monkeypatch):
    monkeypatch.setattr(machine, "DUTIES", ("replicator", "reconstructor", "updater"))
    monkeypatch.setattr(Transaction, "is_damaged", lambda *_: True)

    async def drain(running):
        node, containers = running.node, sorted(SHAPE.containers.keys() - {"c1"})
        for container in containers:
            for name in NAMES[:4]:
                await lose(node, await node.store.container("a", container), name)
        change = await plan_removal(running, [1], print)
        await change.begin()
        with trio.fail_after(60):
            await change.follow(print)
        assert (await Ledger(node.placement, node.replicas).read()).lost == 4 * len(containers) > 4

    play(SHAPE, lambda scene: scene.worker.command(drain))
