"""The operators' procedures reach their ends, and their tenant's model is strict enough."""

from collections import Counter
from contextlib import nullcontext
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from storage.simulation import run
from storage.simulation.checker import ViolationError
from storage.simulation.cluster import Shape
from storage.simulation.faults import DELETION_STALLS
from storage.simulation.scenarios import shaped, suffering
from storage.simulation.tenant import Slot, Tenant, Write, possible_payloads
from storage.sites.mirror import Mirror

KEY = Slot("bucket", "key")
ONE, TWO = KEY._replace(payload="one"), KEY._replace(payload="two")
CASES = {
    "sites: switch": (run.Failover, 3),
    "sites: force_promotion": (run.Failover, 69),
    "sites: restore_standby": (run.Failover, 14),
    "sites: restore_primary": (run.Failover, 102),
    "import: complete": (run.Imports, 1),
    "replication: complete": (run.BucketReplication, 12),
    "master key: retired": (run.MasterKeys, 4),
    "join: done": (run.Join, 2),
}


def simulate(outcome, monkeypatch):
    activity, seed = CASES[outcome]
    monkeypatch.setattr(run, "ACTIVITIES", (activity,))
    nodes = 3 if activity is run.Join else 1
    with shaped(Shape(nodes, 1, nodes, 1)).applied():
        return run.simulate(seed, 20)


@pytest.mark.slow
@pytest.mark.parametrize("outcome", CASES)
@pytest.mark.sample(outcome=["sites: restore_primary", "import: complete", "master key: retired"])
def test_a_procedure_loses_nothing(outcome, monkeypatch):
    report = simulate(outcome, monkeypatch)
    assert not report.violation
    assert report.outcomes[outcome]


@pytest.mark.long
def test_a_former_primary_that_keeps_its_own_writes_in_place_is_noticed(monkeypatch):
    revise = Mirror._revise

    async def spare_own(mirror, container, stored, remote):
        is_own = mirror.recovery._may_be_own(stored)
        return not is_own and await revise(mirror, container, stored, remote)

    monkeypatch.setattr(Mirror, "_revise", spare_own)
    assert "after failing back" in simulate("sites: force_promotion", monkeypatch).violation


def test_only_the_last_acknowledged_write_or_an_unknown_one_may_show():
    writes = [Write((KEY,), "unknown"), Write((KEY,), "one", 1), Write((KEY,), "two", 2)]
    assert possible_payloads(writes[:1]) == {KEY: {None, "unknown"}}
    assert possible_payloads(writes) == {KEY: {"two", "unknown"}}


def test_a_write_that_a_promotion_may_lose_does_not_outlast_a_later_put():
    tenant = Tenant(None, None, "AUTH_sites")
    tenant.writes = [Write((KEY,), "copied", 1), Write((KEY,), "lost", 2)]
    tenant.may_lose(2)
    assert possible_payloads(tenant.writes) == {KEY: {"copied", "lost"}}
    tenant.writes.append(Write((KEY,), None, 3))
    assert possible_payloads(tenant.writes) == {KEY: {None, "lost"}}
    tenant.writes.append(Write((KEY,), "new", 4))
    assert possible_payloads(tenant.writes) == {KEY: {"new"}}


def test_a_version_that_a_promotion_may_lose_can_stay_behind_a_later_one():
    tenant = Tenant(None, None, "AUTH_sites")
    tenant.writes = [Write((KEY, ONE), "one", 1)]
    tenant.may_lose(1)
    tenant.writes.append(Write((KEY, TWO), "two", 2))
    assert possible_payloads(tenant.writes) == {KEY: {"two"}, ONE: {None, "one"}, TWO: {"two"}}


def test_a_version_stays_until_it_is_deleted():
    writes = [Write((KEY, ONE), "one", 1), Write((KEY, TWO), "two", 2), Write((KEY,), None, 3)]
    assert possible_payloads(writes) == {KEY: {None}, ONE: {"one"}, TWO: {"two"}}
    writes.append(Write((TWO,), None, 4))
    assert possible_payloads(writes) == {KEY: {None}, ONE: {"one"}, TWO: {None}}


def test_the_deletion_of_an_old_version_does_not_change_the_current_one():
    writes = [Write((KEY, ONE), "one", 1), Write((KEY, TWO), "two", 2), Write((ONE,), None, 3)]
    assert possible_payloads(writes)[KEY] == {"two"}


def test_the_deletion_of_the_current_version_uncovers_another():
    writes = [Write((KEY, ONE), "one", 1), Write((KEY, TWO), "two", 2)]
    assert possible_payloads([*writes, Write((TWO,), None)])[KEY] == {"one", "two"}
    assert possible_payloads([*writes, Write((TWO,), None, 3)])[KEY] == {"one"}
    assert possible_payloads([writes[0], Write((ONE,), None, 2)])[KEY] == {None}


@pytest.mark.parametrize("is_at_primary", [False, True])
async def test_an_unlisted_version_at_the_primary_counts_as_copied(is_at_primary):
    async def get(cluster, slot, query=""):
        is_version = (cluster, slot.key, query) == ("primary", "key", "versionId=1")
        return "one" if is_version and is_at_primary else None

    tenant = Tenant(None, None, "AUTH_sites")
    tenant.writes = [Write((KEY, ONE), "one", version_id="1")]
    tenant.check = AsyncMock(return_value={ONE: "one"})
    tenant.read_versions, tenant._get = AsyncMock(return_value={}), get
    failover = SimpleNamespace(
        _tenant=tenant,
        _primary="primary",
        _standby="standby",
        _operate=AsyncMock(return_value=[]),
        _run=SimpleNamespace(outcomes=Counter()),
    )
    with nullcontext() if is_at_primary else pytest.raises(ViolationError, match="only the"):
        await run.Failover._check_standby(failover, "after failing back", {"one"})


@pytest.mark.slow
def test_a_retirement_stalls_between_its_count_and_the_erasure(monkeypatch):
    monkeypatch.setattr(run, "ACTIVITIES", (run.Durability, run.Stalls, run.MasterKeys))
    monkeypatch.setattr(run.MasterKeys, "is_wanted", lambda _: True)
    monkeypatch.setattr("storage.simulation.stalls.KEEPER_STALL_S_MAX", 0)
    monkeypatch.setattr("storage.simulation.stalls.REQUEST_STALL_S_MAX", 1)
    with shaped(Shape(1, 1, 1, 1)).applied(), suffering(DELETION_STALLS).applied():
        report = run.simulate(1000, 20)
    assert not report.violation
    assert any("before Rotation._deliver" in event for event in report.events)
