"""The simulation runs all of the keeper's work."""

import random
from unittest.mock import AsyncMock

import pytest
import trio

from storage.device.space import DeviceSpace
from storage.duties.duty import DUTIES
from storage.duties.failures import FailureLog
from storage.fleet.reweighting import Reweighting
from storage.processes.keeper import Keeper
from storage.simulation import inspection
from storage.simulation.checker import ViolationError
from storage.simulation.cluster import WEIGHT, Cluster, Shape
from storage.simulation.faults import FaultInjector
from storage.simulation.keeper import NOT_SIMULATED
from storage.simulation.seeded import run_seeded


def run_cluster():
    rng = random.Random(0)
    cluster = Cluster(Shape(1, 1, 1, 1), rng, FaultInjector(rng, 1, lambda *_: None))

    async def main():
        with trio.move_on_after(2):
            await cluster.run()

    run_seeded(0, main)
    return cluster


def test_each_job_is_simulated_or_has_a_reason(monkeypatch):
    declared, started = [], []
    real_jobs, real_supervise = Keeper.jobs, FailureLog.supervise

    def jobs(keeper):
        declared.extend(name for name, _ in real_jobs(keeper))
        return real_jobs(keeper)

    def supervise(failures, work):
        started.append(failures._duty)
        return real_supervise(failures, work)

    monkeypatch.setattr(Keeper, "jobs", jobs)
    monkeypatch.setattr(FailureLog, "supervise", supervise)
    run_cluster()
    assert set(declared) >= DUTIES.keys() | NOT_SIMULATED.keys()
    assert sorted(started) == sorted(name for name in declared if name not in NOT_SIMULATED)
    assert all(NOT_SIMULATED.values())


@pytest.mark.parametrize("works", ["works", "essential_works"])
def test_a_new_job_runs_and_its_bug_ends_the_run(monkeypatch, works):
    async def fail():
        raise KeyError

    monkeypatch.setattr(Keeper, works, lambda _: [("reaper", fail)])
    with pytest.raises(ExceptionGroup) as raised:
        run_cluster()
    assert raised.group_contains(KeyError)


def test_a_full_disk_alone_does_not_excuse_a_lower_weight(monkeypatch):
    rng = random.Random(0)
    cluster = Cluster(Shape(1, 1, 1, 1), rng, FaultInjector(rng, 1, lambda *_: None))
    cluster.machines[0].fill_disk(0)
    monkeypatch.setattr(inspection, "WEIGHT", 2 * WEIGHT)
    with pytest.raises(ViolationError, match="has weight"):
        inspection._check_weights(cluster)


@pytest.mark.parametrize("obstacle", ["", "the others lack the space"])
def test_a_weight_that_is_lowered_for_lack_of_space_is_recorded(monkeypatch, obstacle):
    async def lower(duty):
        spaces = {0: DeviceSpace("full", 100, 0), 1: DeviceSpace("empty", 100, 100)}
        await duty._start(None, dict.fromkeys(spaces), spaces)
        await trio.sleep_forever()

    monkeypatch.setattr(Reweighting, "run", lower)
    monkeypatch.setattr(Reweighting, "_start", AsyncMock(return_value=obstacle))
    assert run_cluster().machines[0].relieved == (set() if obstacle else {0})
