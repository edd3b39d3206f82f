"""A failing duty is restarted and stops no other, and health reports failures while they last."""

import errno
from functools import partial
from pathlib import Path

import pytest
import trio

from atoll.world.simulated import simulated_world
from storage.duties.budget import Budget
from storage.duties.duty import FAILURES_REPORTED_MAX, Duties
from storage.duties.failures import ITEMS_MAX, OUTAGE_S, isolate, set_round_interval
from storage.fleet.health import check_fleet
from storage.model.errors import UnavailableError
from tests.storage.fleet.test_health import NODE, REPAIR


@pytest.fixture
async def duties():
    world = simulated_world(0)
    return Duties(world, Path("/paused.json"), Budget(world.clock, 1e9), 10**9)


def health(duties):
    node = NODE | {"duty_failures": duties.failures()}
    reasons = check_fleet({"nodes": [node], "devices": [], "repair": REPAIR}, 5)
    return [f"{reason.check}: {reason.message}" for reason in reasons]


async def work_on(errors, interval_s=1):
    set_round_interval(interval_s)
    while True:
        for item, error in errors.items():
            with isolate(item):
                if error:
                    raise error.with_traceback(None)
        await trio.sleep(interval_s)


async def test_a_failing_duty_is_restarted_and_named(duties, autojump_clock, nursery):
    starts = []

    async def crash_three_times(name):
        starts.append(name)
        if name != "replicator" and starts.count(name) <= 3:
            raise ExceptionGroup("of a nursery", [KeyError(name)])
        await trio.sleep_forever()

    for name in ("mover", "replicator"):
        nursery.start_soon(duties[name].run, partial(crash_three_times, name))
    nursery.start_soon(duties.run_essential, "rings", partial(crash_three_times, "rings"))
    await trio.sleep(10)
    assert sorted(starts) == ["mover"] * 4 + ["replicator"] + ["rings"] * 4
    assert health(duties) == [
        f"duty_failing: this node: duty {name} failed (attempt 3): KeyError: '{name}'"
        for name in ("rings", "mover")
    ]
    await trio.sleep(60)
    assert health(duties) == []


@pytest.mark.parametrize("is_deleted", [False, True])
async def test_an_item_is_named_until_it_succeeds_or_is_gone(
    duties, autojump_clock, nursery, is_deleted
):
    errors = {"object ä\n": ValueError("bug")}
    nursery.start_soon(duties["lifecycle"].run, partial(work_on, errors, 3600))
    await trio.sleep(3599)
    assert health(duties) == [
        "item_failing: this node: duty lifecycle failed on object ä\\n (attempt 1): ValueError: bug"
    ]
    errors["object ä\n"] = None
    if is_deleted:
        errors.clear()
        await trio.sleep(3600)
    await trio.sleep(2)
    assert health(duties) == []


async def test_an_outage_is_reported_only_if_it_lasts(duties, autojump_clock, nursery, capfd):
    nursery.start_soon(duties["reaper"].run, partial(work_on, {"a": UnavailableError("down")}))
    await trio.sleep(OUTAGE_S - 2)
    assert health(duties) == []
    await trio.sleep(4)
    assert len(health(duties)) == 1
    assert "Traceback" not in capfd.readouterr().err


@pytest.mark.parametrize("number", [errno.EMFILE, errno.ENFILE])
async def test_a_duty_without_descriptors_is_reported_only_if_that_lasts(
    duties, autojump_clock, nursery, capfd, number
):
    async def connect():
        raise ExceptionGroup("tasks", [OSError(number, "no descriptor"), UnavailableError("down")])

    nursery.start_soon(duties["mover"].run, connect)
    await trio.sleep(OUTAGE_S - 2)
    assert health(duties) == []
    await trio.sleep(10)
    assert len(health(duties)) == 1
    assert "Traceback" not in capfd.readouterr().err


async def test_an_item_without_descriptors_is_reported_at_once(duties, autojump_clock, nursery):
    nursery.start_soon(duties["reaper"].run, partial(work_on, {"a": OSError(errno.EMFILE, "")}))
    await trio.sleep(0.5)
    assert len(health(duties)) == 1


async def test_many_failing_items_flood_neither_health_nor_the_log(
    duties, autojump_clock, nursery, capfd
):
    errors = {f"object {number}": ValueError() for number in range(10 * ITEMS_MAX)}
    nursery.start_soon(duties["reaper"].run, partial(work_on, errors))
    await trio.sleep(0.5)
    assert len(health(duties)) == FAILURES_REPORTED_MAX
    assert capfd.readouterr().err.count("Traceback") <= ITEMS_MAX + 10


async def test_bugs_are_not_hidden_from_commands_or_the_simulation(duties, autojump_clock):
    with pytest.raises(KeyError):
        await work_on({"a": KeyError()})
    with pytest.RaisesGroup(KeyError):
        await duties["reaper"].run(partial(work_on, {"a": KeyError()}), is_strict=True)
