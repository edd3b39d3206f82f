"""What the keepers do while a new device is being filled."""

from collections import Counter
from dataclasses import replace
from functools import partial

import pytest
import trio

from storage.fleet import devices, move_sizes
from storage.fleet.fence import Fence
from storage.fleet.reweighting import Reweighting
from storage.model.errors import UnavailableError
from storage.node.running import Running
from storage.placement.rings_file import Stage
from storage.placement.weights import Weight
from storage.processes import keeper
from storage.reaper import due
from storage.reconstructor.reconstructor import Reconstructor
from storage.replicator.collection_return import CollectionReturn
from storage.replicator.duty import ReplicationDuty
from storage.replicator.replicator import Replicator
from storage.s3.inventory.worker import InventoryReport, InventoryWorker
from storage.s3.lifecycle.worker import Lifecycle, LifecycleReport
from storage.settings import StorageSettings
from storage.simulation import machine
from storage.simulation.cluster import Shape
from storage.simulation.faults import DATA
from tests.storage.fleet.test_healer import NAMES, play

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def endless_filling(monkeypatch):
    monkeypatch.setattr(machine, "DUTIES", ())


async def add_heavy_device(scene):
    worker = scene.worker

    async def add(_):
        running = Running(worker.process.world, DATA.root, worker.machine.config, worker.node)
        number, change = devices.add_device(running, devices.DeviceSpec(weight=1000, zone=9))
        devices.prepare_device(running, number)
        await change.begin()
        return number

    number = await scene.call(add)
    await scene.until(lambda: number in worker.node.follower.rings.devices)
    return number


def oldest_epochs(scene):
    return {status.get("rings") for status in scene.worker.machine.statuses().values()}


async def lower_weight(scene, number):
    node, weight = scene.worker.node, scene.rings.intended[0].weight
    duty = Reweighting(scene.worker.process.world, node, node.features.ask, 0)
    await scene.call(lambda _: duty._start(scene.rings, {number: Weight(weight)}, {}))
    await scene.until(lambda: scene.rings.intended[number].weight == weight)


def test_a_former_leader_does_not_report_what_it_waited_for():
    async def story(scene):
        def is_waiting():
            statuses = scene.cluster.machines[1].statuses().values()
            return any("rings_wait" in status for status in statuses)

        await add_heavy_device(scene)
        leader = scene.cluster.machines[0]
        leader.die()  # a power cut lasts a random time, which may be too short for a new leader
        await scene.until(is_waiting, 20)
        leader.is_dead = False
        await scene.until(lambda: not is_waiting(), 30)

    play(Shape(3, 1, 3, 1), story)


def test_a_new_device_gets_a_lower_weight_without_a_scan_of_sizes(monkeypatch):
    """The scan can take longer than the device needs to become full."""
    monkeypatch.setattr(move_sizes, "_sizes_on", lambda *_: trio.sleep_forever())

    async def story(scene):
        await lower_weight(scene, await add_heavy_device(scene))

    play(Shape(3, 1, 3, 1), story)


def test_a_new_device_stops_copying_the_share_of_a_superseded_change(monkeypatch):
    monkeypatch.setattr(machine, "DUTIES", ("replicator",))
    run_once, epochs = Replicator.run_once, []

    async def fill_endlessly(self):
        if self._local.number not in self._placement.joining:
            return await run_once(self)
        epochs.append(self._epochs.current)
        return await trio.sleep_forever()

    monkeypatch.setattr(Replicator, "run_once", fill_endlessly)

    async def story(scene):
        number = await add_heavy_device(scene)
        scene.worker.machine.plan()
        await scene.until(lambda: epochs, 20)
        await lower_weight(scene, number)
        await scene.until(lambda: scene.rings.file.epoch in epochs, 5)

    play(Shape(3, 1, 3, 1), story)


