"""Grants against revocations, on whole simulated clusters with faults."""

from unittest.mock import AsyncMock

import pytest

from storage.proxy.agreement.lease_terms import LeaseTerms
from storage.simulation import run
from storage.simulation.cluster import Shape
from storage.simulation.scenarios import shaped

pytestmark = pytest.mark.slow
SHAPES = {"one node": Shape(1, 1, 1, 2), "one voter": Shape(2, 1, 1, 1), "three": Shape(3, 1, 3, 1)}


def simulate(shape, seed, monkeypatch):
    monkeypatch.setattr(run, "ACTIVITIES", (run.Revocations,))
    monkeypatch.setattr(run.Revocations, "is_wanted", lambda _: True)
    with shaped(SHAPES[shape]).applied():
        return run.simulate(seed, 10)


@pytest.mark.parametrize("shape", SHAPES)
@pytest.mark.sample(shape=["one node"])
def test_no_grant_outlives_a_revocation(shape, monkeypatch):
    report = simulate(shape, 1, monkeypatch)
    assert not report.violation
    assert report.outcomes["revocation: key had grants"]
    assert report.outcomes["revocation: policy had grants"]


@pytest.mark.long
@pytest.mark.parametrize("shape", SHAPES)
def test_a_change_that_does_not_wait_is_noticed(shape, monkeypatch):
    monkeypatch.setattr(LeaseTerms, "run_out", AsyncMock())
    assert "a grant is valid" in simulate(shape, 1, monkeypatch).violation
