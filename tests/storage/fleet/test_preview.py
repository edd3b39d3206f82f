"""The preview of a change of the rings, its refusal for lack of space, and its progress."""

from dataclasses import replace
from types import SimpleNamespace

import pytest
import trio

from atoll.errors import OperatorError
from atoll.world.simulated import MemoryDisk, simulated_world
from storage.device.sizes import Size
from storage.device.space import DeviceSpace
from storage.duties.duty import Duty
from storage.fleet import devices, progress_duty
from storage.fleet.device_cli import carry_out
from storage.fleet.devices import Change, change_class
from storage.fleet.pace_file import read_pace
from storage.fleet.preview import ask_reports, predict_copying_s
from storage.fleet.progress import (
    STEPS_S,
    Amounts,
    Narrator,
    Pace,
    ProgressMeter,
    copy_counters,
    progress_text,
    reported_load,
    reported_pace,
    reported_progress,
)
from storage.fleet.removal import cancel_change, plan_removal
from storage.fleet.space import find_shortage, predict_fullness
from storage.fleet.status import rings_lines
from storage.node.change import NodeFacts, cancel, next_step
from storage.node.planning import plan_change, remove_devices, running_plan, with_follow_ups
from storage.placement.rings import open_rings
from storage.placement.rings_file import Stage
from storage.settings import StorageSettings
from storage.simulation import machine
from storage.simulation.cluster import Shape
from storage.simulation.faults import DATA
from tests.storage.fleet.fleet_samples import CLUSTER_ID, add, address, begin, first_rings
from tests.storage.fleet.test_healer import PAYLOAD, play

MIB = 2**20


def disks(*free):
    return {number: DeviceSpace(f"disk {number}", 100, one, 2) for number, one in enumerate(free)}


@pytest.mark.parametrize(
    ("incoming", "outgoing", "spaces", "new", "expected"),
    [
        ({1: 38}, {0: 38}, disks(50, 50), (), ""),
        ({1: 39}, {0: 39}, disks(50, 50), (), "device 1 would be nearly full"),
        ({1: 49}, {0: 49}, disks(50, 50), (), "device 1 would run out of space"),
        # A full cluster can be relieved, although its old devices receive a few partitions.
        ({0: 5, 1: 90}, {0: 95}, disks(1, 100), (1,), ""),
        ({1: 99}, {0: 99}, disks(1, 100), (1,), "device 1 would run out of space"),
        # Within one file system, the data exists twice for a while.
        ({1: 3}, {0: 3}, dict.fromkeys((0, 1), *disks(5).values()), (), ""),
        ({1: 4}, {0: 4}, dict.fromkeys((0, 1), *disks(5).values()), (), "device 1 would run out"),
    ],
)
def test_only_a_change_that_fills_a_device_is_refused(incoming, outgoing, spaces, new, expected):
    shortage = find_shortage(incoming, outgoing, spaces, new)
    assert shortage.startswith(expected)
    assert bool(shortage) == bool(expected)


def test_fullness_counts_what_a_file_system_receives_and_gives_up():
    spaces = disks(50, 80) | {2: disks(50, 80)[1]}
    predicted = predict_fullness({1: 10, 2: 25}, {0: 30, 2: 5}, spaces)
    assert [(one.used_bytes, one.used_bytes_after) for one in predicted] == [
        (50, 20),
        (20, 50),
        (20, 50),
    ]


@pytest.mark.slow
def test_a_preview_covers_all_changes_that_a_removal_takes():
    rings = first_rings(5)
    first = plan_change(rings, CLUSTER_ID, remove_devices([0, 1]), 0)
    assert running_plan(open_rings(first.file, "test")).arrivals == first.arrivals
    whole = with_follow_ups(first, 0)
    stored = sum(one in (0, 1) for row in rings.by_name["objects-0"].rows for one in row)
    moved = [one for one in whole.arrivals if one.ring == "objects-0" and one.source in (0, 1)]
    assert (whole.rounds, len(moved)) == (2, stored)


