"""Nodes of a simulated cluster get new addresses, are copied, and start with outdated rings."""

from copy import deepcopy
from dataclasses import replace

import pytest
import trio

from atoll.errors import OperatorError, RefusedError
from atoll.world.simulated import MemoryDisk
from storage.fleet.recovery import take_census
from storage.node.addresses import set_address, with_new_address
from storage.node.duplicates import check_self
from storage.node.peers import Peers
from storage.node.routes import FILE_NAME, read_routes
from storage.node.startup import catch_up
from storage.placement.change_request import ChangeRequest
from storage.placement.node_file import NodeIdentity, read_node, rpc_address, write_node
from storage.placement.rings import open_rings, write_rings
from storage.simulation import machine
from storage.simulation.cluster import IDENTITY, Shape, address_of
from storage.simulation.faults import DATA
from storage.simulation.network import ProcessNetwork
from tests.storage.fleet.fleet_samples import address, first_rings
from tests.storage.fleet.test_healer import play
from tests.storage.simulation.test_lost_majority import start_recovery

THREE = Shape(3, 1, 3, 1)
OLD = [address_of(number) for number in range(3)]
NEW = [f"10.0.1.{number + 1}:6200" for number in range(3)]
NAMES = ["o0", "o1"]
DISPLACED = f"{address_of(3)} has taken the place of {OLD[0]}"


@pytest.fixture(autouse=True)
def little_work(monkeypatch):
    monkeypatch.setattr(machine, "DUTIES", ())
    monkeypatch.setattr("tests.storage.fleet.test_healer.NAMES", NAMES)


async def list_nodes(scene):
    """Enter the nodes' numbers in the rings, as joins do."""
    nodes = {at: number for number, at in enumerate(OLD[: len(scene.cluster.machines)])}
    file = replace(scene.rings.file, cluster_id=IDENTITY.cluster_id, epoch=1, nodes=nodes)
    for member in scene.cluster.machines:
        write_rings(member.disk, DATA.rings, file)
    await trio.sleep(2)


async def start(member):
    """Switch a machine on, and wait as its worker does before it accepts clients."""
    member.is_dead = False
    (worker,) = member.workers
    await trio.sleep(0.01)
    with trio.fail_after(30):
        while worker.node is None:
            await trio.sleep(0.01)
    await catch_up(worker.node, 20, trio.Event())


async def read_all(store):
    container = await store.container("a", "c0")
    assert all([await store.object(container, name) for name in NAMES])


@pytest.mark.slow
@pytest.mark.parametrize("late", [[], [0]])
def test_all_addresses_change_at_once(late):
    async def story(scene):
        await list_nodes(scene)
        members, hosts = scene.cluster.machines, scene.cluster.internet.hosts
        for member, new in zip(members, NEW, strict=True):
            member.die()
            set_address(member.disk, DATA.root, new, [*map("{}={}".format, OLD, NEW)])
            hosts[new] = hosts.pop(member.host.address)
            member.host.address = new
            member.is_dead = member.number in late
        await scene.until(lambda: scene.rings.members >= {*NEW[1:]}, 30)
        await scene.call(read_all)
        await start(members[0])
        await scene.until(lambda: all(one.rings.members == {*NEW} for one in members), 30)
        await scene.until(lambda: not any(read_routes(one.disk, DATA.root) for one in members), 30)
        await trio.sleep(2)
        for worker in scene.cluster.workers:
            await worker.request(read_all)

    play(THREE, story)


