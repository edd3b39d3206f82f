"""Indexes on other disks are lost or set back amid the simulation's other faults."""

from dataclasses import replace
from itertools import count, islice

import pytest

from storage.device.folder import DeviceFolder
from storage.simulation import cluster, run
from storage.simulation.faults import INDEX_KINDS, FaultInjector
from storage.simulation.patches import Patch
from storage.simulation.scenarios import CHURN
from storage.writer import process

pytestmark = pytest.mark.long
SEEDS = range(5, 90, run.INDEX_DISKS_EVERY)


@pytest.fixture(autouse=True)
def frequent_faults(monkeypatch):
    def add_kinds(real, faults, *arguments):
        real(faults, *arguments)
        faults.kinds |= INDEX_KINDS.keys()
        faults.kinds -= {"a device dies", "a node dies"}

    monkeypatch.setattr(process, "RECORD_INTERVAL_S", 0.5)
    with CHURN.applied(), Patch(FaultInjector, "__init__", add_kinds).applied():
        yield


def test_every_promise_is_kept():
    reports = [run.simulate(seed, 150) for seed in SEEDS]
    assert not {report.seed: report.violation for report in reports if report.violation}
    for kind in INDEX_KINDS:
        assert any(report.faults[kind] for report in reports)


def test_a_device_that_trusts_an_outdated_index_is_found():
    def trust(real, folder, description, **options):
        return real(folder, replace(description, index_commits=0), **options)

    # About one run in five shows the bug, and any change of the store alters which ones do.
    seeds = islice(count(SEEDS.start, SEEDS.step), 40)
    with Patch(DeviceFolder, "open_index", trust).applied():
        found = (seed for seed in seeds if "deleted packs" in run.simulate(seed, 150, 1).violation)
        seed = next(found, None)
    assert seed is not None
    assert not run.simulate(seed, 150, 1).violation


def test_a_device_that_holds_its_own_index_is_spared(monkeypatch):
    """Operators add devices without an index disk, also where the other devices have one."""
    monkeypatch.setattr(cluster, "write_label", lambda *_: None)
    monkeypatch.setattr(DeviceFolder, "set_index_id", lambda *_: None)
    reports = [run.simulate(seed, 50) for seed in SEEDS[:3]]
    assert all(report.shape.has_index_disks for report in reports)
    assert not any(report.faults[kind] for report in reports for kind in INDEX_KINDS)
    assert not any(report.violation for report in reports)
