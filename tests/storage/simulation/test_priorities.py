"""The store keeps its guarantees while requests overtake each other."""

import pytest

from storage.simulation import run


@pytest.mark.slow
def test_a_run_with_priorities(monkeypatch):
    monkeypatch.setattr(run, "draw_activities", lambda _: [run.Priorities])
    report = run.simulate(2, 100, nodes=3)
    assert not report.violation
    assert report.branches["priority: a group overtook others"]
