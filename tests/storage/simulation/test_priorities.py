"""The store keeps its guarantees while requests overtake each other."""

import pytest

from atoll.fairness.priority import Overtaking
from storage.simulation import run
from storage.simulation.patches import Patch


@pytest.mark.slow
def test_a_run_with_priorities(monkeypatch):
    def insert(real, overtaking, queue, *arguments):
        real(overtaking, queue, *arguments)
        overtaken.append(len(queue) - overtaking.fixed)

    overtaken = []
    monkeypatch.setattr(run, "draw_activities", lambda _: [run.Priorities])
    with Patch(Overtaking, "insert", insert).applied():
        assert not run.simulate(2, 100, nodes=3).violation
    assert any(overtaken)
