"""A node replicates its devices concurrently, so that a ring change does not add up their times."""

import random

import trio

from storage.replicator.replicator import Replicator
from storage.simulation import cluster as clusters
from storage.simulation.faults import FaultInjector
from storage.simulation.seeded import run_seeded

SHAPE = clusters.Shape(1, 3, 3, 1)


def test_a_slow_pass_does_not_delay_the_start_of_the_others(monkeypatch):
    faults = FaultInjector(random.Random(0), SHAPE.devices, lambda who, what: None)
    cluster, started = clusters.Cluster(SHAPE, random.Random(0), faults), {}

    async def stall(replicator):
        started[replicator._local.number] = replicator._objects._small_files
        await trio.sleep_forever()

    async def main():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(cluster.run)
            await trio.sleep(5)
            nursery.cancel_scope.cancel()

    monkeypatch.setattr(Replicator, "run_once", stall)
    run_seeded(0, main)
    assert started.keys() == {0, 1, 2}
    assert len(set(started.values())) == 1, "the devices must share the limit of their link"
