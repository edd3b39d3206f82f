"""A change costs what it touches, counted in instructions of the database."""

from contextlib import closing
from pathlib import Path

import pytest

from benchmarks.network_control import Simulation


def steps(cloud: Simulation) -> dict[str, int]:
    found = {}
    for name, change in cloud.changes.items():
        cloud.steps = 0
        change()
        found[name] = cloud.steps
    return found


@pytest.mark.long
def test_other_projects_cost_nothing(tmp_path: Path) -> None:
    with closing(Simulation(tmp_path, ports_of_project=8)) as cloud:
        steps(cloud)  # the counts of prepared statements carry over
        alone = steps(cloud)
        cloud.grow(projects=400)
        assert steps(cloud) == pytest.approx(alone, rel=0.2, abs=10)