def test_a_restart_keeps_the_copied_listings_but_a_new_change_does_not(monkeypatch):
    monkeypatch.setattr(machine, "DUTIES", ("replicator",))
    drops, passes = [], []

    async def drop(self, drop_awaited=CollectionReturn.drop_awaited):
        drops.append(self._local.number)
        await drop_awaited(self)

    async def fill_endlessly(self, run_once=Replicator.run_once):
        if self._local.number in self._placement.joining:
            passes.append(self._local.number)
            await trio.sleep_forever()
        return await run_once(self)

    monkeypatch.setattr(CollectionReturn, "drop_awaited", drop)
    monkeypatch.setattr(Replicator, "run_once", fill_endlessly)

    async def story(scene):
        number = await add_heavy_device(scene)
        scene.worker.machine.plan()
        await scene.until(lambda: number in passes, 20)
        passes.clear()
        scene.worker.machine.cut_power(1)
        await scene.until(lambda: number in passes and scene.worker.node, 30)
        assert drops.count(number) == 1
        await lower_weight(scene, number)
        await scene.until(lambda: drops.count(number) == 2, 10)

    play(Shape(3, 1, 3, 1), story)


@pytest.mark.long
@pytest.mark.parametrize("stage", [Stage.PROVING, Stage.EMPTYING])
def test_fences_do_not_restart_a_proof_or_a_sweep(monkeypatch, stage):
    monkeypatch.setattr(machine, "DUTIES", ("replicator", "reconstructor"))
    owner, name = (Replicator, "run_once") if stage is Stage.PROVING else (Reconstructor, "sweep")
    work = getattr(owner, name)

    async def story(scene):
        async def work_slowly(*arguments):
            if scene.rings.file.stage is stage:
                await trio.sleep(8)
            return await work(*arguments)

        async def fence(_):
            node = scene.worker.node
            waiting = Fence(scene.worker.process.world, node, DATA.rings, node.features.ask)
            await waiting.wait(lambda _: None)

        monkeypatch.setattr(owner, name, work_slowly)
        await add_heavy_device(scene)
        scene.worker.machine.plan()
        await scene.until(lambda: scene.rings.file.stage is stage)
        fences = 0
        with trio.fail_after(45):
            while scene.rings.file.stage is stage:
                await scene.call(fence)
                fences += 1
        assert fences > 1

    play(Shape(3, 1, 3, 1, coded=(2, 1)), story)


def test_other_nodes_are_compared_at_the_usual_interval_meanwhile(monkeypatch):
    monkeypatch.setattr(machine, "DUTIES", ("replicator",))
    run_once, passes = Replicator.run_once, Counter()

    async def fill_endlessly(self):
        if self._local.number in self._placement.joining:
            await trio.sleep_forever()
        passes[self._local.number] += 1
        return await run_once(self)

    monkeypatch.setattr(Replicator, "run_once", fill_endlessly)

    async def story(scene):
        await add_heavy_device(scene)
        scene.worker.machine.plan()
        await trio.sleep(10)
        passes.clear()
        await trio.sleep(3 * scene.worker.machine.config[StorageSettings].replication_interval_s)
        assert 2 <= max(passes.values()) <= 3

    play(Shape(3, 1, 3, 1), story)


@pytest.fixture
def duties(monkeypatch):
    """Run replicators with an interval of an hour; return their duties by device number."""
    start, started = ReplicationDuty.__init__, {}

    def start_with_long_interval(self, world, node, settings, *rest):
        start(self, world, node, replace(settings, replication_interval_s=3600.0), *rest)
        started.update(dict.fromkeys(node.devices, self))

    monkeypatch.setattr(machine, "DUTIES", ("replicator",))
    monkeypatch.setattr(ReplicationDuty, "__init__", start_with_long_interval)
    return started


@pytest.mark.usefixtures("duties")
def test_no_step_waits_for_the_usual_interval_of_the_replicator(monkeypatch):
    passes, failed_epochs = Counter(), set()

    async def count_passes(self, run_once=Replicator.run_once):
        passes[self._local.number] += 1
        epoch = self._epochs.current
        if self._local.number in self._placement.joining and epoch not in failed_epochs:
            failed_epochs.add(epoch)  # new rings start a pass anyway, so require a second one
            raise UnavailableError("no quorum")
        return await run_once(self)

    monkeypatch.setattr(Replicator, "run_once", count_passes)

    async def story(scene):
        number = await add_heavy_device(scene)
        scene.worker.machine.plan()
        with monkeypatch.context() as patch:  # stay in EMPTYING, as if it took several passes
            patch.setattr("storage.node.change._find_unreturned", lambda *_: "a device has data")
            await scene.until(lambda: scene.rings.file.stage is Stage.EMPTYING)
            passes.clear()
            await trio.sleep(10)
            assert min(passes[one] for one in scene.rings.devices) >= 3
        await scene.until(lambda: scene.rings.file.stage is Stage.REST)
        assert failed_epochs
        assert number in scene.rings.intended
        await scene.check()

    play(Shape(3, 1, 3, 1), story)


