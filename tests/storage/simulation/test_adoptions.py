"""Objects that are stored from existing files keep the store's guarantees."""

from dataclasses import replace

import pytest

from storage.simulation.planted import BUGS
from storage.simulation.run import simulate


@pytest.mark.slow
def test_a_run_has_adoptions_with_every_outcome():
    bug = replace(BUGS["hasty-discard"], patches=())
    with bug.planted():
        report = simulate(bug.seed, 100, bug.nodes)
    assert not report.violation
    assert all(report.outcomes[f"adopt: {outcome}"] for outcome in ("done", "refused", "unknown"))
