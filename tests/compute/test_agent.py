"""Whatever dies or lags behind, a host's guests become as control wants them, and no others end."""

from collections.abc import AsyncIterator
from dataclasses import replace
from itertools import pairwise
from pathlib import Path
from typing import Any

import pytest
import trio

from atoll.agent import liveness
from atoll.world import World, real_world
from compute.agent.shutdown import shut_down
from compute.agent.steps import STARTS_AT_ONCE
from compute.driver.interface import Phase
from compute.protocol.desired_state import Disk, Guest, Power
from tests.compute.controls import Control, agent
from tests.compute.rigs import CLOUD, guest, new_id
from tests.compute.simulated_driver import SimulatedDriver


@pytest.fixture
def world() -> World:
    return real_world()


@pytest.fixture
async def lone_control(world: World, nursery: trio.Nursery) -> Control:
    control = Control(world)
    await nursery.start(control.serve)
    return control


@pytest.fixture
def driver() -> SimulatedDriver:
    return SimulatedDriver()


@pytest.fixture
async def control(
    lone_control: Control, driver: SimulatedDriver, world: World, tmp_path: Path
) -> AsyncIterator[Control]:
    """Control whose host an agent looks after all the time."""
    async with agent(lone_control, driver, world, tmp_path / "epoch"):
        yield lone_control


def disk() -> Disk:
    return Disk(id=new_id(), uri=f"nbd+unix:///{new_id()}?socket=/none")


async def test_what_is_wanted_runs_and_what_is_not_ends(
    control: Control, autojump_clock: object
) -> None:
    one, other = guest(disk()), guest(disk(), power=Power.PAUSED)
    await control.want(one, other)
    report = await control.phase(one, Phase.RUNNING)
    assert report.guests[other.id].phase in (Phase.STARTING, Phase.READY)
    await control.want(replace(one, power=Power.PAUSED), replace(other, power=Power.ON))
    await control.phase(one, Phase.PAUSED)
    await control.phase(other, Phase.RUNNING)
    await control.end(one.id)
    report = await control.phase(one, None)
    assert report.guests.keys() == {other.id}


async def test_a_guest_that_was_killed_is_started_again(
    control: Control, driver: SimulatedDriver, autojump_clock: object
) -> None:
    one = guest(disk())
    await control.want(one)
    await control.phase(one, Phase.RUNNING)
    driver.crash(one.id)
    report = await control.phase(one, Phase.DEAD)
    assert report.guests[one.id].reason == "it was killed"
    await control.phase(one, Phase.RUNNING)
    await control.want(replace(one, restarts=False))
    await trio.sleep(1)
    driver.crash(one.id)
    await control.phase(one, Phase.DEAD)
    await trio.sleep(600)
    assert control.reports[-1].guests[one.id].phase is Phase.DEAD
    await control.want(replace(one, restarts=False, starts=2))
    await control.phase(one, Phase.RUNNING)


async def test_one_that_keeps_dying_is_started_ever_more_rarely(
    control: Control, driver: SimulatedDriver, autojump_clock: object
) -> None:
    one = guest(disk())
    await control.want(one)
    ends = []
    for _ in range(9):
        await control.phase(one, Phase.RUNNING)
        driver.crash(one.id)
        ends.append(trio.current_time())
    pauses = [after - before for before, after in pairwise(ends)]
    assert pauses == sorted(pauses)
    assert pauses[0] < 1
    assert 50 < pauses[-1] < 70


async def test_a_lost_disk_is_told_and_waited_for(
    control: Control, driver: SimulatedDriver, autojump_clock: object
) -> None:
    one = guest(disk())
    driver.lost_disks.add(one.disks[0].uri)
    await control.want(one)
    report = await control.told(lambda report: bool(report.problems))
    assert report.problems == {one.id: f"cannot open {one.disks[0].uri}"}
    driver.lost_disks.clear()
    await control.phase(one, Phase.RUNNING)
    await control.told(lambda report: not report.problems)


async def test_a_guest_switches_itself_off_if_it_can(
    control: Control, autojump_clock: object
) -> None:
    one = guest(disk(), grace_s=30)
    await control.want(one)
    await control.phase(one, Phase.RUNNING)
    began = trio.current_time()
    await control.want(replace(one, power=Power.OFF))
    await control.phase(one, Phase.DEAD)
    assert 5 < trio.current_time() - began < 10  # it boots for 5 s and does not listen
    await control.want(replace(one, starts=2))
    await control.phase(one, Phase.RUNNING)
    began = trio.current_time()
    await control.want(replace(one, starts=3, grace_s=2))
    await control.phase(one, Phase.DEAD)
    assert 2 <= trio.current_time() - began < 4
    await control.phase(one, Phase.RUNNING)


async def test_devices_come_and_go(control: Control, autojump_clock: object) -> None:
    root, other, port_id = disk(), disk(), new_id()
    one = guest(root)
    await control.want(one)
    await control.phase(one, Phase.RUNNING)
    await control.want(replace(one, disks=(root, other), ports=(port_id,)))
    all_of_them = {root.id, other.id, port_id}
    await control.told(lambda report: report.guests[one.id].devices == all_of_them)
    await control.want(one)
    await control.told(lambda report: report.guests[one.id].devices == {root.id})


