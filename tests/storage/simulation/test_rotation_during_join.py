"""A new master key is not used while a node that has just joined may lack it."""

import random
from dataclasses import replace

import pytest
import trio

from atoll.cluster import require_cluster
from atoll.crypto.master_secrets import current_version
from atoll.errors import OperatorError
from storage.administration.rotation import Rotation
from storage.node.decisions import Decisions
from storage.simulation import machine
from storage.simulation.cluster import Cluster, Shape
from storage.simulation.faults import DATA, FaultInjector
from storage.simulation.seeded import run_seeded


@pytest.mark.parametrize(("joined", "version"), [({"10.0.0.9:6200": 9}, 1), ({}, 2)])
def test_a_rotation_notices_a_member_that_its_own_rings_lack(monkeypatch, joined, version):
    monkeypatch.setattr(machine, "DUTIES", ())  # so that no keeper fetches the new rings
    rng = random.Random(0)
    cluster = Cluster(Shape(3, 1, 3, 1), rng, FaultInjector(rng, 3, lambda *_: None))
    refusals = []

    async def rotate(running):
        rotation, file = await Rotation.open(running, print), running.node.follower.rings.file
        newer = replace(file, epoch=file.epoch + 1, nodes=file.nodes | joined)
        assert await Decisions(running.node.store).decide(newer)
        try:
            await rotation.add_version(await rotation.next_version())
        except OperatorError as error:
            refusals.append(str(error))

    async def main():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(cluster.run)
            await trio.sleep(5)
            await cluster.workers[0].command(rotate)
            nursery.cancel_scope.cancel()

    run_seeded(0, main)
    versions = {current_version(require_cluster(one.disk, DATA.root)) for one in cluster.machines}
    assert versions == {version}
    assert ["joined" in refusal for refusal in refusals] == [True] * len(joined)