@pytest.mark.slow
@pytest.mark.parametrize(("count", "is_late"), [(2, False), (3, False), (3, True)])
def test_a_node_that_stays_learns_that_all_others_have_moved(count, is_late):
    async def story(scene):
        await list_nodes(scene)
        (staying, *moving), hosts = scene.cluster.machines, scene.cluster.internet.hosts
        if is_late:
            staying.die()
        moves = [*map("{}={}".format, OLD[1:count], NEW[1:])]
        for member, new in zip(moving, NEW[1:], strict=False):
            member.die()
            set_address(member.disk, DATA.root, new, moves)
            hosts[new] = hosts.pop(member.host.address)
            member.host.address = new
        await trio.sleep(10)  # until the connections to the old addresses have timed out
        for member in moving:
            member.is_dead = False
        await scene.until(lambda: scene.rings.members == {OLD[0], *NEW[1:count]}, 30)
        staying.is_dead = False
        await scene.until(lambda: staying.rings.members == scene.rings.members, 30)
        await trio.sleep(2)
        await staying.workers[0].request(read_all)

    play(Shape(count, 1, count, 1), story)


@pytest.mark.slow
def test_a_moved_node_whose_majority_never_returns_recovers_at_its_former_address():
    async def story(scene):
        async def move(new):
            survivor.die()
            set_address(survivor.disk, DATA.root, new)
            hosts[new] = hosts.pop(survivor.host.address)
            survivor.host.address = new
            await start(survivor)

        await list_nodes(scene)
        (survivor, *lost), hosts = scene.cluster.machines, scene.cluster.internet.hosts
        (worker,) = survivor.workers
        for member in lost:
            member.die()
        await move(NEW[0])
        with pytest.raises(OperatorError, match=f"atoll node address {OLD[0]}"):
            await worker.command(take_census)
        await move(OLD[0])
        await worker.command(start_recovery)
        await move(NEW[0])
        await scene.until(lambda: survivor.rings.members == {NEW[0]}, 30)
        await worker.call(read_all)

    play(THREE, story)


@pytest.mark.slow
def test_a_node_keeps_no_connection_that_an_outdated_name_led_to_another_node(monkeypatch):
    connect, names = ProcessNetwork.connect, {}
    monkeypatch.setattr(ProcessNetwork, "connect", lambda own, at: connect(own, names.get(at, at)))

    async def story(scene):
        await list_nodes(scene)
        names.update({OLD[0]: OLD[1], OLD[1]: OLD[0]})
        scene.worker.machine.restart()
        await trio.sleep(4)
        names.clear()
        await scene.call(read_all)

    play(THREE, story)


def copy_of_first(cluster):
    original, copy = cluster.machines[0], cluster.create_machine(3, range(1))
    copy.disk.files.update(deepcopy(dict(original.disk.durable)))
    copy.set_back(0, original.copy(0))
    set_address(copy.disk, DATA.root, copy.host.address)
    return copy


def record_exits(scene):
    """Return a dictionary that receives why each worker and keeper first refused to serve."""
    exits = {}

    def record(name, event):
        if "RefusedError" in event and not name.startswith("disk"):
            exits.setdefault(name, event)

    scene.cluster.faults.note = record
    return exits


async def partition(scene, left, right):
    """Split the network, and wait until the connections between its sides have timed out."""
    links = {(a.host, b.host) for a in left for b in right}
    scene.cluster.internet.change(links | {(b, a) for a, b in links})
    await trio.sleep(10)


async def expect_refusal(scene, *, reaches_original=True):
    await list_nodes(scene)
    original, copy = scene.cluster.machines[0], copy_of_first(scene.cluster)
    if not reaches_original:
        scene.cluster.internet.change({(copy.host, original.host)})
    async with trio.open_nursery() as nursery:
        nursery.start_soon(copy.run)
        with pytest.raises(RefusedError, match=f"{copy.host.address} has a copy .* of {OLD[0]}"):
            await start(copy)
        await trio.sleep(5)
        nursery.cancel_scope.cancel()
    assert copy.rings.members == scene.rings.members == {*OLD}
    await scene.check(NAMES)


@pytest.mark.slow
@pytest.mark.parametrize("reaches_original", [True, False])
def test_a_copy_of_a_running_node_is_refused(reaches_original):
    play(THREE, lambda scene: expect_refusal(scene, reaches_original=reaches_original))


