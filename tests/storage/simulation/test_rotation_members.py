"""A new master key is not used while any member, old or new, may lack it."""

import random
from dataclasses import replace

import pytest
import trio

from atoll.cluster import require_cluster
from atoll.crypto.master_secrets import current_version
from atoll.errors import OperatorError
from storage.administration.rotation import Rotation
from storage.fleet.removal import plan_removal
from storage.model.errors import UnavailableError
from storage.node.decisions import Decisions
from storage.simulation import machine
from storage.simulation.cluster import Cluster, Shape
from storage.simulation.faults import DATA, FaultInjector
from storage.simulation.operators import Operators
from storage.simulation.seeded import run_seeded


def rotate_after(monkeypatch, joined):
    """Rotate by outdated rings; return the nodes' current key versions, and the refusals."""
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
    return versions, refusals


def test_a_rotation_notices_a_member_that_its_own_rings_lack(monkeypatch):
    versions, (refusal,) = rotate_after(monkeypatch, {"10.0.0.9:6200": 9})
    assert versions == {1}
    assert "node 10.0.0.9:6200 has just joined" in refusal


def test_newer_rings_with_the_same_members_do_not_stop_a_rotation(monkeypatch):
    assert rotate_after(monkeypatch, {}) == ({2}, [])


@pytest.mark.parametrize("reason", ["no majority", "the rings have just changed"])
def test_a_rotation_stops_if_it_cannot_read_the_newest_rings(monkeypatch, reason):
    async def newest(*_):
        if reason == "no majority":
            raise UnavailableError(reason)

    monkeypatch.setattr(Decisions, "newest", newest)
    versions, (refusal,) = rotate_after(monkeypatch, {})
    assert versions == {1}
    assert f"cannot check whether a node has joined: {reason}" in refusal


def test_a_rotation_reaches_a_founding_node_whose_last_device_was_drained():
    rng = random.Random(0)
    cluster = Cluster(Shape(4, 1, 3, 1), rng, FaultInjector(rng, 4, lambda *_: None))

    async def drain(running):
        await (await plan_removal(running, [3], print)).begin()

    async def rotate(running):
        rotation = await Rotation.open(running, print)
        await rotation.add_version(await rotation.next_version())

    async def main():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(cluster.run)
            await trio.sleep(5)
            await cluster.workers[0].command(drain)
            assert not await Operators(cluster, rng).wait()
            assert 3 not in cluster.newest.devices
            await cluster.workers[0].command(rotate)
            nursery.cancel_scope.cancel()

    run_seeded(0, main)
    versions = [current_version(require_cluster(one.disk, DATA.root)) for one in cluster.machines]
    assert versions == [2, 2, 2, 2]
