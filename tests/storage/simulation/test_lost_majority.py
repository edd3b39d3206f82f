"""A simulated cluster loses several nodes for good, and its recovery is interrupted."""

from dataclasses import replace
from functools import partial

import pytest
import trio

from atoll.errors import OperatorError
from atoll.world.simulated import simulated_world
from storage.fleet import recovery
from storage.node.decisions import read_payload
from storage.placement.rings_file import Stage
from storage.proxy.engine import Attributes, BytesBody
from storage.simulation.cluster import IDENTITY, Cluster, Shape
from storage.simulation.faults import FaultInjector
from storage.simulation.operators import _add
from storage.simulation.seeded import run_seeded

CASES = {
    "1 of 2": (Shape(2, 1, 2, 1), 1),
    "1 of 3": (Shape(3, 1, 3, 1), 1),
    "2 of 4": (Shape(4, 1, 3, 1, coded=(2, 2)), 2),
    "3 of 5": (Shape(5, 1, 3, 1, coded=(2, 2)), 3),
    "five replicas": (Shape(6, 1, 5, 1), 3),
    "too few fragments": (Shape(4, 1, 3, 1, coded=(3, 1)), 2),
    "lost partitions": (Shape(6, 1, 3, 1), 1),
}
READABLE = {"too few fragments": ["c0", "c1"], "lost partitions": []}
NAMES = [f"o{number}" for number in range(12)]


async def write(containers, tag, store):
    for name, policy in containers.items():
        await store.create_container("a", name, {}, policy)
        container = await store.container("a", name)
        for key in NAMES:
            body = (tag + key).encode() * 1000
            attributes = Attributes("text/plain", {}, {})
            await store.put_object(
                container, key, attributes, BytesBody(body), size_bytes=len(body)
            )


async def read(containers, tag, store):
    for name in containers:
        container = await store.container("a", name)
        for key in NAMES:
            body = await read_payload(store, container, await store.object(container, key))
            assert body == (tag + key).encode() * 1000


async def start_recovery(running):
    census = await recovery.take_census(running)
    file = recovery.plan_recovery(census, IDENTITY.cluster_id)
    first = dict([*census.reports.items()][:1])
    await recovery.install(running, replace(census, reports=first), file)


async def finish_recovery(running):
    census = await recovery.take_census(running)
    assert census.is_interrupted == (len(census.reports) > 1)
    assert recovery.plan_recovery(census, IDENTITY.cluster_id) is None
    await recovery.install(running, census, census.rings.file)


async def wait_for_rest(cluster):
    await trio.sleep(5)
    while any(one.file.stage is not Stage.REST or one.is_unfinished for one in cluster.rings()):
        for machine in cluster.alive:
            machine.plan()
        await trio.sleep(1)
    await trio.sleep(5)


@pytest.mark.slow
@pytest.mark.sample(case=["1 of 3"])
@pytest.mark.parametrize("case", CASES)
def test_survivors_serve_all_that_they_have(case):
    (shape, left), random = CASES[case], simulated_world(1).random
    cluster = Cluster(shape, random, FaultInjector(random, shape.devices_of_all, lambda *_: None))
    first, last, lost = cluster.workers[0], cluster.workers[left - 1], cluster.machines[left:]
    readable = READABLE.get(case, shape.containers)

    async def story():
        await trio.sleep(5)
        await first.call(partial(write, shape.containers, "old"))
        await trio.sleep(1)
        for machine in lost:
            machine.die()
        await first.command(start_recovery)
        await last.command(finish_recovery)
        await trio.sleep(10)
        await last.call(partial(read, readable, "old"))
        await wait_for_rest(cluster)
        for worker in (first, last):
            await worker.command(_add)
            await wait_for_rest(cluster)
        assert not cluster.newest.lost
        await first.call(partial(read, readable, "old"))
        await first.call(partial(write, shape.containers, "new"))

        lost[0].is_dead = False
        await trio.sleep(20)
        assert lost[0].rings.file.epoch < cluster.newest.file.floor
        with pytest.raises(OperatorError, match="went on without"):
            await lost[0].workers[0].command(recovery.take_census)
        await last.call(partial(read, shape.containers, "new"))

    async def main():
        with trio.fail_after(400):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(cluster.run)
                await story()
                nursery.cancel_scope.cancel()

    run_seeded(1, main)
