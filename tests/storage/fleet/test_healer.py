"""Automatic repair and the removal of dead nodes, with the real keepers of a simulated cluster."""

from contextlib import asynccontextmanager, suppress
from dataclasses import replace

import pytest
import trio

from atoll.world.simulated import simulated_world
from storage.fleet import healer
from storage.fleet.removal import forget_node, plan_removal
from storage.ledger.ledger import Ledger
from storage.model.errors import StoreError
from storage.model.listing import Query
from storage.model.object import object_prefix
from storage.node.node import Intervals
from storage.node.roster import change_roster
from storage.node.running import Running
from storage.placement.rings_file import Stage
from storage.proxy.engine import Attributes, BytesBody
from storage.replica import reads
from storage.simulation import cluster as simulated
from storage.simulation import machine
from storage.simulation.cluster import RECLAIM_AGE_S, Cluster, Shape, address_of
from storage.simulation.faults import DATA, FaultInjector
from storage.simulation.seeded import run_seeded
from tests.distinct import distinct_bytes

pytestmark = pytest.mark.slow
NAMES = [f"o{number}" for number in range(12)]
PAYLOAD = distinct_bytes(5_120)


@pytest.fixture(autouse=True)
def only_repairs(monkeypatch):
    monkeypatch.setattr(machine, "DUTIES", ("healer", "replicator", "reconstructor", "expirer"))


class Scene:
    def __init__(self, cluster):
        self.cluster = cluster
        self.worker = cluster.workers[-1]

    @property
    def rings(self):
        return self.worker.machine.rings

    def isolate(self, number, *, is_up=False):
        self.cluster.machines[number].host.is_up = is_up

    async def until(self, condition, seconds=200):
        with trio.fail_after(seconds):
            while not condition():
                await trio.sleep(0.25)

    async def until_out(self, *numbers):
        await self.until(
            lambda: self.rings.out == {*numbers} and self.rings.file.stage is Stage.REST
        )

    async def call(self, action):
        with trio.fail_after(60):
            while True:
                with suppress(ConnectionRefusedError, StoreError):
                    return await self.worker.call(action)
                await trio.sleep(0.5)

    async def fill(self, store):
        for name, policy in self.cluster.shape.containers.items():
            await store.create_container("a", name, {}, policy)
            container = await store.container("a", name)
            for one in NAMES if name != "c1" else ():
                await store.put_object(
                    container, one, Attributes("x/y", {}, {}), BytesBody(PAYLOAD)
                )

    async def check(self, names=NAMES):
        async def look(store):
            container = await store.container("a", "c0")
            assert [one for one in NAMES if await store.object(container, one)] == names
            listed = await store.list_objects(container, Query())
            assert sorted(one.name for one in listed) == sorted(names)
            node = self.worker.node
            counts = await Ledger(node.placement, node.replicas).read()
            assert (counts.short, counts.lost) == (0, 0)

        await self.call(look)


def play(shape, story):
    @asynccontextmanager
    async def running():
        random = simulated_world(1).random
        faults = FaultInjector(random, shape.devices_of_all, lambda *_: None)
        faults.is_quiet = True
        cluster = Cluster(shape, random, faults)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(cluster.run)
            yield Scene(cluster)
            nursery.cancel_scope.cancel()

    async def main():
        async with running() as scene:
            await scene.call(scene.fill)
            await story(scene)

    run_seeded(1, main)


def kill(scene, number):
    scene.cluster.machines[number].cut_power(1e9)


def test_the_copies_and_fragments_of_a_dead_leader_are_rebuilt():
    async def story(scene):
        kill(scene, 0)
        await trio.sleep(9)
        assert not scene.rings.out
        await scene.until_out(0)
        await scene.check()

    play(Shape(5, 1, 3, 1, coded=(2, 2)), story)


@pytest.mark.long
def test_the_steps_after_filling_do_not_wait_for_the_usual_intervals(monkeypatch):
    monkeypatch.setattr(machine, "INTERVALS", Intervals())

    async def story(scene):
        kill(scene, 1)
        await scene.until(lambda: scene.rings.file.epoch > 1)
        began_s = trio.current_time()
        await scene.until_out(1)
        assert trio.current_time() - began_s < 2.5
        await scene.check()

    play(Shape(4, 1, 3, 1), story)


@pytest.mark.long
def test_a_drain_does_not_wait_until_replaced_fragments_may_be_dropped(monkeypatch):
    monkeypatch.setattr(machine, "INTERVALS", Intervals())
    monkeypatch.setattr(machine, "DUTIES", (*machine.DUTIES, "updater"))  # empties the outbox
    *others, settings = simulated.SETTINGS
    settings = replace(
        settings, write_deadline_s=30, request_deadline_s=3600, reconstruction_interval_s=3600
    )
    monkeypatch.setattr(simulated, "SETTINGS", (*others, settings))

    async def story(scene):
        async def drain(_):
            worker = scene.worker
            running = Running(worker.process.world, DATA.root, worker.machine.config, worker.node)
            await (await plan_removal(running, [1], print)).begin()

        await scene.call(scene.fill)  # replaces all objects
        await scene.call(drain)
        with trio.fail_after(20):
            while 1 in scene.rings.devices:
                await scene.call(scene.fill)
                await trio.sleep(1)
        await scene.check()

    play(Shape(5, 1, 3, 1, coded=(2, 2)), story)