@pytest.mark.slow
def test_a_copy_of_an_older_node_is_refused(monkeypatch):
    hello = Peers._hello
    monkeypatch.setattr(Peers, "_hello", lambda own: hello(own)._replace(number=0, address=""))
    play(THREE, expect_refusal)


@pytest.mark.slow
def test_the_original_is_refused_after_a_copy_took_its_place():
    async def story(scene):
        await list_nodes(scene)
        original = scene.cluster.machines[0]
        original.die()
        copy = copy_of_first(scene.cluster)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(copy.run)
            await scene.until(lambda: copy.host.address in scene.rings.members, 30)
            await trio.sleep(2)
            with pytest.raises(RefusedError, match=DISPLACED):
                await start(original)
            nursery.cancel_scope.cancel()

    play(THREE, story)


@pytest.mark.slow
@pytest.mark.parametrize("is_copy_up", [True, False])
def test_a_running_original_stops_after_a_copy_took_its_place(is_copy_up):
    async def story(scene):
        await list_nodes(scene)
        (original, *others), copy = scene.cluster.machines, copy_of_first(scene.cluster)
        exits, peers = record_exits(scene), original.workers[0].node.peers
        connections = [known.peer for known in peers.known.values()]
        await partition(scene, [original], [copy, *others])
        async with trio.open_nursery() as nursery:
            nursery.start_soon(copy.run)
            await scene.until(lambda: all(OLD[0] not in one.rings.members for one in others), 30)
            if not is_copy_up:
                copy.die()
            await trio.sleep(10)
            hellos = [peer.hello for peer in connections]
            scene.cluster.internet.change(set())
            await scene.until(lambda: exits.keys() == {"worker-0.0", "keeper-0"}, 15)
            assert all(DISPLACED in reason for reason in exits.values())
            assert [peer.hello for peer in connections] == hellos  # it never connected again
            nursery.cancel_scope.cancel()

    play(THREE, story)


@pytest.mark.slow
def test_an_original_stops_although_its_connections_survive_and_it_gets_no_rings(monkeypatch):
    monkeypatch.setattr("storage.fleet.mover.install_rings", lambda *_: None)

    async def story(scene):
        await list_nodes(scene)
        exits, copy = record_exits(scene), copy_of_first(scene.cluster)
        file = with_new_address(scene.rings, read_node(copy.disk, DATA.root))
        write_rings(scene.worker.machine.disk, DATA.rings, file)
        await scene.until(lambda: DISPLACED in exits.get("worker-0.0", ""), 5)

    play(THREE, story)


@pytest.mark.slow
@pytest.mark.parametrize(("split", "loser"), [(2, 0), (3, 3)])
def test_only_one_machine_stops_when_a_partition_between_original_and_copy_ends(split, loser):
    async def story(scene):
        await list_nodes(scene)
        exits, members = (
            record_exits(scene),
            [*scene.cluster.machines, copy_of_first(scene.cluster)],
        )
        await partition(scene, members[:split], members[split:])
        async with trio.open_nursery() as nursery:
            nursery.start_soon(members[3].run)
            await trio.sleep(10)
            assert not exits
            scene.cluster.internet.change(set())
            await trio.sleep(15)
            assert exits.keys() == {f"worker-{loser}.0", f"keeper-{loser}"}
            await members[3 - loser].workers[0].request(read_all)
            nursery.cancel_scope.cancel()

    play(THREE, story)


@pytest.mark.slow
def test_a_node_with_outdated_rings_reads_as_soon_as_it_has_started():
    async def story(scene):
        await list_nodes(scene)
        late, *others = scene.cluster.machines
        late.die()
        for member in others:
            write_rings(member.disk, DATA.rings, replace(member.rings.file, epoch=3, floor=2))
        await trio.sleep(2)
        await start(late)
        await late.workers[0].request(read_all)

    play(THREE, story)


@pytest.mark.slow
def test_the_first_node_after_a_power_cut_does_not_wait_for_the_others():
    async def story(scene):
        for member in scene.cluster.machines:
            member.die()
        with trio.fail_after(15):
            await start(scene.worker.machine)

    play(THREE, story)


