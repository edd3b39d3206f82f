"""Each duty continues after an item has failed, and names it.

A case prepares three items, and returns a round of its duty. The test breaks a step that every item
needs, so a round that reports all three has continued after failures, whatever its order.
"""

from functools import partial
from types import SimpleNamespace

import pytest
import trio

from storage.duties.failures import FailureLog
from storage.fleet.container_mover import ContainerMover
from storage.fleet.move_orders import Order, give_order
from storage.model.container import SYNC_TO
from storage.model.mutation import DropFragments
from storage.placement.epochs import Epochs
from storage.proxy.engine import Attributes, BytesBody
from storage.reaper import due
from storage.reaper.parts import PartSweeper
from storage.reaper.reaper import reap
from storage.s3.inventory.worker import InventoryWorker
from storage.s3.lifecycle.transitions import TransitionWorker
from storage.s3.replication.existing import ExistingObjects
from storage.s3.replication.replicator import Replicator
from storage.swift.sync.existing import send_existing
from storage.swift.sync.notes import note
from tests.storage.reconstructor.test_reconstructor import Keeper, coded, some_bytes
from tests.storage.replicator.test_replicator import replicator_of
from tests.storage.s3.inventory import test_s3_inventory
from tests.storage.s3.lifecycle.lifecycle_steps import pass_days, worker_of
from tests.storage.s3.replication.replication_steps import (
    SETTINGS,
    missing,
    replicate,
    rule,
    serve,
    settle,
)
from tests.storage.s3.s3_harness import s3_api
from tests.storage.sharder.shard_steps import run_sharder

ACCOUNT, BUCKET = "AUTH_test", "photos"
NAMES = ("item-1", "item-2", "item-3")
STORE = "storage.proxy.store.Store"


@pytest.fixture
async def s3():
    policies = ("hot=3", "cold=ec:2+1,class=GLACIER")
    async with s3_api(SETTINGS, devices=3, replicas=3, policies=policies) as api:
        await call(api, "CreateBucket")
        yield api


async def call(s3, operation, **parameters):
    return await s3.clients["test:tester"].call(operation, **{"Bucket": BUCKET} | parameters)


async def fill(s3, bucket=BUCKET, system=None):
    store = s3.memory.store
    container = await store.container(ACCOUNT, bucket)
    for name in NAMES:
        attributes = Attributes("", {}, system or {})
        await store.put_object(container, name, attributes, BytesBody(bytes(2000)))


async def broken(*_arguments, **_options):
    raise KeyError("planted")


async def failed_items(memory, run_once):
    failures = FailureLog("duty", memory.world.clock)
    with trio.fail_after(30):  # a duty that fails as a whole is restarted for ever
        await failures.supervise(run_once)
    return " ".join(entry["item"] for entry in failures.report())


async def set_lifecycle(s3, bucket=BUCKET, **action):
    rules = [{"Status": "Enabled", "Filter": {"ObjectSizeGreaterThan": 0}, **action}]
    configuration = {"LifecycleConfiguration": {"Rules": rules}, "Bucket": bucket}
    await call(s3, "PutBucketLifecycleConfiguration", **configuration)


async def set_replication(s3, **fields):
    await call(s3, "PutBucketVersioning", VersioningConfiguration={"Status": "Enabled"})
    await replicate(s3.clients["test:tester"], rule(**fields))


