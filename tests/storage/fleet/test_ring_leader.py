"""What the leading keeper does while a new device is being filled."""

import pytest
import trio

from storage.fleet import devices
from storage.fleet.reweighting import Reweighting
from storage.node.running import Running
from storage.placement.weights import Weight
from storage.simulation import machine
from storage.simulation.cluster import Shape
from storage.simulation.faults import DATA
from tests.storage.fleet.test_healer import play

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def endless_filling(monkeypatch):
    monkeypatch.setattr(machine, "DUTIES", ())


async def add_heavy_device(scene):
    worker = scene.worker

    async def add(_):
        running = Running(worker.process.world, DATA.root, worker.machine.config, worker.node)
        number, change = devices.add_device(running, devices.Place(weight=1000, zone=9))
        await change.begin()
        return number

    number = await scene.call(add)
    await scene.until(lambda: number in worker.node.follower.rings.devices)
    return number


def test_a_former_leader_does_not_report_what_it_waited_for():
    async def story(scene):
        def is_waiting():
            statuses = scene.cluster.machines[1].statuses().values()
            return any("rings_wait" in status for status in statuses)

        await add_heavy_device(scene)
        scene.cluster.machines[0].cut_power(20)
        await scene.until(is_waiting, 20)
        await scene.until(lambda: not is_waiting(), 30)

    play(Shape(3, 1, 3, 1), story)


def test_a_new_device_gets_a_lower_weight_without_a_scan_of_sizes(monkeypatch):
    """The scan can take longer than the device needs to become full."""
    monkeypatch.setattr(devices, "_sizes_on", lambda *_: trio.sleep_forever())

    async def story(scene):
        number, node = await add_heavy_device(scene), scene.worker.node
        weight = scene.rings.intended[0].weight
        duty = Reweighting(scene.worker.process.world, node, node.features.ask, 0)
        await scene.call(lambda _: duty._start(scene.rings, {number: Weight(weight)}, {}))
        await scene.until(lambda: scene.rings.intended[number].weight == weight)

    play(Shape(3, 1, 3, 1), story)
