"""The stored history of the clocks is used only within the boot that it was written in."""

import json
from pathlib import Path

import pytest

from atoll.cluster_time import ClockHistory
from atoll.world import moment
from atoll.world.simulated import simulated_world
from storage.node.clock_history import read_history

PATH = Path("/clocks.json")
STORED = {"format_version": 1, "since_s": 1, "offset_s": 9000, "former": [[50, 2]]}


@pytest.mark.parametrize(
    "change", [{}, {"boot": "other"}, {"format_version": 2}, {"since_s": 99}, {"former": [1]}]
)
def test_only_a_whole_history_of_this_boot_is_read(change):
    world = simulated_world(0)
    world.clock.skipped_s = 10
    stored = STORED | {"boot": moment(world.clock).boot} | change
    world.disk.replace(PATH, json.dumps(stored).encode())
    assert read_history(world, PATH) == (None if change else ClockHistory(1, 9000, ((50, 2),)))
