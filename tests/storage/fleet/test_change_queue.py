"""Changes of the rings wait in a queue while another one runs."""

from collections import Counter
from dataclasses import replace

import pytest
import trio
from blake3 import blake3

from atoll.errors import OperatorError
from ring import RingInputError
from storage.device.space import DeviceSpace
from storage.fleet import mover, queue_duty
from storage.fleet.change_watch import wait_for_rest
from storage.fleet.devices import (
    DeviceSpec,
    add_device,
    change_class,
    change_policies,
    device_like,
    prepare_device,
)
from storage.fleet.fence import Fence
from storage.fleet.health import check_rings
from storage.fleet.removal import cancel_change, plan_removal
from storage.fleet.status import rings_lines
from storage.model.features import CHANGE_QUEUE
from storage.model.policies import parse_policy
from storage.node.change import Step
from storage.node.change_queue import QUEUE_LENGTH_MAX, enqueue, plan_next, rings_after_queue
from storage.node.features import ClusterFeatures
from storage.node.following import is_fence
from storage.node.planning import edit_devices, next_number, remove_devices, rings_after
from storage.placement.change_request import ChangeRequest
from storage.placement.device_classes import class_of
from storage.placement.out_marks import mark_out
from storage.placement.rings import open_rings
from storage.placement.rings_file import RingsFile
from storage.simulation import machine
from storage.simulation.cluster import Shape
from tests.storage.fleet.fleet_samples import LINEAGE, add, begin, first_rings
from tests.storage.fleet.test_healer import play
from tests.storage.fleet.test_rings_file import SMALL

DRAIN = ChangeRequest(title="drain device 1", removed=(1,))
ONE_NODE = Shape(1, 4, 3, 1)


def queued(rings, *requests):
    for request in requests:
        rings = open_rings(enqueue(rings, request, rings), "test")
    return rings


def addition(rings, sibling=0):
    device = device_like(rings.devices[sibling], next_number(rings), DeviceSpec(weight=100.0))
    return ChangeRequest(title=f"add device {device.id}", added=device)


def new_policy(rings, text):
    policies = rings.policies.adding(parse_policy(text, 1))
    return ChangeRequest(title=text, policies=policies.dump(), lineage=LINEAGE)


def test_the_bytes_of_a_queue_stay_as_they_are():
    request = replace(
        addition(first_rings(3)),
        weights={3: (1.5, "auto")},
        scaled={0: (2.0, "")},
        classes={1: "a"},
    )
    file = replace(SMALL, queue=(request, DRAIN), dequeued=4)
    assert RingsFile.load(file.dump()) == file
    assert blake3(file.dump()).hexdigest()[:16] == "214123f763a7a82f"


def test_each_change_builds_on_the_earlier_ones():
    running = begin(first_rings(3), lambda builder: add(builder, 3))
    assert is_fence(running.file, queued(running, DRAIN).file)
    rings = queued(running, addition(running), DRAIN, new_policy(running, "cold=ec:2+2"))
    assert next_number(rings) == 5
    after = rings_after_queue(rings.file, 0, None)
    assert (after.file.queue, after.file.dequeued) == ((), rings.file.epoch)
    assert {one for row in after.by_name["objects-1"].rows for one in row} == {0, 2, 3, 4}


def test_conflicting_requests_and_a_full_queue_are_refused():
    seen = first_rings(3)
    rings = queued(seen, addition(seen), new_policy(seen, "a=2"))
    assert enqueue(rings, addition(seen, 1), seen) is None
    assert enqueue(rings, new_policy(seen, "b=2"), seen) is None
    full = queued(seen, *[DRAIN] * QUEUE_LENGTH_MAX)
    with pytest.raises(RingInputError, match="are queued already"):
        queued(full, DRAIN)


def test_a_queued_change_does_not_undo_a_repair_or_a_removal():
    rings = rings_after(begin(first_rings(4), lambda one: one.set_meta(2, "auto")).file)
    rings = queued(rings, replace(addition(rings, 3), scaled={2: (50.0, "auto")}))
    repaired = rings_after(begin(rings, edit_devices({2: mark_out})).file)
    assert rings_after(plan_next(repaired, 0, None).file).out == {2}
    with pytest.raises(RingInputError, match=r"cannot start to add device 4: .* no node at"):
        rings_after_queue(begin(rings, remove_devices([3])).file, 0, None)


def test_the_status_lists_the_queue():
    rings = {"epoch": 3, "stage": "rest", "waiting": "why", "queue": [DRAIN.title]}
    assert rings_lines(rings) == ["rings of epoch 3, why", "  queued: drain device 1"]


@pytest.mark.parametrize(
    ("stage", "waiting", "checks"),
    [("rest", "why", ["change_on_hold"]), ("rest", "", []), ("filling", "why", [])],
)
def test_health_warns_of_a_change_that_cannot_start(stage, waiting, checks):
    rings = {"stage": stage, "waiting": waiting, "queue": [DRAIN.title]}
    assert [reason.check for reason in check_rings(rings)] == checks


