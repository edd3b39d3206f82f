"""Ring changes with an even number of voters, run by the keepers of a simulated cluster."""

from itertools import pairwise

import pytest
import trio

from storage.fleet.devices import Change
from storage.fleet.mover import Mover
from storage.fleet.removal import plan_removal
from storage.node.planning import remove_devices
from storage.placement.rings_file import Stage
from storage.simulation import machine
from storage.simulation.cluster import Shape
from tests.storage.fleet.test_healer import play
from tests.storage.fleet.test_healing import out

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def only_replication(monkeypatch):
    monkeypatch.setattr(machine, "DUTIES", ("replicator", "updater"))


def test_each_leaver_is_fenced_off_before_the_next_step(monkeypatch):
    issued, take = [], Mover._take

    async def record(self, file):
        issued.append(file)
        await take(self, file)

    async def story(scene):
        await scene.worker.command(lambda one: Change(one, out(0, 1), dead=(0, 1)).begin())
        await scene.until_out(0, 1)
        await scene.check()

    monkeypatch.setattr(Mover, "_take", record)
    play(Shape(1, 4, 2, 1), story)
    fences = [
        after.stage
        for before, after in pairwise(issued)
        if (after.stage, after.floor) == (before.stage, before.epoch)
    ]
    assert fences == [Stage.LEAVING, Stage.EMPTYING]


def test_the_fence_does_not_outdate_the_plan_to_remove_a_dead_device(monkeypatch):
    take = Mover._take

    async def take_slowly(self, file):
        await trio.sleep(3)
        await take(self, file)

    async def remove(running):
        messages = []
        change = await plan_removal(running, [0], messages.append)
        assert "waiting for the nodes to refuse requests from before this step" in messages
        await trio.sleep(5)  # the command previews the change
        await change.begin()

    async def story(scene):
        await scene.worker.command(lambda one: Change(one, remove_devices([0])).begin())
        await scene.until(lambda: scene.rings.file.stage is Stage.PROVING)
        scene.worker.machine.lose(0)
        await scene.worker.command(remove)
        await scene.until(lambda: 0 not in scene.rings.devices)
        await scene.check()

    monkeypatch.setattr(Mover, "_take", take_slowly)
    play(Shape(1, 6, 4, 1), story)
