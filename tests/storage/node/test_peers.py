"""What a node knows of the others' devices."""

from __future__ import annotations

from types import SimpleNamespace
from typing import cast

from atoll.world.simulated import simulated_world
from storage.node.peers import STANDING, Known, Peers
from storage.placement.epochs import Epochs
from storage.placement.node_file import NodeIdentity
from storage.placement.rings import Rings, open_rings
from storage.placement.rollback import CommitHistory
from storage.replica.absent import AbsentReplica
from storage.replica.interface import Replica
from storage.rpc.connection import Reply
from storage.rpc.peer import Peer
from storage.rpc.remote import RemoteReplica
from storage.rpc.settings import RpcSettings
from storage.simulation.cluster import IDENTITY, Shape, address_of, make_rings
from storage.simulation.faults import DATA

OWN, OTHER = address_of(0), address_of(1)


def rings_of(devices: int) -> Rings:
    """Return the rings of two nodes with so many devices each."""
    return open_rings(make_rings(Shape(2, devices, 2, 1)), "the test")


async def test_a_device_is_met_that_its_node_had_before_the_rings_came() -> None:
    world, replicas = simulated_world(0), cast(dict[int, Replica], {})
    node = NodeIdentity("00" * 16, 0, OWN)
    peers = Peers(world, IDENTITY, node, replicas, RpcSettings(), Epochs())

    async def probe(*_: object) -> Reply:
        return Reply((devices, 1, world.clock.wall_ns(), 0, {}))

    devices = {1: ("aa", 5), 2: ("bb", 5), 3: ("cc", 5)}
    known = Known(cast(Peer, SimpleNamespace(probe=probe, ready=None)))
    peers.follow(rings_of(1))
    await peers._look(OTHER, known)
    assert isinstance(replicas[1], RemoteReplica)
    peers.follow(rings_of(2))
    await peers._look(OTHER, known)
    assert isinstance(replicas[3], RemoteReplica)


async def test_a_device_that_was_set_back_is_not_believed() -> None:
    """Not by who knew more of it, and not by its own node once it was told."""
    world, replicas = simulated_world(0), cast(dict[int, Replica], {})
    node = NodeIdentity("00" * 16, 0, OWN)
    past, looked = CommitHistory(world.disk, DATA.past), []
    peers = Peers(
        world,
        IDENTITY,
        node,
        replicas,
        RpcSettings(),
        Epochs(),
        past=past,
        look_back=lambda: looked.append(past.learn(0, "aa", 50)),
    )
    theirs, remembered = ("bb", 100), {}

    async def probe(method: str, arguments: tuple[list[int]], deadline_s: float) -> Reply:
        assert (method, arguments) == (STANDING, ([0],))
        return Reply(({1: theirs}, 1, world.clock.wall_ns(), 0, remembered))

    known = Known(cast(Peer, SimpleNamespace(probe=probe, ready=None)))
    peers.follow(rings_of(1))
    await peers._look(OTHER, known)
    assert isinstance(replicas[1], RemoteReplica)
    theirs = ("bb", 98)
    await peers._look(OTHER, known)
    assert isinstance(replicas[1], AbsentReplica)
    theirs = ("cc", 1)
    await peers._look(OTHER, known)
    assert isinstance(replicas[1], RemoteReplica)
    assert not looked
    remembered[0] = ["aa", 51]
    await peers._look(OTHER, known)
    assert looked == ["it was set back: it had 51 commits, now it has 50"]