def finish(file):
    while (rings := open_rings(file, "test")).file.stage is not Stage.REST:
        epochs, empty = dict.fromkeys(rings.devices, file.epoch), dict.fromkeys(rings.devices, 0)
        facts = NodeFacts(epoch=file.epoch, complete=epochs, held=empty)
        file = next_step(rings, rings.placement(), dict.fromkeys(rings.members, facts)).next
    return rings


def test_a_drained_node_stays_a_member_but_one_whose_join_was_cancelled_does_not():
    nodes = {address(number): number for number in range(5)}
    drained = finish(replace(begin(first_rings(5), remove_devices([4])).file, nodes=nodes))
    assert 4 not in drained.devices
    assert address(4) in drained.members
    joining = replace(begin(first_rings(4), lambda builder: add(builder, 4)).file, nodes=nodes)
    assert address(4) not in finish(cancel(joining)).members


def test_a_member_without_devices_stays_one_if_its_new_device_is_cancelled():
    nodes = {address(number): number for number in range(5)}
    rings = open_rings(replace(first_rings(4).file, nodes=nodes), "test")
    adding = begin(rings, lambda builder: add(builder, 4)).file
    assert finish(adding).devices[4].weight
    rings = finish(cancel(adding))
    if rings.is_unfinished:
        rings = finish(begin(rings, lambda _: None).file)
    assert 4 not in rings.devices
    assert address(4) in rings.members


@pytest.mark.slow
def test_a_stalled_command_notices_that_its_drain_was_cancelled(monkeypatch):
    monkeypatch.setattr(machine, "DUTIES", ("replicator",))

    async def drain(running):
        follower, change = running.node.follower, await plan_removal(running, [1], print)
        await change.begin()
        await follower.changed.wait()
        await cancel_change(running)
        while follower.rings.file.stage is not Stage.REST:
            await follower.changed.wait()
        await change_class(running, 0, "ssd")[1].begin()
        await follower.changed.wait()
        with pytest.raises(OperatorError, match="cancelled"):
            await change.follow(print)

    play(Shape(1, 4, 3, 1), lambda scene: scene.worker.command(drain))


def test_the_meter_follows_restarts_and_silent_nodes():
    meter = ProgressMeter(Amounts(1000 * MIB, 200 * MIB), Amounts(100 * MIB))

    def sample(now_s, *, is_filled=False, **counters):
        amounts = {name: Amounts(a * MIB, b * MIB) for name, (a, b) in counters.items()}
        meter.record(now_s, amounts, is_filled=is_filled)
        return progress_text(meter.facts())

    assert sample(0, a=(500, 7), b=(0, 0)) == "100.0 MiB of 1.2 GiB moved"
    expected = f"200.0 MiB of 1.2 GiB moved at 10.0 MiB/s, about {100 + STEPS_S:.0f} s left"
    assert sample(10, a=(600, 9)) == expected
    assert sample(20, a=(40, 0), b=(60, 0)).startswith("300.0 MiB of 1.2 GiB moved at 10.0 MiB/s")
    assert sample(60, a=(40, 0)) == "300.0 MiB of 1.2 GiB moved"
    assert sample(70, a=(5000, 0)).startswith("1000.0 MiB of")
    assert sample(80, is_filled=True, a=(5000, 300)) == "1.2 GiB of 1.2 GiB moved"


def test_a_trickle_after_the_verification_does_not_predict_hours():
    meter = ProgressMeter(Amounts(800 * MIB, 100 * MIB), Amounts())
    for now_s in range(0, 201, 2):
        copied = Amounts(min(800, 8 * now_s) * MIB, MIB * (now_s == 200))
        meter.record(now_s, {"a": copied}, is_filled=now_s > 100)
    assert meter.facts()["remaining_s"] == pytest.approx(100 / 8 + STEPS_S, abs=2)


def test_a_quick_change_does_not_promise_that_one_with_data_is_as_quick():
    assert [Pace(4).predict_steps_s(size) for size in (5000, 12 * MIB)] == [4, 10]
    assert Pace(30).predict_steps_s(12 * MIB) == 30


