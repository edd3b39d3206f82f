"""The simulation needs both directions of the listing audit, and lets it hide nothing."""

from contextlib import nullcontext
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest
import trio

from storage.auditor.listing_audit import AGE_S_MIN
from storage.auditor.listing_walk import ListingWalk, ObjectPath, RowAddress
from storage.model.due import Due, DueKind
from storage.model.sums import range_bytes, ring_key
from storage.simulation import run
from storage.simulation.checker import Checker, ViolationError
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


@pytest.mark.parametrize("noted_hash", [b"own hash", b"another hash"])
def test_the_note_of_a_range_excuses_only_its_own_names(noted_hash, monkeypatch):
    note = Due(b"", DueKind.LIST, ring_key(0) + range_bytes(noted_hash), ())
    monkeypatch.setattr("storage.simulation.wrong_rows.read_due", lambda *_: [note])
    machine = SimpleNamespace(indexes={0: MagicMock()})
    cluster = MagicMock(machines=[machine], hasher=lambda *_: b"own hash")
    AuditWatch(SimpleNamespace(cluster=cluster))
    row = MagicMock(address=RowAddress(ObjectPath("account", "container", "name")))
    with nullcontext() if noted_hash == b"own hash" else pytest.raises(ViolationError):
        cluster.faults.check_wrong_row(row)
