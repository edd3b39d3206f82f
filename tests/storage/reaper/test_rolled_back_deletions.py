"""Parts and tier objects bypass the trash only after a deletion that a majority has stored."""

import pytest
import trio

from storage.device.transaction import PARTS_GRACE_S
from storage.duties.copying import copy_record
from storage.duties.duty import free_duty
from storage.model.container import VERSIONING
from storage.model.listing import Query
from storage.model.mutation import Authority, PutObject, WithdrawObject
from storage.model.object import buried
from storage.model.reserved import parts_of, tier_of
from storage.model.row import STORAGE_CLASS
from storage.proxy.engine import Attributes, BytesBody, Versioning
from storage.proxy.multipart.part_reclaim import PartReclaimer
from storage.reaper.due import settle_due
from storage.replica import reads
from tests.storage.proxy import test_restores
from tests.storage.proxy.moving_env import ACCOUNT, CONTAINER
from tests.storage.proxy.test_restores import COLD, DATA, SMALL

pytestmark = pytest.mark.slow
bucket, policy = test_restores.bucket, test_restores.policy
each_kind = pytest.mark.parametrize("kind", ["parts", "tier"])


async def store_object(bucket, kind, versioned):
    if versioned is Versioning.ENABLED:
        await bucket.store.update_container(ACCOUNT, CONTAINER, {VERSIONING: "Enabled"})
    uploads = await bucket.uploads()
    if kind == "parts":
        upload = await uploads.begin("o")
        await uploads.complete(upload, [await uploads.part(upload, 1, DATA)], versioned=versioned)
    else:
        cold = Attributes("", {}, {STORAGE_CLASS: "GLACIER"})
        await bucket.store.put_object(
            uploads.bucket, "o", cold, BytesBody(DATA), versioned=versioned
        )
    await trio.sleep(1)
    return await bucket.store.object(uploads.bucket, "o")


async def roll_back_deletion(bucket, record):
    """Store a tombstone on one voter, withdraw it, and repair that voter."""
    where, grave = await bucket.where(), buried(record, bucket.memory.clock.now())
    if record.is_null:
        grave = grave._replace(is_null=True, write_id=grave.changed, created=grave.changed)
    target, source = (bucket.replicas[number] for number in where.voters[:2])
    await target.take([PutObject(where.policy, where.hash, grave, authority=Authority.PEER)], 5)
    await target.take([WithdrawObject(where.policy, where.hash, grave.write_id, grave.changed)], 5)
    _, (copy,) = await source.read(reads.BUNDLE, where.policy, [where.hash])
    await copy_record(copy, where.policy, source, target, free_duty(bucket.memory.world.clock))


async def reclaim(bucket):
    await trio.sleep(2 * PARTS_GRACE_S)
    return (await settle_due(bucket.memory.world, bucket.store, bucket.replicas)).reclaimed


@each_kind
@pytest.mark.parametrize("history", ["plain", "versioned", "newer version", "lost record"])
async def test_a_wrong_proof_loses_nothing(autojump_clock, bucket, monkeypatch, kind, history):
    async def no_composites(*_):
        return []

    async def is_never_used(*_):
        return False

    versioned = Versioning.ENABLED if "version" in history else Versioning.OFF
    record = await store_object(bucket, kind, versioned)
    await roll_back_deletion(bucket, record)
    if history == "newer version":
        await bucket.put("o", SMALL, versioned)
    elif history == "lost record":
        await bucket.trash()
    with monkeypatch.context() as patch:
        patch.setattr(PartReclaimer, "composites_of", no_composites)
        patch.setattr(bucket.store, "all_copies", no_composites)
        patch.setattr(bucket.store.tiers, "_may_be_used", is_never_used)
        assert await reclaim(bucket) == 1
    assert await bucket.get("o", record.version_id) == DATA


@each_kind
@pytest.mark.parametrize("change", ["delete", "overwrite", "version", "outage", "move", "bucket"])
async def test_a_clients_deletion_bypasses_the_trash(autojump_clock, bucket, kind, change):
    store, versioned = bucket.store, Versioning.ENABLED if change == "version" else Versioning.OFF
    record = await store_object(bucket, kind, versioned)
    container = await bucket.container()
    await trio.sleep(PARTS_GRACE_S)  # so that its writer cannot send it again
    if change == "overwrite":
        await bucket.put("o", SMALL)
    elif change == "version":
        await bucket.put("o", SMALL, versioned)
        await store.delete_version(container, "o", record.version_id)
    else:
        await store.delete_object(container, "o")
    await trio.sleep(1)
    name = parts_of(container) if kind == "parts" else tier_of(container, COLD)
    hidden = await store.container(ACCOUNT, name)
    if change == "outage":
        (entry,) = await store.list_objects(hidden, Query())
        needed = store.records.writes.name(hidden, entry.name).voters if kind == "tier" else ()
        spare = next(n for n in (await bucket.where()).voters if n not in needed)
        bucket.replicas[spare].failed = "pulled"
    elif change == "move":
        await bucket.move("one")
    elif change == "bucket":
        await store.delete_container(ACCOUNT, CONTAINER)
    trashed = bucket.total("last_sequence")
    # The parts of a deleted bucket go with its hidden containers.
    assert await reclaim(bucket) == ((kind, change) != ("parts", "bucket"))
    assert bucket.total("last_sequence") == trashed
