"""Writes on a simulated cluster in which a disk or a node is slow, or all disks are."""

from contextlib import closing
from itertools import count
from statistics import mean
from types import SimpleNamespace

import pytest
import trio

from atoll.branch import branches
from storage.fleet.health import check_objects
from storage.ledger.ledger import Ledger
from storage.proxy.agreement import backlog
from storage.proxy.engine import Attributes, BytesBody
from storage.proxy.payloads import upload
from storage.rpc.connection import Connection
from storage.simulation import cluster, machine
from storage.simulation.cluster import Shape
from tests.storage.fleet.test_healer import kill, play

pytestmark = pytest.mark.slow
FOUR, FIVE = Shape(4, 1, 3, 1, coded=(2, 2)), Shape(5, 1, 3, 1, coded=(2, 2))
KINDS = {  # the container, the size, and whether that is announced
    "inline": ("c0", 100, True),
    "packed": ("c0", 5000, True),
    "streamed": ("c0", 5000, False),
    "packed fragments": ("coded", 5000, True),
    "streamed fragments": ("coded", 70_000, True),
}
DELAY_S = 0.2


@pytest.fixture(autouse=True)
def near_nodes_that_only_repair(monkeypatch):
    monkeypatch.setattr(machine, "DUTIES", ("replicator", "reconstructor"))
    monkeypatch.setattr(cluster, "DELAYS_S_MAX", (0.001,))
    monkeypatch.setattr("tests.storage.fleet.test_healer.NAMES", [])


class Client:
    def __init__(self, scene, container, size_bytes, is_announced):
        self.scene, self.container = scene, container
        self.data, self.size_bytes = bytes(size_bytes), size_bytes if is_announced else None
        self.names = map(str, count())

    async def put(self, times):
        """Store objects; return the latencies."""

        async def put(store):
            container = await store.container("a", self.container)
            began_s, attributes = trio.current_time(), Attributes("x/y", {}, {})
            body = BytesBody(self.data)
            await store.put_object(
                container, next(self.names), attributes, body, size_bytes=self.size_bytes
            )
            return trio.current_time() - began_s

        return [await self.scene.worker.call(put) for _ in range(times)]

    async def short(self):
        node = self.scene.worker.node
        counts = await self.scene.call(lambda _: Ledger(node.placement, node.replicas).read())
        assert not counts.lost
        checks = [reason.check for reason in check_objects(counts.summary())]
        assert ("copies_missing" in checks) == bool(counts.short)
        return counts.short


def impair(scene, fault, delay_s=DELAY_S):
    """Slow down a voter of c0's listing that is not on the client's node; return its number."""
    machines = scene.cluster.machines
    number = min(scene.cluster.placement.container(scene.cluster.hasher("a", "c0")))
    if fault == "link":
        far, links = machines[number].host, scene.cluster.internet.slow_s
        for other in machines:
            links[far, other.host] = links[other.host, far] = delay_s / 2
    else:
        scene.cluster.faults.slow_s[number if fault == "disk" else len(machines) - 1] = delay_s
    return number


@pytest.mark.parametrize("fault", ["link", "disk", "own disk"])
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.sample(fault=["link"], kind=["streamed", "packed fragments"])
def test_writes_keep_their_pace_and_the_straggler_is_repaired(kind, fault):
    async def story(scene):
        client = Client(scene, *KINDS[kind])
        await trio.sleep(2)
        impair(scene, fault)
        await client.put(40)
        latencies_s = await client.put(12)
        assert max(latencies_s) < DELAY_S / 2
        assert mean(latencies_s) < 0.01
        with trio.fail_after(30):
            while await client.short():
                await trio.sleep(2)

    play(FOUR, story)


def test_a_straggler_fetches_its_payloads_without_a_comparison(monkeypatch):
    monkeypatch.setattr(
        "storage.replicator.duty.ReplicationDuty._replicate_devices", lambda _: trio.sleep_forever()
    )

    async def story(scene):
        client = Client(scene, *KINDS["streamed"])
        await trio.sleep(2)
        impair(scene, "link")
        await client.put(30)
        await trio.sleep(4)
        assert not await client.short()

    play(Shape(3, 1, 3, 1), story)


@pytest.mark.parametrize(
    ("shape", "kind", "is_short"),
    [(FOUR, "streamed", True), (FOUR, "packed fragments", True), (FIVE, "packed fragments", False)],
)
def test_the_ledger_counts_what_no_handoff_took(monkeypatch, shape, kind, is_short):
    monkeypatch.setattr(machine, "DUTIES", ())

    async def story(scene):
        client = Client(scene, *KINDS[kind])
        await trio.sleep(2)
        impair(scene, "link")
        assert max((await client.put(20))[-8:]) < DELAY_S / 2
        await trio.sleep(1)
        assert bool(await client.short()) == is_short

    play(shape, story)


