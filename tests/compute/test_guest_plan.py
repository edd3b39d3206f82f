"""From wherever a guest is, one step after the other leads to what is wanted, and then none."""

from dataclasses import replace
from itertools import product

import pytest

from compute.agent.plan import (
    CutPower,
    DeleteGuest,
    Pause,
    PlugDisk,
    PlugPort,
    PressPower,
    Resume,
    Start,
    Step,
    Suspend,
    Unplug,
    plan,
)
from compute.driver.interface import Found, Phase
from compute.protocol.desired_state import Disk, Guest, Power
from tests.compute.rigs import guest, new_id

STEPS_MAX = 10
ROOT = Disk(id=new_id(), uri="nbd+unix:///root?socket=/none")
PORT, STRANGER = new_id(), new_id()


def after(found: Found | None, step: Step, *, hears: bool) -> Found | None:
    """Return how a guest is after a step, done by a host without faults."""
    if isinstance(step, Start):
        devices = frozenset((*(disk.id for disk in step.guest.disks), *step.guest.ports))
        return Found(phase=Phase.READY, starts=step.guest.starts, devices=devices)
    if isinstance(step, DeleteGuest):
        return None
    assert found is not None, f"{step} needs a guest"
    match step:
        case Resume():
            return replace(found, phase=Phase.RUNNING)
        case Pause():
            return replace(found, phase=Phase.PAUSED)
        case Suspend():
            return Found(phase=Phase.SAVED, starts=found.starts)
        case PressPower():
            return replace(found, phase=Phase.HALTED) if hears else found
        case CutPower():
            return Found(phase=Phase.DEAD, starts=found.starts)
        case PlugDisk(disk):
            return replace(
                found, devices=found.devices | {disk.id}, halves=found.halves - {disk.id}
            )
        case PlugPort(port_id):
            return replace(
                found, devices=found.devices | {port_id}, halves=found.halves - {port_id}
            )
        case Unplug(device_id):
            if not hears:
                return found
            return replace(
                found, devices=found.devices - {device_id}, halves=found.halves - {device_id}
            )
    raise AssertionError(step)


def settle(wanted: Guest | None, found: Found | None, *, hears: bool = True) -> Found | None:
    """Return how a guest is once nothing is left to do."""
    for number in range(STEPS_MAX):
        steps = plan(wanted, found, float(number))
        if not steps:
            return found
        for step in steps:
            found = after(found, step, hears=hears)
    raise AssertionError(f"never done: {plan(wanted, found, STEPS_MAX)}")


BEGINNINGS = [
    None,
    *(
        Found(phase=phase, starts=starts, devices=devices, halves=halves)
        for phase, starts, devices, halves in product(
            Phase,
            (1, 2),
            (frozenset(), frozenset((ROOT.id, STRANGER))),
            (frozenset(), frozenset((PORT,))),
        )
        if phase not in (Phase.STARTING, Phase.ARRIVING, Phase.ARRIVED)
    ),
]


@pytest.mark.parametrize("power", Power)
@pytest.mark.parametrize("grace_s", [0, 5])
def test_every_way_leads_to_what_is_wanted(power: Power, grace_s: int) -> None:
    wanted = guest(ROOT, ports=(PORT,), power=power, starts=2, grace_s=grace_s)
    goals = {
        Power.ON: {Phase.RUNNING, Phase.HALTED, Phase.SILENT},
        Power.PAUSED: {Phase.PAUSED, Phase.READY, Phase.STALLED, Phase.HALTED, Phase.SILENT},
        Power.SUSPENDED: {Phase.SAVED, Phase.HALTED, Phase.SILENT},
        Power.OFF: {Phase.DEAD},
    }
    for beginning in BEGINNINGS:
        found = settle(wanted, beginning)
        assert found is None or found.phase in goals[power], beginning
        assert found is not None or power is Power.OFF, beginning
        if found and found.phase in (Phase.RUNNING, Phase.PAUSED):
            assert found.devices == {ROOT.id, PORT}
            assert not found.halves
            assert found.starts == 2


def test_a_guest_that_switched_itself_off_stays_so() -> None:
    """Its user did that; control hears of it, and decides."""
    found = Found(phase=Phase.HALTED, starts=1)
    assert plan(guest(), found, 0) == []
    assert plan(guest(starts=2), found, 0) == [CutPower()]


def test_a_guest_that_does_not_listen_loses_its_power_in_the_end() -> None:
    running = Found(phase=Phase.RUNNING, starts=1, devices=frozenset((ROOT.id,)))
    wanted = guest(ROOT, power=Power.OFF, grace_s=5)
    assert plan(wanted, running, 4.9) == [PressPower()]
    assert plan(wanted, running, 5) == [CutPower()]
    found = settle(wanted, running, hears=False)
    assert found is not None
    assert found.phase is Phase.DEAD


def test_only_a_tombstone_ends_a_guest_for_good() -> None:
    for beginning in BEGINNINGS:
        assert settle(None, beginning) is None
        for power in Power:
            steps = plan(guest(ROOT, power=power, starts=2), beginning, 100)
            assert not any(isinstance(step, DeleteGuest) for step in steps)