def test_a_short_change_gives_a_rate_unless_one_is_known():
    meter = ProgressMeter(Amounts(40 * MIB, 40 * MIB), Amounts())
    for now_s, copied in (
        (2, (0, 0)),
        (4, (40 * MIB, 0)),
        (10, (40 * MIB, 0)),
        (12, (40 * MIB, 40 * MIB)),
    ):
        meter.record(now_s, {"a": Amounts(*copied)}, is_filled=now_s > 4)
    assert meter.pace(14, Pace()) == Pace(10, 20 * MIB)
    assert meter.pace(14, Pace(8, 50)) == Pace(10, 50)


def test_the_pace_of_an_overloaded_cluster_does_not_mislead_later_previews():
    def report(load):
        return {"roles": [{"role": "keeper", "status": {"load_per_core": load}}]}

    assert reported_load([report(1.5), None]) == 1
    load = reported_load([report(0.2), report(11)])
    meter = ProgressMeter(Amounts(100 * MIB), Amounts(), load)
    for now_s, copied in ((0, 0), (20, 100 * MIB)):
        meter.record(now_s, {"a": Amounts(copied)}, is_filled=False)
    pace, devices = meter.pace(170, Pace()), [Size(100 * MIB)]
    assert pace.steps_s == 15
    assert predict_copying_s(devices, pace, load, StorageSettings()) == 20
    assert predict_copying_s(devices, pace, 1, StorageSettings()) == 2


def test_small_objects_take_longer_than_their_bytes():
    large, packed, inline, empty = (
        predict_copying_s([size], Pace(), 1, StorageSettings())
        for size in (
            Size(1024 * MIB, 10, 10),
            Size(1024 * MIB, 30_000, 30_000),
            Size(1024 * MIB, 1_000_000),
            Size(0, 1_000_000),
        )
    )
    assert 2 * large < min(packed, inline, empty)


def test_a_change_of_a_few_bytes_gives_no_rate():
    meter = ProgressMeter(Amounts(5000), Amounts())
    for now_s, copied in ((0, 0), (4, 2000), (8, 5000)):
        meter.record(now_s, {"a": Amounts(copied)}, is_filled=False)
    assert meter.pace(14, Pace()) == Pace(14, 0)


@pytest.mark.parametrize(
    ("content", "pace"),
    [
        (b'{"version": 1, "steps_s": 20.5, "node_bytes_per_s": 7}', Pace(20.5, 7)),
        (b'{"version": 2, "steps_s": 20.5, "node_bytes_per_s": 7}', Pace()),
        (b"[]", Pace()),
        (b"{", Pace()),
    ],
)
def test_the_file_of_the_pace(content, pace):
    disk = MemoryDisk()
    disk.replace(DATA.ring_pace, content)
    assert read_pace(disk, DATA.ring_pace) == pace


async def test_a_keeper_that_restarts_for_its_own_devices_learns_the_pace(autojump_clock):
    """It restarts when the change adds a device, and again when it has removed one."""

    async def sample():
        duty._target = progress_duty._target_of(node.follower.rings)
        duty._meter = SimpleNamespace(pace=lambda *_: Pace(30, 5))

    world, rings = simulated_world(1), first_rings(3)
    follower = SimpleNamespace(rings=begin(rings, lambda builder: add(builder, 3)))
    node = SimpleNamespace(folder=DATA, follower=follower)
    duty = progress_duty.ProgressDuty(world, node, None)
    duty.run_once = sample
    async with trio.open_nursery() as nursery:
        nursery.start_soon(duty.run)
        await trio.sleep(5)
        follower.rings = rings
        nursery.cancel_scope.cancel()
    assert read_pace(world.disk, DATA.ring_pace) == Pace(30, 5)


def test_a_command_prints_new_activities_at_once_and_other_news_every_few_seconds():
    narrator = Narrator()
    seen = [(0, "joining", "a"), (1, "fenced", "b"), (2, "proving", ""), (3, "proving", "c")]
    seen += [(8, "proving", "c"), (60, "proving", "c"), (61, "rest", "")]
    assert [line for one in seen for line in narrator.lines(*one, None)] == [
        "putting the new copies into use: a",
        "verifying the new copies",
        "verifying the new copies: c",
    ]


