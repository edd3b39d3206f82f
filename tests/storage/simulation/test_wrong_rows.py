"""The simulation needs both directions of the listing audit, and lets it hide nothing."""

import pytest
import trio

from storage.auditor.listing_audit import AGE_S_MIN
from storage.auditor.listing_walk import ListingWalk
from storage.simulation import run
from storage.simulation.checker import Checker
from storage.simulation.planted import planted
from storage.simulation.quiet import Quiet
from storage.simulation.reshards import Reshards
from storage.simulation.scenarios import ALONE, suffering
from storage.simulation.wrong_rows import PASS_S, AuditWatch, WrongRows

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("omitted", ["", "_rows_of_record", "_steps_of_container"])
def test_falsified_rows_are_repaired_only_by_the_whole_audit(omitted, monkeypatch):
    monkeypatch.setattr(run, "ACTIVITIES", (AuditWatch, WrongRows))
    monkeypatch.setattr("storage.simulation.wrong_rows.SHARE", 1)
    if omitted:
        monkeypatch.setattr(ListingWalk, omitted, lambda *_: [])
    with ALONE.applied(), suffering().applied():
        violation = run.simulate(0, 10).violation
    assert violation.startswith("the audit leaves") if omitted else not violation


def test_the_audit_reports_a_planted_bug_instead_of_hiding_it(monkeypatch):
    async def only_audit(quiet, *_):
        quiet._cluster.let_pass(AGE_S_MIN)
        await trio.sleep(PASS_S)

    monkeypatch.setattr(Quiet, "check", only_audit)
    monkeypatch.setattr(Checker, "check_versions_listed", lambda *_: None)
    monkeypatch.setattr(run, "ACTIVITIES", (AuditWatch, Reshards))
    with planted("uncopied-versions"):
        violations = (run.simulate(seed, 40).violation for seed in range(5))
        assert any("the audit found a wrong row" in violation for violation in violations)
