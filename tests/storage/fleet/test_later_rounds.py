"""A removal that takes several changes: what can be cancelled, and what can overtake it."""

from dataclasses import replace
from unittest.mock import AsyncMock, Mock

import pytest
import trio

from atoll.errors import OperatorError
from storage.fleet import mover, removal
from storage.fleet.devices import DeviceSpec, add_device, prepare_device
from storage.fleet.removal import cancel_change, plan_removal
from storage.node import report
from storage.node.change import Step, is_cancelled, next_step
from storage.node.planning import remove_devices, rings_after
from storage.placement.rings_file import Stage
from storage.simulation import machine
from storage.simulation.cluster import Shape
from tests.storage.fleet.fleet_samples import add, begin, first_rings
from tests.storage.fleet.test_change_queue import submit
from tests.storage.fleet.test_healer import play


async def test_a_change_that_would_start_again_is_not_cancelled(monkeypatch):
    monkeypatch.setattr(removal, "_decide", decide := AsyncMock(return_value=True))
    running, first = Mock(), begin(first_rings(5), remove_devices([0, 1]))
    between = rings_after(first.file)
    for rings in (begin(between, lambda _: None), between):
        running.node.follower.rings = rings
        with pytest.raises(OperatorError, match="already in effect"):
            await cancel_change(running)
    decide.assert_not_called()
    for rings in (first, begin(between, lambda builder: add(builder, 5))):
        running.node.follower.rings = rings
        await cancel_change(running)
        assert is_cancelled(decide.call_args.args[1])


@pytest.mark.slow
@pytest.mark.parametrize("cancels", [False, True])
def test_a_new_device_relieves_a_later_round_that_lacks_space(monkeypatch, cancels):
    full, facts_of, resume = set(), report.facts_of, trio.Event()

    def is_stuck(rings):
        return rings.file.stage is Stage.FILLING and rings.is_unfinished and not resume.is_set()

    monkeypatch.setattr(machine, "DUTIES", ("replicator", "updater"))
    monkeypatch.setattr(mover, "next_step", lambda *a: Step() if is_stuck(a[0]) else next_step(*a))
    monkeypatch.setattr(report, "facts_of", lambda one: replace(facts_of(one), full=full))

    async def remove(running):
        await (await submit(running, await plan_removal(running, [0, 1], print))).follow(print)
        assert running.node.follower.rings.devices.keys() == {2, 3, 4} | (set() if cancels else {5})

    async def add_disk(running):
        number, change = add_device(running, DeviceSpec(weight=1.0))
        prepare_device(running, number)
        await submit(running, change)

    async def story(scene):
        with trio.fail_after(200):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(scene.worker.command, remove)
                await scene.until(lambda: is_stuck(scene.rings))
                await trio.sleep(1)
                await scene.worker.command(add_disk)
                await trio.sleep(3)
                assert scene.rings.file.queue  # a round that has space is left alone
                full.update((2, 3, 4))
                await scene.until(lambda: 5 in scene.rings.devices, 10)
                scene.worker.machine.plan()
                await trio.sleep(2)
                if cancels:
                    await scene.worker.command(cancel_change)
                resume.set()
        await scene.check()

    play(Shape(1, 5, 3, 1), story)
