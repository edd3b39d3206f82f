"""The deletions that wait for a grace period also happen among faults and stalls."""

import pytest

from storage.simulation import grace_periods, run
from storage.simulation.buckets.bugs import with_workloads
from storage.simulation.buckets.workload import Workload
from storage.simulation.cluster import COLD_CLASS
from storage.simulation.faults import DELETION_STALLS
from storage.simulation.scenarios import ALONE, suffering

SEED_WITH_TIERS = 1004


class Overwrites(Workload):
    """Replaces a multipart object and an object in a tier."""

    rounds = 1
    keys = ("parts", "tier")

    async def run_round(self):
        for key in self.keys:
            self.plain_share = int(key == "tier")
            await self.write(key, {"x-amz-storage-class": COLD_CLASS} if key == "tier" else {})
            await self.client.put(key, {})


def simulate(monkeypatch):
    wanted = (run.Durability, run.Stalls, run.Buckets, grace_periods.GracePeriods)
    monkeypatch.setattr(run, "ACTIVITIES", [kind for kind in run.ACTIVITIES if kind in wanted])
    monkeypatch.setattr(grace_periods, "SHARE", 1)
    monkeypatch.setattr("storage.simulation.stalls.KEEPER_STALL_S_MAX", 0.1)
    with (
        ALONE.applied(),
        suffering(DELETION_STALLS).applied(),
        with_workloads(Overwrites).applied(),
    ):
        report = run.simulate(SEED_WITH_TIERS, 10)
    assert not report.violation
    return report


@pytest.mark.slow
def test_parts_and_tier_objects_fall_due_under_faults(monkeypatch):
    outcomes = simulate(monkeypatch).outcomes
    assert outcomes["under faults: RECLAIM_PARTS"]
    assert outcomes["under faults: RECLAIM_TIER"]


@pytest.mark.slow
def test_the_sweep_of_an_orphaned_tier_object_stalls(monkeypatch):
    monkeypatch.setattr("storage.object.effects.drop_tier_object", lambda *_: None)
    monkeypatch.setattr(Overwrites, "keys", ["tier"])
    events = simulate(monkeypatch).events
    assert any("keeper" in event and "before Deletions.delete" in event for event in events)
