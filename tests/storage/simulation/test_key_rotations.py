"""Simulated clusters keep their promises while their secret is replaced."""

import pytest

from storage.simulation import key_rotations, run

SEEDS = range(key_rotations.ROTATIONS_EVERY - 1, 100, key_rotations.ROTATIONS_EVERY)

pytestmark = pytest.mark.long


@pytest.mark.parametrize("seed", SEEDS)
def test_rotations_under_faults(seed):
    report = run.simulate(seed, 150, nodes=3)
    assert not report.violation
    assert report.faults[key_rotations.ROTATED]
