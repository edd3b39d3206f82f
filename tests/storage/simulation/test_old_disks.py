"""Replaced disks are mounted again amid the simulation's other faults."""

import pytest

from storage.simulation.faults import RETURN_KINDS, FaultInjector
from storage.simulation.old_disks import OldDisks
from storage.simulation.patches import Patch
from storage.simulation.run import simulate

pytestmark = pytest.mark.long


def test_every_promise_is_kept():
    def add_kinds(real, faults, *arguments):
        real(faults, *arguments)
        frequent, happens = {"a device is emptied", *RETURN_KINDS}, faults.happens
        faults.kinds |= frequent
        faults.kinds -= {"a device dies", "a node dies", "a device is set back"}
        faults.happens = lambda kind, rate: happens(kind, 0.7 if kind in frequent else rate)

    def mount(real, *arguments):
        mounted.append(real(*arguments))
        return mounted[-1]

    mounted = []
    with (
        Patch(FaultInjector, "__init__", add_kinds).applied(),
        Patch(OldDisks, "mount", mount).applied(),
    ):
        reports = [simulate(seed, 100, 3) for seed in range(12)]
    assert not {report.seed: report.violation for report in reports if report.violation}
    assert sum(mounted) >= 3