def test_reports_of_older_nodes_have_no_progress():
    reports = {"old": {"roles": [{"role": "keeper", "status": {"rings": 3}}]}, "silent": None}
    assert (copy_counters(reports), reported_progress(reports.values())) == ({}, None)
    rings = {"epoch": 3, "stage": "proving", "waiting": "", "progress": None}
    assert rings_lines(rings) == ["rings of epoch 3, verifying the new copies"]


@pytest.mark.long
def test_a_drain_that_does_not_fit_needs_force_and_reports_its_progress(monkeypatch, capsys):
    monkeypatch.setattr(machine, "DUTIES", ("replicator", "reconstructor", "updater", "mover"))
    monkeypatch.setattr(progress_duty, "INTERVAL_S", 0.5)
    monkeypatch.setattr("storage.fleet.progress.COPIED_BYTES_MIN", 1)

    async def spend_slowly(self, size_bytes, operations=1, spend=Duty.spend):
        async with turn:
            await trio.sleep(2 * size_bytes / len(PAYLOAD))
        await spend(self, size_bytes, operations)

    async def ask_spaces(_):
        size_bytes = 20 * len(PAYLOAD)
        return {one: DeviceSpace(str(one), size_bytes, size_bytes // 6) for one in range(4)}

    turn, seen = trio.Lock(), []
    monkeypatch.setattr(Duty, "spend", spend_slowly)
    monkeypatch.setattr(devices, "ask_spaces", ask_spaces)
    monkeypatch.setattr(trio.to_thread, "run_sync", lambda _: trio.lowlevel.checkpoint())

    async def watch(running):
        while True:
            seen.append(reported_progress((await ask_reports(running)).values()))
            await trio.sleep(0.5)

    async def drain(running):
        change = await plan_removal(running, [1], print)
        with pytest.raises(OperatorError, match=r"does not fit: device .* --force"):
            await carry_out(change, {}, is_preview=False, as_json=False)
        assert running.node.follower.rings.file.epoch == 0
        preview = await change.preview()
        assert [one.device for one in preview.devices] == [0, 2, 3]
        growth = sum(one.used_bytes_after - one.used_bytes for one in preview.devices)
        assert growth == preview.moved_bytes > 0
        began_s = trio.current_time()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(watch, running)
            await carry_out(change, {}, is_preview=False, as_json=False, force=True)
            nursery.cancel_scope.cancel()
        duration_s = trio.current_time() - began_s
        await trio.sleep(3)
        pace = reported_pace((await ask_reports(running)).values())
        busiest_bytes = max(one.used_bytes_after - one.used_bytes for one in preview.devices)
        predicted_s = pace.steps_s + busiest_bytes / pace.node_bytes_per_s
        assert predicted_s == pytest.approx(duration_s, rel=0.25)
        assert (await Change(running, lambda _: None).preview()).seconds == pace.steps_s
        (total_bytes,) = {one["total_bytes"] for one in seen if one}
        assert 0 <= total_bytes - preview.moved_bytes < len(PAYLOAD)  # the rings are an object too
        moved = [one["moved_bytes"] for one in seen if one]
        assert moved == sorted(moved)
        assert len(set(moved)) > 3
        assert moved[-1] == total_bytes

    async def story(scene):
        with trio.fail_after(200):
            await scene.worker.command(drain)
        assert 1 not in scene.rings.devices
        pace = reported_pace((await scene.worker.command(ask_reports)).values())
        for member in scene.cluster.machines:
            member.restart()
        await trio.sleep(10)
        assert reported_pace((await scene.worker.command(ask_reports)).values()) == pace != Pace()

    play(Shape(4, 1, 3, 1), story)
    printed = capsys.readouterr().out
    for text in ("USED AFTER", "copying data: device", " KiB/s, about "):
        assert text in printed