async def test_what_control_does_not_know_is_left_alone(
    control: Control, autojump_clock: object
) -> None:
    one, other = guest(disk()), guest(disk())
    await control.want(one)
    await control.phase(one, Phase.RUNNING)
    control.restore()
    await control.want(other)
    report = await control.phase(other, Phase.RUNNING)
    assert report.guests[one.id].phase is Phase.RUNNING
    await trio.sleep(600)
    assert control.reports[-1].guests[one.id].phase is Phase.RUNNING


async def test_a_guest_is_not_let_go_without_asking_again(
    lone_control: Control,
    driver: SimulatedDriver,
    world: World,
    tmp_path: Path,
    autojump_clock: object,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Between its start and its first instruction it may have been given to another host."""
    one = guest(disk())
    start = driver.start

    async def start_and_lose_control(*arguments: Any) -> None:
        await start(*arguments)
        lone_control.is_there = False

    monkeypatch.setattr(driver, "start", start_and_lose_control)
    async with agent(lone_control, driver, world, tmp_path / "epoch"):
        await lone_control.want(one)
        await trio.sleep(600)
        assert (await driver.find())[one.id].phase is Phase.READY


async def test_guests_are_found_again_by_the_next_agent(
    lone_control: Control,
    driver: SimulatedDriver,
    world: World,
    tmp_path: Path,
    autojump_clock: object,
) -> None:
    one = guest(disk())
    async with agent(lone_control, driver, world, tmp_path / "epoch"):
        await lone_control.want(one)
        await lone_control.phase(one, Phase.RUNNING)
    lone_control.is_there = False
    async with agent(lone_control, driver, world, tmp_path / "epoch"):
        await trio.sleep(600)
        assert (await driver.find())[one.id].phase is Phase.RUNNING
        lone_control.is_there = True
        await lone_control.phase(one, Phase.RUNNING)


async def test_control_from_before_a_restore_is_not_followed(
    lone_control: Control,
    driver: SimulatedDriver,
    world: World,
    tmp_path: Path,
    autojump_clock: object,
) -> None:
    one = guest(disk())
    lone_control.epoch = 2
    async with agent(lone_control, driver, world, tmp_path / "epoch"):
        await lone_control.want(one)
        await lone_control.phase(one, Phase.RUNNING)
    lone_control.epoch = 1
    async with agent(lone_control, driver, world, tmp_path / "epoch"):
        await lone_control.end(one.id)
        await trio.sleep(600)
        assert (await driver.find())[one.id].phase is Phase.RUNNING


async def test_another_clouds_guests_are_not_ours(
    lone_control: Control,
    driver: SimulatedDriver,
    world: World,
    tmp_path: Path,
    autojump_clock: object,
) -> None:
    one: Guest = guest(disk())
    await driver.start(CLOUD[::-1].replace("c", "d"), one, {})
    async with agent(lone_control, driver, world, tmp_path / "epoch"):
        await lone_control.want(replace(one, starts=5))
        await trio.sleep(600)
        assert (await driver.find())[one.id].starts == 1


async def test_guests_that_shut_down_with_their_host_are_still_wanted(
    lone_control: Control,
    driver: SimulatedDriver,
    world: World,
    tmp_path: Path,
    autojump_clock: object,
) -> None:
    one = guest(disk())
    async with agent(lone_control, driver, world, tmp_path / "epoch") as running:
        await lone_control.want(one)
        await lone_control.phase(one, Phase.RUNNING)
        async with running.paused():
            began = trio.current_time()
            await shut_down(driver, 30)
            assert 4 < trio.current_time() - began < 10, "it boots for 5 s, and then obeys"
            for _ in range(60):  # a silent host would be evacuated
                await lone_control.told(lambda _report: True, liveness.COMPUTE.lease_s)
            assert (await driver.find())[one.id].phase is Phase.DEAD
        await lone_control.phase(one, Phase.RUNNING)
        await trio.sleep(10)
        async with running.paused():
            await driver.press_power(one.id)
            await lone_control.phase(one, Phase.DEAD)
    told = {found.phase for report in lone_control.reports for found in report.guests.values()}
    assert Phase.HALTED not in told


async def test_after_a_power_cut_guests_start_a_few_at_a_time(
    control: Control,
    driver: SimulatedDriver,
    autojump_clock: object,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    begun = []

    async def start(*arguments: Any) -> None:
        begun.append(arguments)
        await trio.sleep_forever()

    monkeypatch.setattr(driver, "start", start)
    await control.want(*(guest(disk()) for _ in range(20)))
    await trio.sleep(20)
    assert len(begun) == STARTS_AT_ONCE


class GrantingDriver(SimulatedDriver):
    """Like libvirt's, its `unplug` returns before the guest has released the disk."""

    granted = frozenset()

    def grant_disks(self, guest):
        self.granted |= {one.id for one in guest.disks}

    def revoke_disks(self, guest_id, keep):
        self.granted &= set(keep)


async def test_a_grant_ends_when_the_guest_has_released_the_disk(
    lone_control, world, tmp_path, autojump_clock
):
    driver, root, data = GrantingDriver(), disk(), disk()
    one = guest(root, data)
    async with agent(lone_control, driver, world, tmp_path / "epoch"):
        await lone_control.want(one)
        await lone_control.phase(one, Phase.RUNNING)
        await lone_control.want(replace(one, disks=(root,)))
        with trio.fail_after(60):
            while data.id in (await driver.find())[one.id].devices:
                assert data.id in driver.granted  # it may have to reconnect to flush
                await trio.sleep(0.01)
        await trio.sleep(2 * liveness.COMPUTE.report_s)
        assert driver.granted == {root.id}