async def expirer(s3):
    memory, positions = s3.memory, {}
    await fill(s3, system={"x-delete-at": str(memory.world.clock.wall_ns() // 10**9 + 60)})

    async def three_pages():
        for _ in NAMES:
            await due.settle_due(memory.world, memory.store, [memory.devices[0].replica], positions)

    return three_pages


async def reaper(s3):
    await messenger(s3)  # for its versions
    await s3.memory.store.delete_account(ACCOUNT)
    return partial(reap, s3.memory.store, [s3.memory.devices[0].index])


async def sweeper(s3):
    memory = s3.memory
    for name in NAMES:
        upload = (await call(s3, "CreateMultipartUpload", Key=name))["UploadId"]
        await call(s3, "UploadPart", Key=name, UploadId=upload, PartNumber=1, Body=b"1")
    indexes = {number: device.index for number, device in memory.devices.items()}
    worker = PartSweeper(memory.world, memory.store, memory.placement, indexes, 1)

    async def all_containers():
        for _ in range(8):
            await worker.run_once()

    return all_containers


async def expiration(s3):
    await fill(s3)
    await set_lifecycle(s3, Expiration={"Days": 1})
    return worker_of(s3).run_once


async def lifecycle_buckets(s3):
    for name in NAMES:
        await call(s3, "CreateBucket", Bucket=name)
        await set_lifecycle(s3, name, Expiration={"Days": 1})
    return worker_of(s3).run_once


async def transitions(s3):
    await fill(s3)
    await set_lifecycle(s3, Transitions=[{"Days": 1, "StorageClass": "GLACIER"}])
    return TransitionWorker(s3.memory.world, s3.memory.store, Epochs(), lambda _: True).run_once


async def inventory(s3):
    await call(s3, "CreateBucket", Bucket="lists")
    for name in NAMES:
        await test_s3_inventory.put(s3.clients["test:tester"], test_s3_inventory.wanted(name))
    return InventoryWorker(s3.memory.world, s3.memory.store).run_once


async def messenger(s3):
    await set_replication(s3)
    for name in NAMES:
        await call(s3, "PutObject", Key=name, Body=b"1")
    return partial(settle, s3, 1, age_s_max=10**8)


async def existing_objects(s3):
    await fill(s3)
    await set_replication(s3, ExistingObjectReplication={"Status": "Enabled"})
    sender = Replicator(s3.memory.world, s3.memory.store, SETTINGS, lambda *_: None)
    return ExistingObjects(s3.memory.store, sender).run_once


async def container_sync(s3):
    store = s3.memory.store
    await fill(s3)
    await store.update_container(ACCOUNT, BUCKET, {SYNC_TO: "//realm/other/account/container"})
    await note(store, ACCOUNT, BUCKET)
    return partial(send_existing, store, SimpleNamespace(destination=bool, send=broken))


async def mover(s3):
    memory = s3.memory
    await fill(s3)
    await give_order(memory.store, Order(ACCOUNT, BUCKET, 1))
    replicas = {number: device.replica for number, device in memory.devices.items()}

    async def proceed(_):
        await trio.lowlevel.checkpoint()

    return ContainerMover(
        memory.store, memory.placement, replicas, Epochs(), proceed, proceed
    ).run_once


async def sharder(s3):
    for name in NAMES:
        await call(s3, "CreateBucket", Bucket=name)
        await fill(s3, name)
    return partial(run_sharder, s3.memory, 1)


async def replicator(s3):
    s3.memory.devices[2].replica.failed = "away"
    await fill(s3)
    s3.memory.devices[2].replica.failed = None

    async def run_once():
        worker = replicator_of(s3.memory, 2)
        assert not worker.is_filled_by(await worker.run_once())

    return run_once


CASES = [
    (expirer, f"{STORE}.expire_object"),
    (reaper, f"{STORE}.delete_version"),
    (sweeper, "storage.reaper.parts.PartReclaimer.find"),
    (expiration, f"{STORE}.delete_object"),
    (lifecycle_buckets, f"{STORE}.list_versions"),
    (transitions, "storage.proxy.objects.transitions.Transitions.move"),
    (inventory, "storage.s3.inventory.worker.InventoryWorker._write"),
    (messenger, "storage.s3.replication.replicator.Replicator.route"),
    (messenger, "storage.s3.replication.sending.Sender.send_object"),
    (existing_objects, "storage.s3.replication.sending.Sender.send_object"),
    (container_sync, "storage.swift.sync.sending.Synchronizer.send"),
    (mover, "storage.proxy.objects.policy_migration.NameMigration.carry"),
    (sharder, "storage.sharder.resharding.Resharding.run_once"),
    (replicator, "storage.replicator.object_repair.copy_record"),
]


@pytest.mark.parametrize(("prepare", "step"), CASES)
async def test_a_duty_attempts_and_names_every_item(s3, autojump_clock, monkeypatch, prepare, step):
    run_once = await prepare(s3)
    pass_days(s3, 3)
    monkeypatch.setattr(step, broken)
    monkeypatch.setattr(due, "PAGE", 1)
    items = await failed_items(s3.memory, run_once)
    assert [name for name in NAMES if name not in items] == []


async def test_the_reconstructor_counts_failing_objects_as_incomplete(autojump_clock, monkeypatch):
    async def sweep():
        assert (await Keeper(store).sweep()).short == len(NAMES)

    async with coded() as store:
        for name in NAMES:
            record = await store.put(name, some_bytes(5000))
            prefix = store.prefix(name)
            drop = DropFragments(int.from_bytes(prefix[:2]), prefix[2:], record.write_id, 0)
            await store.memory.devices[store.devices(name)[0]].replica.commit([drop], 5)
        monkeypatch.setattr("storage.proxy.erasure.repair.Repairs.repair", broken)
        assert (await failed_items(store.memory, sweep)).count("item-") == len(NAMES)


async def test_the_updater_delivers_the_other_reports(s3, autojump_clock, monkeypatch):
    accounts = s3.memory.store.accounts
    report = accounts._report
    for name in NAMES:
        await call(s3, "CreateBucket", Bucket=name)
    for name in NAMES:
        await fill(s3, name)
    with monkeypatch.context() as patch:
        patch.setattr(
            accounts, "_report", lambda debts: broken() if NAMES[0] in str(debts) else report(debts)
        )
        with pytest.raises(KeyError, match=f"container {ACCOUNT}/{NAMES[0]}"):
            await accounts.collect()
    assert await accounts.collect() == 1


async def test_an_event_that_could_not_be_routed_is_delivered_later(
    s3, autojump_clock, nursery, monkeypatch
):
    route, recovery_s = Replicator.route, trio.current_time() + 3

    async def route_later(self, event):
        return await (broken() if trio.current_time() < recovery_s else route(self, event))

    nursery.start_soon(serve, s3)
    await call(s3, "CreateBucket", Bucket="copies")
    await messenger(s3)
    monkeypatch.setattr(Replicator, "route", route_later)
    assert await failed_items(s3.memory, partial(settle, s3)) == ""
    assert not any([await missing(s3.clients["test:tester"], name) for name in NAMES])