@pytest.mark.long
def test_a_second_death_does_not_block_the_repair():
    async def story(scene):
        kill(scene, 1)
        await scene.until(lambda: scene.rings.file.stage is Stage.FILLING)
        kill(scene, min(scene.rings.placement().joining))
        await scene.until(lambda: len(scene.rings.out) == 2)
        await scene.until_out(*scene.rings.out)
        await scene.check()

    play(Shape(7, 1, 5, 1), story)


@pytest.mark.long
def test_a_newcomer_that_dies_during_a_repair_soon_loses_its_vote():
    async def story(scene):
        kill(scene, 1)
        await scene.until(lambda: scene.rings.file.stage is Stage.JOINING)
        kill(scene, min(scene.rings.placement().joining - {0}))
        await scene.until(lambda: scene.rings.file.stage is Stage.FILLING, seconds=30)

    play(Shape(6, 1, 5, 1), story)


@pytest.mark.sample(slow_s=[2 * RECLAIM_AGE_S])
@pytest.mark.parametrize("slow_s", [0, 2 * RECLAIM_AGE_S])
def test_a_returning_device_is_taken_back_without_its_deleted_objects(slow_s):
    async def delete(store):
        container = await store.container("a", "c0")
        for name in NAMES[2:]:
            await store.delete_object(container, name, is_exact=False)  # leaves no promise

    async def story(scene):
        await trio.sleep(3)
        for process in scene.cluster.machines[1].processes.values():
            process.die()
        scene.isolate(1)
        await scene.until_out(1)
        await scene.call(delete)
        scene.cluster.let_pass(2 * RECLAIM_AGE_S)
        await trio.sleep(10)
        scene.cluster.skew(scene.cluster.machines[1], -slow_s)
        scene.isolate(1, is_up=True)
        await trio.sleep(10)
        scene.cluster.let_pass(0)
        await scene.until_out()
        await trio.sleep(10)
        await scene.check(NAMES[:2])

    play(Shape(4, 1, 3, 1), story)


@pytest.mark.long
def test_guards_hold_the_repair_back_and_an_operator_removes_the_node(monkeypatch):
    states = []
    real = healer.RepairState
    monkeypatch.setattr(healer, "RepairState", lambda *a: states.append(real(*a)) or states[-1])
    monkeypatch.setattr(healer, "find_overfull", lambda *_: "no room")

    async def story(scene):
        def guard():
            return states[-1].hold and states[-1].hold.guard

        async def maintain(is_on):
            def edit(roster):
                return roster.set_maintenance(address_of(1), is_on=is_on)

            await scene.call(lambda store: change_roster(store, edit))

        async def remove(_):
            worker = scene.worker
            running = Running(worker.process.world, DATA.root, worker.machine.config, worker.node)
            change = await plan_removal(running, [1], print)
            await change.begin()
            await change.follow(print)
            await forget_node(running, address_of(1))

        await maintain(True)
        kill(scene, 1)
        await trio.sleep(30)
        assert guard() == "maintenance"
        await maintain(False)
        await scene.until(lambda: guard() == "too_full")
        assert scene.rings.file.epoch == 0
        with trio.fail_after(200):
            await scene.worker.call(remove)
        assert address_of(1) not in scene.rings.members
        await scene.check()

    play(Shape(4, 1, 3, 1), story)


def test_tombstones_are_kept_longer_if_the_clocks_may_differ_more(monkeypatch):
    settings = replace(simulated.SETTINGS[-1], clock_drift_ms_max=1000 * RECLAIM_AGE_S)
    monkeypatch.setattr(simulated, "SETTINGS", (*simulated.SETTINGS[:-1], settings))

    async def delete(store):
        await store.delete_object(await store.container("a", "c0"), "o0", is_exact=False)

    async def story(scene):
        async def count(store):
            prefix = object_prefix(0, store.hasher("a", "c0", "o0"))
            replicas = scene.worker.node.replicas.values()
            return sum([len(await one.read(reads.RECORDS, prefix)) for one in replicas])

        await scene.call(delete)
        for seconds, tombstones in ((5 * RECLAIM_AGE_S, 3), (RECLAIM_AGE_S, 0)):
            scene.cluster.let_pass(seconds)
            await trio.sleep(30)
            assert await scene.call(count) == tombstones

    play(Shape(3, 1, 3, 1), story)