@pytest.mark.usefixtures("duties")
def test_the_failed_pass_of_an_unfilled_device_is_soon_repeated(monkeypatch):
    emptied = []

    async def fail_once(self, number, device, replicate=ReplicationDuty._replicate):
        if emptied:
            return await replicate(self, number, device)
        emptied.append(device)
        device.folder._update(partial(replace, is_filled=False))
        device.replica.is_filled = False
        raise UnavailableError("no quorum")

    monkeypatch.setattr(ReplicationDuty, "_replicate", fail_once)

    async def story(scene):
        await scene.until(lambda: emptied and emptied[0].folder.is_filled(), 60)

    play(Shape(3, 1, 3, 1), story)


def test_a_failed_device_is_not_reported_as_complete(duties):
    async def story(scene):
        def complete():
            statuses = scene.cluster.machines[0].statuses().values()
            return {number for status in statuses for number in status.get("complete", ())}

        await scene.until(lambda: complete() == {0, 1})
        duties[1]._node.devices[1].replica.failed = "I/O error"
        assert complete() == {0}

    play(Shape(3, 2, 3, 1), story)


def test_a_change_does_not_wait_for_a_whole_round_of_the_expirer(monkeypatch):
    monkeypatch.setattr(machine, "DUTIES", ("expirer",))
    monkeypatch.setattr(due, "wall_s", lambda _: 2**32 - 1)
    monkeypatch.setattr(due, "_settle", lambda *_: trio.sleep(1))

    async def delete_all(store):
        container = await store.container("a", "c0")
        for name in NAMES:
            await store.delete_object(container, name)

    async def story(scene):
        await scene.call(delete_all)
        await trio.sleep(3)
        await add_heavy_device(scene)
        await scene.until(lambda: 0 not in oldest_epochs(scene), 3)

    play(Shape(3, 1, 3, 1), story)


@pytest.mark.sample(duty=["sweeper"])
@pytest.mark.parametrize(
    ("duty", "work"),
    [
        ("messenger", "ExistingObjects.run_once"),
        ("messenger", "send_existing"),
        ("reaper", "reap"),
        ("sweeper", "PartSweeper.run_once"),
    ],
)
def test_a_change_interrupts_a_long_round(monkeypatch, duty, work):
    rounds = []

    async def work_endlessly(*_):
        rounds.append(trio.current_time())
        await trio.sleep_forever()

    monkeypatch.setattr(machine, "DUTIES", (duty,))
    monkeypatch.setattr(f"{keeper.__name__}.{work}", work_endlessly)

    async def story(scene):
        await trio.sleep(60)
        assert max(rounds) < trio.current_time() - 50  # nothing else interrupts them
        rounds.clear()
        await add_heavy_device(scene)
        await scene.until(lambda: 0 not in oldest_epochs(scene), 8)
        await scene.until(lambda: len(rounds) >= len(scene.cluster.machines), 90)

    play(Shape(3, 1, 3, 1), story)


def test_a_change_ends_a_batch_of_the_lifecycle_worker(monkeypatch):
    async def work_until(_, is_interrupted):
        while not is_interrupted():
            await trio.sleep(0.5)
        return LifecycleReport()

    monkeypatch.setattr(machine, "DUTIES", ("lifecycle",))
    monkeypatch.setattr(Lifecycle, "run_once", work_until)

    async def story(scene):
        await add_heavy_device(scene)
        await scene.until(lambda: 0 not in oldest_epochs(scene), 3)

    play(Shape(3, 1, 3, 1), story)


def test_a_change_waits_only_for_a_page_of_an_inventory(monkeypatch):
    page_is_read = trio.Event()

    async def write_endlessly(self):
        with self._request():
            await page_is_read.wait()
        await trio.sleep(1000)
        return InventoryReport()

    monkeypatch.setattr(machine, "DUTIES", ("inventory",))
    monkeypatch.setattr(InventoryWorker, "run_once", write_endlessly)

    async def story(scene):
        await add_heavy_device(scene)
        await trio.sleep(20)
        assert 0 in oldest_epochs(scene)
        page_is_read.set()
        await scene.until(lambda: 0 not in oldest_epochs(scene), 3)

    play(Shape(3, 1, 3, 1), story)
