"""Which restores from the trash fail a run of the simulation."""

import random
from collections import Counter

import pytest
import trio

from storage.model.trash import read_totals
from storage.proxy.engine import Attributes, BytesBody
from storage.proxy.garbage import ListedObject
from storage.simulation import machine
from storage.simulation.activity import RunContext
from storage.simulation.checker import Checker, ViolationError
from storage.simulation.cluster import Cluster, Shape
from storage.simulation.faults import FaultInjector
from storage.simulation.seeded import current_scheduler, run_seeded
from storage.simulation.stored import Stored
from storage.simulation.trash_watch import TrashWatch


async def put(name, store):
    container = await store.container("a", "c")
    await store.put_object(container, name, Attributes("", {}, {}), BytesBody(name.encode()))


async def trash_and_restore(name, store):
    async def proof():
        return True

    container = await store.container("a", "c")
    record = await store.object(container, name)
    await store.collector.collect([ListedObject(container, name, None, record.created)], proof)
    await trio.sleep(0.1)
    await store.trash.restore_name(store.hasher("a", "c", name))


def count_restores(names):
    """Store "old" by a clock that is ahead, create the account again, and store "new"."""
    rng = random.Random(0)
    faults = FaultInjector(rng, 3, lambda *_: None)
    cluster = Cluster(Shape(3, 1, 3, 1), rng, faults)
    run = RunContext(0, 0, cluster, rng, Checker(), (), faults.note, Counter(), False)
    faults.commit_checks.append(TrashWatch(run).check_commit)
    ahead, correct, _ = cluster.workers

    async def main():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(current_scheduler().raise_failure)
            nursery.start_soon(cluster.run)
            await trio.sleep(2)
            await correct.call(lambda store: store.create_container("a", "c", {}))
            cluster.skew(cluster.machines[0], 4)
            await ahead.call(lambda store: put("old", store))
            await correct.call(lambda store: store.delete_account("a"))
            await correct.call(lambda store: store.update_account("a", {}))
            await ahead.call(lambda store: put("new", store))
            for name in names:
                await correct.call(lambda store, name=name: trash_and_restore(name, store))
            await trio.sleep(1)
            nursery.cancel_scope.cancel()

    run_seeded(0, main)
    return [read_totals(snapshot).restored for snapshot in Stored(cluster).snapshots.values()]


@pytest.fixture(autouse=True)
def no_duties(monkeypatch):
    monkeypatch.setattr(machine, "DUTIES", ())


def test_a_postdated_object_of_the_deleted_account_may_be_restored():
    assert count_restores(["old"]) == [1, 1, 1]


@pytest.mark.parametrize("names", [["new"], ["old", "new"]])
def test_the_restore_of_an_object_of_the_new_account_is_reported(names):
    with pytest.raises(ExceptionGroup) as raised:
        count_restores(names)
    assert raised.group_contains(ViolationError, match="restores from its trash.*name='new'")
