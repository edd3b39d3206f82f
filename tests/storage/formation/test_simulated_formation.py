"""Simulated machines form a cluster, while they lose power between writes, or their disks."""

from contextlib import suppress
from random import Random

import pytest
import trio

from atoll.cluster import read_cluster
from atoll.world import World
from atoll.world.simulated import InlineThreads, MemoryDisk
from storage.formation import forming
from storage.formation.decision import Status, decide
from storage.formation.forming import Formation
from storage.formation.settings import FormationSettings
from storage.placement import first_rings
from storage.placement.node_file import rpc_address
from storage.simulation.cluster import RING_POWER, Cluster, Shape, address_of
from storage.simulation.doors.users import USERS_FILE
from storage.simulation.faults import DATA, FaultInjector
from storage.simulation.keeper import OPTIONAL_JOBS
from storage.simulation.network import ProcessNetwork
from storage.simulation.run import explain
from storage.simulation.seeded import run_seeded


class PowerCut(Exception):
    pass


class Run:
    def __init__(self, seed):
        self.random = random = Random(seed)
        self.count = random.choice([3, 4])
        faults = FaultInjector(random, self.count, lambda *_: None)
        self.cluster = Cluster(Shape(self.count, 1, 3, 1), random, faults)
        nodes = tuple(map(address_of, range(self.count)))
        self.cluster.configure(FormationSettings, nodes=nodes, secret="a shared secret")
        self.victim = random.choice([0, random.randrange(self.count)])
        self.has_run, self.clusters, self.finished = set(), {}, {}

    async def main(self):
        with trio.fail_after(600):
            async with trio.open_nursery() as nursery:
                for number in range(self.count):
                    nursery.start_soon(self.live, number)
                while len(self.finished) < self.count or not all(
                    map(votes, self.finished.values())
                ):
                    await trio.sleep(1)
                nursery.cancel_scope.cancel()

    async def live(self, number):
        disk, indexes = MemoryDisk(), {}
        for lives_left in reversed(range(5)):
            await trio.sleep(self.random.random() * self.random.choice([0.01, 3]))
            machine = self.cluster.create_machine(number, range(0))
            machine.disk, machine.indexes = disk, indexes
            machine.omitted_jobs.update(OPTIONAL_JOBS)
            while not await self.form(machine):
                disk.crash(self.random)
            self.check(machine)
            async with trio.open_nursery() as nursery:
                nursery.start_soon(machine.run)
                if not lives_left:
                    self.finished[number] = machine
                    await trio.sleep_forever()
                await trio.sleep(self.random.random() * self.random.choice([0.5, 4]))
                machine.cut_power()
                nursery.cancel_scope.cancel()
            if number == self.victim and self.random.random() < 0.6:
                disk, indexes = MemoryDisk(), {}
                del self.clusters[number]

    async def form(self, machine):
        def step(operation, path):
            if operation == "replace" and self.random.random() < 0.08:
                raise PowerCut

        network = ProcessNetwork(self.cluster.internet, machine.host, lambda: None)
        disk = machine.disk.seen_by(step)
        world = World(machine.clock, self.random, disk, network, InlineThreads())
        try:
            with suppress(PowerCut):
                await Formation(world, DATA.root, machine.config, machine.host.address, print).run()
                return True
        finally:
            network.die(with_machine=False)

    def check(self, machine):
        machine.disk.replace(DATA.users, USERS_FILE)
        devices = machine.rings.devices.values()
        machine.devices += [one.id for one in devices if rpc_address(one) == machine.host.address]
        cluster_id = read_cluster(machine.disk, DATA.root).cluster_id
        if machine.number not in self.clusters and (cluster_id, machine.number) in self.has_run:
            assert not votes(machine), "an emptied device has a vote"
        self.has_run.add((cluster_id, machine.number))
        self.clusters[machine.number] = cluster_id
        assert set(self.clusters.values()) == {cluster_id}, "there are two clusters"


def votes(machine):
    (device,) = machine.devices
    return machine.folder(device).is_filled()


def violation(seed):
    try:
        run_seeded(seed, Run(seed).main)
    except Exception as error:
        return explain(error)
    return ""


@pytest.fixture(autouse=True)
def small_rings_without_tls(monkeypatch):
    monkeypatch.setattr(first_rings, "RING_POWER", RING_POWER)
    monkeypatch.setattr(forming, "USES_TLS", False)  # it needs real sockets


@pytest.mark.parametrize(
    "seeds", [range(4), pytest.param(range(4, 200), marks=pytest.mark.long)], ids=["few", "many"]
)
def test_one_cluster_arises_and_all_devices_get_their_vote(seeds):
    assert {seed: found for seed in seeds if (found := violation(seed))} == {}


def ignore_silent_nodes(own, answers, previous):
    answers = {at: one for at, one in answers.items() if isinstance(one, Status)}
    return decide(own, answers, answers)


@pytest.mark.parametrize(
    ("name", "bug", "message"),
    [("decide", ignore_silent_nodes, "two clusters"), ("are_new", lambda *_: True, "has a vote")],
    ids=["silent nodes count as empty", "emptied devices count as new"],
)
def test_a_planted_bug_is_found(monkeypatch, name, bug, message):
    monkeypatch.setattr(forming, name, bug)
    assert any(message in violation(seed) for seed in range(10))