@pytest.fixture
def rings():
    nodes = {address(number): number for number in range(3)}
    return open_rings(replace(first_rings(3).file, nodes=nodes), "test")


@pytest.fixture
def disk(rings):
    disk = MemoryDisk()
    write_rings(disk, DATA.rings, rings.file)
    write_node(disk, DATA.root, NodeIdentity("ab" * 16, 0, address(0)))
    return disk


@pytest.mark.parametrize(
    ("peers", "message"),
    [
        (["b:1"], "expected OLD=NEW"),
        (["x:1=b:1"], "there is no node x:1"),
        ([f"{address(1)}=b"], "host:port"),
        ([f"{address(1)}=0.0.0.0:1"], "cannot connect"),
        ([f"{address(0)}=b:1"], "also gets the address a:1"),
        ([f"{address(1)}=a:1"], "another node has"),
        ([f"{address(1)}={address(2)}"], "another node has"),
        ([f"{address(1)}=b:1", f"{address(2)}=b:1"], "another node has"),
    ],
)
def test_a_wrong_list_of_peers_changes_nothing(disk, peers, message):
    before = dict(disk.files)
    with pytest.raises(OperatorError, match=message):
        set_address(disk, DATA.root, "a:1", peers)
    assert dict(disk.files) == before


def test_the_file_of_routes(disk):
    disk.replace(DATA.root / FILE_NAME, b'{"version": 1, "routes": {"a:1": "b:1"}}')
    assert read_routes(disk, DATA.root) == {"a:1": "b:1"}
    for damaged in b"{", b"[]", b'{"version": 2, "routes": {}}':
        disk.replace(DATA.root / FILE_NAME, damaged)
        with pytest.raises(RefusedError, match="repeat atoll node address"):
            read_routes(disk, DATA.root)
    set_address(disk, DATA.root, address(0))
    assert read_routes(disk, DATA.root) == {}


def test_a_queued_device_moves_with_its_node(disk, rings):
    set_address(disk, DATA.root, "a:1")
    queue = tuple(ChangeRequest(title="add", added=rings.devices[number]) for number in (0, 1))
    rings = open_rings(replace(rings.file, queue=queue), "test")
    moved = with_new_address(rings, read_node(disk, DATA.root))
    assert [rpc_address(request.added) for request in moved.queue] == ["a:1", address(1)]


def test_of_two_copies_that_move_only_one_keeps_the_devices(disk, rings):
    set_address(disk, DATA.root, "a:1")
    loser = read_node(disk, DATA.root)
    moved = open_rings(with_new_address(rings, replace(loser, address="b:1")), "test")
    assert not any(map(loser.owns, moved.devices.values()))
    assert "b:1 has taken the place of a:1" in check_self(moved, lambda _: None, loser)


@pytest.mark.parametrize("later", [["z:1"], [address(0)], [address(0), "w:1", "z:1"]])
def test_a_node_returns_to_an_abandoned_address_that_was_accepted(disk, rings, later):
    set_address(disk, DATA.root, "y:1")
    accepted = read_node(disk, DATA.root)
    moved = open_rings(with_new_address(rings, accepted), "test")
    for target in later:
        set_address(disk, DATA.root, target)
    write_rings(disk, DATA.rings, moved.file)
    refusal = check_self(moved, lambda _: None, read_node(disk, DATA.root))
    set_address(disk, DATA.root, "y:1")
    assert read_node(disk, DATA.root) == accepted
    assert "atoll node address y:1" in refusal


def test_an_abandoned_folder_cannot_take_the_address_of_its_copy(disk, rings):
    for target in "y:1", "z:1":
        set_address(disk, DATA.root, target)
    copy = replace(read_node(disk, DATA.root), address="b:1")
    write_rings(disk, DATA.rings, with_new_address(rings, copy))
    for target in "b:1", "y:1":
        with pytest.raises(OperatorError, match="b:1"):
            set_address(disk, DATA.root, target)
