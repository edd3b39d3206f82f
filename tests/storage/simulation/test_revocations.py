"""Grants against revocations, on whole simulated clusters with faults."""

from unittest.mock import AsyncMock

import pytest

from storage.proxy.agreement.lease_terms import LeaseTerms
from storage.s3.access.write_grants import WriteGrant, WriteGrants
from storage.simulation import run
from storage.simulation.cluster import Shape
from storage.simulation.scenarios import shaped

pytestmark = pytest.mark.slow
SHAPES = {"one node": Shape(1, 1, 1, 2), "one voter": Shape(2, 1, 1, 1), "three": Shape(3, 1, 3, 1)}


def simulate(shape, seed, monkeypatch, activity=run.Revocations):
    monkeypatch.setattr(run, "ACTIVITIES", (activity,))
    monkeypatch.setattr(activity, "is_wanted", lambda _: True)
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


@pytest.mark.parametrize("shape", SHAPES)
@pytest.mark.sample(shape=["one node"])
def test_no_write_outlives_a_revocation(shape, monkeypatch):
    report = simulate(shape, 1, monkeypatch, run.WriteRevocations)
    assert not report.violation
    assert report.outcomes["write before a revocation: 204"]
    assert report.outcomes["write after a revocation: 403"]


@pytest.mark.long
@pytest.mark.parametrize("shape", SHAPES)
def test_a_write_under_an_outdated_lease_is_noticed(shape, monkeypatch):
    """In about half of the runs, the lease ends before the acknowledgement anyway."""
    monkeypatch.setattr(LeaseTerms, "run_out", AsyncMock())
    reports = (simulate(shape, seed, monkeypatch, run.WriteRevocations) for seed in range(1, 11))
    assert any("a write was allowed" in report.violation for report in reports)


@pytest.mark.long
def test_a_write_grant_that_outlives_its_bucket_record_is_noticed(monkeypatch):
    def find(_self, key_id, key, container, action, _scheme):
        return grants.setdefault((key_id, container.id, action), WriteGrant(key, container))

    grants = {}
    monkeypatch.setattr(WriteGrants, "find", find)
    report = simulate("one node", 1, monkeypatch, run.WriteRevocations)
    assert "a write was allowed" in report.violation