@pytest.fixture
def resume(monkeypatch):
    """No change takes a step until this event is set."""
    event, step = trio.Event(), mover.next_step
    monkeypatch.setattr(machine, "DUTIES", ("replicator", "updater"))
    monkeypatch.setattr(mover, "next_step", lambda *a: step(*a) if event.is_set() else Step())
    return event


async def submit(running, change, **options):
    changed = running.node.follower.changed
    await change.begin(**options)
    await changed.wait()
    return change


async def set_class(running, number):
    return await submit(running, change_class(running, number, "ssd")[1])


def command(story):
    async def bounded(running):
        with trio.fail_after(300):
            await story(running)

    play(ONE_NODE, lambda scene: scene.worker.command(bounded))


@pytest.mark.slow
def test_the_loser_of_a_race_is_queued_and_the_last_change_is_cancelled_first(resume):
    async def story(running):
        _, loser = change_class(running, 1, "ssd")
        first = await set_class(running, 0)
        await submit(running, loser)
        last = await submit(running, await plan_removal(running, [1], print))
        assert (await last.preview()).is_queued
        assert (await cancel_change(running)).title == DRAIN.title
        with pytest.raises(OperatorError, match="cancelled"):
            await last.follow(print)
        resume.set()
        follower = running.node.follower
        await first.follow(print)
        assert follower.rings.file.is_busy
        await loser.follow(print)
        assert not follower.rings.file.is_busy
        assert [n for n, one in follower.rings.devices.items() if class_of(one) == "ssd"] == [0, 1]

    command(story)


@pytest.mark.slow
def test_fences_during_its_planning_do_not_keep_a_change_from_starting(resume, monkeypatch):
    async def story(running):
        async def fence(*_):
            node = running.node
            await Fence(running.world, node, node.folder.rings, node.features.ask).wait(print)
            return Counter(), Counter()

        monkeypatch.setattr("storage.fleet.move_sizes.moving_bytes", fence)
        follower = running.node.follower
        first = await change_policies(running, lambda old: old.adding(parse_policy("cold=2", 1)))
        await fence()
        floor = follower.rings.file.floor
        await submit(running, first)
        assert (follower.rings.file.queue, follower.rings.file.floor) == ((), floor)
        second = await set_class(running, 1)
        resume.set()
        with trio.fail_after(60):
            await second.follow(print)

    command(story)


@pytest.mark.slow
def test_a_command_that_cannot_be_queued_waits_for_the_whole_queue(resume):
    async def story(running):
        for number in (0, 1):
            await set_class(running, number)
        await wait_for_rest(running, lambda _: resume.set())
        rings = running.node.follower.rings
        assert (rings.file.is_busy, class_of(rings.devices[1])) == (False, "ssd")

    command(story)


@pytest.mark.slow
def test_nothing_is_queued_until_the_upgrade_is_finished(resume, monkeypatch):
    monkeypatch.setattr(ClusterFeatures, "is_active", lambda _, one: one is not CHANGE_QUEUE)

    async def story(running):
        _, loser = change_class(running, 1, "ssd")
        await set_class(running, 0)
        with pytest.raises(OperatorError, match="changed meanwhile"):
            await loser.begin()
        with pytest.raises(RingInputError, match="atoll upgrade finish"):
            await set_class(running, 2)

    command(story)


@pytest.mark.long
@pytest.mark.parametrize("force", [False, True])
def test_a_queued_drain_waits_until_its_data_fits(resume, monkeypatch, force):
    spaces, lines = {number: DeviceSpace(str(number), 100, 1) for number in range(4)}, []
    monkeypatch.setattr(queue_duty, "spaces_of", lambda _: spaces)

    def tell(line):
        if "cannot start to drain device 1: device" in line:
            lines.append(line)
            spaces.clear()

    async def story(running):
        drain = await plan_removal(running, [1], print)
        await set_class(running, 0)
        await submit(running, drain, force=force)
        resume.set()
        await drain.follow(tell)
        assert 1 not in running.node.follower.rings.devices
        assert bool(lines) != force

    command(story)


@pytest.mark.long
def test_the_queue_survives_a_power_cut_of_all_nodes(resume):
    async def request(running):
        await set_class(running, 0)
        number, change = add_device(running, DeviceSpec(weight=1.0))
        prepare_device(running, number)
        await submit(running, change)
        await submit(running, await plan_removal(running, [2], print))

    async def story(scene):
        await scene.worker.command(request)
        assert len(scene.rings.file.queue) == 2
        for one in scene.cluster.machines:
            one.cut_power(1)
        await trio.sleep(5)
        resume.set()
        await scene.until(lambda: 3 in scene.rings.devices)
        scene.worker.machine.plan()
        await scene.until(lambda: not scene.rings.file.is_busy)
        assert scene.rings.devices.keys() == {0, 1, 3}
        await scene.check()

    play(Shape(3, 1, 3, 1), story)
