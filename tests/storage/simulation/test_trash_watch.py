"""Which restores from the trash fail a run of the simulation."""

import random
from collections import Counter
from functools import partial

import pytest
import trio

from storage.model.mutation import TrashObject
from storage.model.trash import read_totals
from storage.proxy.engine import Attributes, BytesBody
from storage.proxy.garbage import ListedObject
from storage.proxy.payloads.copying import set_aside
from storage.proxy.trash.evidence import Evidence
from storage.simulation import machine
from storage.simulation.activity import RunContext
from storage.simulation.checker import Checker, ViolationError
from storage.simulation.cluster import Cluster, Shape
from storage.simulation.faults import FaultInjector
from storage.simulation.rot import flip_a_bit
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


def three_nodes():
    rng = random.Random(0)
    return Cluster(Shape(3, 1, 3, 1), rng, FaultInjector(rng, 3, lambda *_: None))


def count_restores(scenario, cluster=None):
    """Run a scenario with a worker whose clock is ahead, and one whose clock is correct."""
    cluster = cluster or three_nodes()
    faults, rng = cluster.faults, random.Random(0)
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
            await scenario(ahead.call, correct.call)
            await trio.sleep(1)
            nursery.cancel_scope.cancel()

    run_seeded(0, main)
    return [read_totals(snapshot).restored for snapshot in Stored(cluster).snapshots.values()]


def assert_reported(scenario, name):
    with pytest.raises(ExceptionGroup) as raised:
        count_restores(scenario)
    assert raised.group_contains(ViolationError, match=f"restores from its trash.*name='{name}'")


async def recreate_and_restore(names, ahead, correct):
    await correct(partial(put, "dated correctly"))
    await ahead(partial(put, "postdated"))
    await correct(lambda store: store.delete_account("a"))
    await correct(lambda store: store.update_account("a", {}))
    await ahead(partial(put, "new"))
    for name in names:
        await correct(partial(trash_and_restore, name))


@pytest.fixture(autouse=True)
def no_duties(monkeypatch):
    monkeypatch.setattr(machine, "DUTIES", ())


def test_a_postdated_object_of_the_deleted_account_may_be_restored():
    assert count_restores(partial(recreate_and_restore, ["postdated"])) == [1, 1, 1]


@pytest.mark.parametrize("names", [["new"], ["postdated", "new"]])
def test_the_restore_of_an_object_of_the_new_account_is_reported(names):
    assert_reported(partial(recreate_and_restore, names), "new")


def test_the_restore_of_a_correctly_dated_object_of_the_deleted_account_is_reported(monkeypatch):
    async def always(*_):
        return True

    monkeypatch.setattr(Evidence, "_is_of_living_account", always)
    assert_reported(partial(recreate_and_restore, ["dated correctly"]), "dated correctly")


def test_a_deletion_that_arrives_too_late_to_take_effect_excuses_nothing():
    async def delete_late(store):
        deleted = (await store.accounts.find("a"))._replace(deleted=store.clock.now())
        await store.update_account("a", {"x": "y"})
        await put("new", store)
        await store.accounts._write(deleted)
        await trash_and_restore("new", store)

    assert_reported(lambda _, correct: correct(delete_late), "new")


def test_the_earlier_date_of_two_concurrent_creations_counts():
    async def create_too(store):
        account, now = await store.accounts.find("a"), store.clock.now()
        assert now < account.created
        await store.accounts._write(account._replace(created=now, changed=now))
        await trio.sleep(1)
        await trash_and_restore("postdated", store)

    async def scenario(ahead, correct):
        await ahead(partial(put, "postdated"))
        await correct(lambda store: store.delete_account("a"))
        await ahead(lambda store: store.update_account("a", {}))
        await correct(create_too)

    assert count_restores(scenario) == [1, 1, 1]


def test_a_trashed_copy_may_replace_damaged_ones():
    async def damage_and_restore(store):
        await put("o", store)
        await trio.sleep(1)
        record = await store.object(await store.container("a", "c"), "o")
        name = store.records.writes.name_of(("a", "c", "o"), 0)
        replicas = store.records.context.voters.replicas
        for device in (1, 2):
            assert flip_a_bit(cluster, device, random.Random(0))
            await set_aside(replicas[device], name.prefix, record.write_id)
        await replicas[0].take([TrashObject(0, name.hash, record.write_id, record.changed)], 5)
        assert await store.trash.restore_name(name.hash)

    cluster = three_nodes()
    assert count_restores(lambda _, correct: correct(damage_and_restore), cluster) == [1, 0, 0]
