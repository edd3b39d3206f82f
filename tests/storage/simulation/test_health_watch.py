"""The simulation's check of health requires that a dead device is reported."""

from contextlib import ExitStack

import pytest

from storage.fleet import health
from storage.simulation.patches import Patch
from storage.simulation.run import simulate
from storage.simulation.scenarios import OVERWRITES, REVIVALS, WATCHED_HEALTH, WITH_SPARE

pytestmark = pytest.mark.long


def run_with(*patches):
    with ExitStack() as stack:
        for patch in (WITH_SPARE, OVERWRITES, REVIVALS, WATCHED_HEALTH, *patches):
            stack.enter_context(patch.applied())
        return simulate(0, 100, 1)


def test_a_dead_device_is_reported_and_all_is_well_after_the_repair():
    report = run_with()
    assert not report.violation
    assert report.outcomes["health: a dead device was reported"]
    assert report.outcomes["health: all is well"] >= 2


def test_a_dead_device_that_is_not_reported_fails_the_run():
    assert "health misses" in run_with(Patch(health, "_check_device", lambda *_: ())).violation
