"""Registers follow a node that gets an address, and forget nodes that are lost."""

import pytest
import trio

from atoll.world.simulated import simulated_world
from storage.model.reserved import VOLUMES
from storage.simulation.cluster import Cluster, Shape
from storage.simulation.faults import DATA, FaultInjector
from storage.simulation.seeded import run_seeded
from storage.volume.catalog.catalog import Catalog
from storage.volume.catalog.membership import (
    may_lack_flushes,
    with_node_renamed,
    without_lost_nodes,
)
from storage.volume.catalog.register import Attachment, Copy, Listing, Register
from storage.volume.cluster import LOST_NODE, Site
from storage.volume.hosting.membership import adopt_address
from storage.volume.hosting.objects import StoreObjects


def written_on(*nodes):
    copies = tuple(Copy(Site(node, device), "file") for device, node in enumerate(nodes))
    attachments = (Attachment("guest", "token", nodes[0]),)
    state = {"owner": nodes[0], "writer": nodes[0], "log": (Listing(0, 0, 0, copies, 2),)}
    return Register("pool/disk", "id", "id", 4096, 0, attachments=attachments, **state)


def test_a_renamed_node_keeps_everything():
    assert with_node_renamed(written_on("local", "b"), "local", "a") == written_on("a", "b")


@pytest.mark.parametrize(("survivor", "holder"), [("a", "a"), ("c", "c"), ("d", LOST_NODE)])
def test_only_a_surviving_writer_keeps_its_attachment(survivor, holder):
    def is_lost(site):
        return site.node != survivor

    old = written_on(*"abc")
    new = without_lost_nodes(old, is_lost)
    (listing,) = new.log
    assert ([copy.site.node for copy in listing.copies], listing.quorum) == ([holder], 1)
    assert bool(new.attachments) == bool(new.owner) == (survivor == "a")
    assert may_lack_flushes(old, is_lost) == (survivor != "a")
    assert new.generation > old.generation
    assert without_lost_nodes(new, is_lost) is new


@pytest.mark.slow
def test_a_grown_node_first_serves_volumes_when_it_needs_its_peers():
    random = simulated_world(1).random
    cluster = Cluster(Shape(3, 1, 3, 1), random, FaultInjector(random, 3, lambda *_: None))
    machine, worker = cluster.machines[0], cluster.workers[0]
    machine.disk.replace(DATA.standalone_volumes, b"")

    async def start(_store):
        registers = Catalog(StoreObjects(worker.node, VOLUMES), random).registers
        await registers.change("pool/disk", lambda _: written_on("local"))
        async with machine.open_node(worker.process, 9) as node:
            catalog = Catalog(StoreObjects(node, VOLUMES), random)
            await adopt_address(worker.process.world, node, catalog)
        return await registers.get("pool/disk")

    async def main():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(cluster.run)
            await trio.sleep(3)
            assert (await worker.call(start)).owner == machine.host.address
            nursery.cancel_scope.cancel()

    run_seeded(1, main)
