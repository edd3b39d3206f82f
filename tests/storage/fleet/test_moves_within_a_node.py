"""A node dies while replicas move between its disks, so that two of four voters are silent."""

import pytest
import trio

from storage.fleet.devices import Change, DeviceSpec, device_like, prepare_device
from storage.node.running import Running
from storage.placement.rings_file import Stage
from storage.placement.weights import OVERLOAD
from storage.simulation import machine
from storage.simulation.cluster import Shape
from storage.simulation.faults import DATA
from tests.storage.fleet.test_healer import play

pytestmark = pytest.mark.slow
NEW = 3


@pytest.mark.parametrize("stage", [Stage.JOINING, Stage.PROVING], ids=lambda one: one.name)
@pytest.mark.parametrize("victim", [0, 1], ids=["leader", "follower"])
@pytest.mark.parametrize("is_emptied", [False, True], ids=["lighter", "emptied"])
@pytest.mark.sample(victim=[0], is_emptied=[True], stage=[Stage.PROVING])
def test_the_change_resumes_when_the_node_returns(monkeypatch, is_emptied, victim, stage):
    """Meanwhile it must step back, except if an emptied disk makes the decision record move."""
    monkeypatch.setattr(machine, "DUTIES", ("healer", "replicator"))

    async def story(scene):
        host = scene.cluster.machines[victim]
        worker = next(one for one in scene.cluster.workers if one.machine is host)

        def edit(builder):
            builder.set_overload(OVERLOAD)  # as in a real cluster: it keeps replicas apart
            builder.put_device(device_like(host.rings.devices[victim], NEW, DeviceSpec(weight=1.0)))
            builder.set_weight(victim, 0 if is_emptied else 0.001)

        async def add(_):
            running = Running(worker.process.world, DATA.root, host.config, worker.node)
            prepare_device(running, NEW)
            await Change(running, edit).begin()

        await worker.call(add)
        await scene.until(lambda: NEW in host.rings.devices)
        host.plan()
        with trio.fail_after(60):
            while scene.rings.file.stage is not stage:
                await trio.sleep(0.001)
        host.die()

        assert any({victim, NEW} < {*one} for one in scene.rings.placement().voters_of_objects(0))
        if is_emptied:
            await trio.sleep(30)
            assert scene.rings.file.stage is not Stage.REST
        else:
            await scene.until(lambda: scene.rings.file.stage is Stage.FILLING, seconds=30)
            await scene.call(scene.fill)

        host.is_dead = False
        await scene.until(lambda: scene.rings.file.stage is Stage.REST)
        await trio.sleep(10)
        await scene.check()
        assert len({one.rings.file.dump() for one in scene.cluster.machines}) == 1

    play(Shape(3, 1, 3, 1), story)