@pytest.mark.parametrize("clients", [1, 6])
def test_disks_that_are_all_slow_get_all_copies(monkeypatch, clients):
    monkeypatch.setattr(machine, "DUTIES", ())
    monkeypatch.setattr(upload, "PIECE_SIZE_BYTES_MAX", upload.PIECE_SIZE_BYTES_MIN)

    async def story(scene):
        client = Client(scene, "c0", 600_000, False)
        await trio.sleep(2)
        scene.cluster.faults.slow_s.update({0: 0.2, 1: 0.2, 2: 0.3})  # the last one is local
        async with trio.open_nursery() as nursery:
            for _ in range(clients):
                nursery.start_soon(client.put, 2)
        assert not await client.short()

    play(Shape(3, 1, 3, 1), story)


@pytest.mark.sample(kind=["streamed", "packed fragments"])
@pytest.mark.parametrize("kind", KINDS)
def test_a_straggler_takes_part_when_another_node_dies(kind):
    async def story(scene):
        client = Client(scene, *KINDS[kind])
        await trio.sleep(2)
        slow = impair(scene, "link")
        await client.put(30)
        kill(scene, 1 - slow)
        assert max(await client.put(8)) > DELAY_S

    play(FOUR, story)


def test_a_straggler_catches_up_when_another_node_dies_during_an_upload():
    async def story(scene):
        await trio.sleep(2)
        slow = impair(scene, "link")
        await Client(scene, *KINDS["streamed"]).put(30)
        pieces = [b"", b"b" * 200_000, b"a" * 200_000]

        async def receive():
            if len(pieces) == 2:
                await trio.sleep(0.05)
                kill(scene, 1 - slow)
            return pieces.pop()

        async def put(store):
            container, body = await store.container("a", "c0"), SimpleNamespace(receive=receive)
            assert scene.worker.node.latencies.uploads.is_straggler(slow, trio.current_time())
            return await store.put_object(container, "o", Attributes("x/y", {}, {}), body)

        record = await scene.worker.call(put)
        far = scene.cluster.machines[slow]
        with closing(far.disk.open(far.folder(slow).payloads.path(record.payload_id))) as file:
            assert file.size() > record.size_bytes == 400_000

    play(Shape(3, 1, 3, 1), story)


def test_payloads_beyond_the_backlog_are_left_to_repair(monkeypatch):
    monkeypatch.setattr(backlog, "BYTES_MAX", 20_000)
    withheld = "commit: it was withheld from a device with a backlog"

    async def story(scene):
        client = Client(scene, *KINDS["packed"])
        await trio.sleep(2)
        impair(scene, "link", 0.8)
        await client.put(3)
        await trio.sleep(1)
        before = branches()[withheld]
        await client.put(10)
        assert branches()[withheld] - before == 7
        await trio.sleep(5)
        assert not await client.short()

    play(Shape(3, 1, 3, 1), story)


@pytest.mark.parametrize("kind", ["inline", "packed fragments"])
def test_a_device_that_is_removed_during_a_request_counts_as_absent(kind):
    async def story(scene):
        await trio.sleep(2)
        del scene.worker.node.replicas[0]  # as new rings do, after the request has its voters
        client = Client(scene, *KINDS[kind])
        await client.put(4)
        container = await scene.worker.call(lambda store: store.container("a", client.container))
        assert await scene.worker.call(lambda store: store.object(container, "3"))

    play(FOUR, story)


@pytest.mark.parametrize("is_uniform", [False, True])
def test_an_upload_waits_for_a_stall_unless_that_link_alone_loses_packets(monkeypatch, is_uniform):
    async def story(scene):
        def packet_counts(connection):
            seconds = int(trio.current_time())
            return 100 * seconds, 5 * seconds * (is_uniform or connection.name.endswith(address))

        client = Client(scene, *KINDS["streamed"])
        await trio.sleep(2)
        await client.put(1)
        address = next(at for at, one in scene.worker.node.peers.known.items() if 0 in one.devices)
        monkeypatch.setattr(Connection, "packet_counts", packet_counts)
        await trio.sleep(5)  # two probes
        assert impair(scene, "link") == 0
        assert (max(await client.put(1)) > DELAY_S) == is_uniform

    play(Shape(3, 1, 3, 1), story)
