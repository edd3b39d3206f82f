"""The trash with missing files, coded objects and buckets that are moving."""

import pytest
import trio

from storage.model.row import STORAGE_CLASS
from storage.model.tiers import tier_object_of
from storage.model.trash import inferred, walk_trash
from storage.proxy.engine import Attributes, BytesBody, Versioning
from tests.storage.pauses import paused
from tests.storage.proxy import test_restores
from tests.storage.proxy.moving_env import ACCOUNT
from tests.storage.proxy.test_restores import CODED, DATA, ONE, SMALL

bucket, policy = test_restores.bucket, test_restores.policy


@pytest.mark.parametrize("policy", [ONE])
async def test_a_version_stays_restorable_while_its_file_is_missing(autojump_clock, bucket):
    record, container = await bucket.put("o", DATA, Versioning.ENABLED), await bucket.container()
    await bucket.store.delete_version(container, "o", record.version_id, marked=inferred(None))
    (holder,) = (await bucket.where()).voters
    path, _ = bucket.memory.devices[holder].payloads.locate(record.payload_id)
    with pytest.MonkeyPatch.context() as patch:
        patch.delitem(bucket.memory.disk.files, path)
        await bucket.review()
    assert (await bucket.review(), await bucket.get("o")) == (1, DATA)


@pytest.mark.parametrize("policy", [CODED])
async def test_a_coded_object_expires_from_the_trash(autojump_clock, bucket):
    await bucket.put("o", DATA)
    await bucket.trash()
    await trio.sleep(100)
    for device in bucket.memory.devices.values():
        device.writer.expiry.age_s = 60
        device.writer.expiry.step()
        assert not list(walk_trash(device.index.snapshot()))
    assert not bucket.unnamed()


async def test_an_object_that_has_just_moved_is_restored(autojump_clock, bucket):
    await bucket.put("o", DATA)
    await bucket.order("one")
    async with paused(bucket.mover().run_once, bucket.store.migration, "carry", after=True):
        moved = (await bucket.container()).moved
        await bucket.trash(bucket.store.records.writes.name(moved, "o"))
        assert await bucket.review() == 1
    assert await bucket.get("o") == DATA


async def test_a_tier_object_that_was_written_during_a_move_is_kept(autojump_clock, bucket):
    await bucket.put("o", SMALL)
    await bucket.order("one")
    async with paused(bucket.mover().run_once, bucket.store.migration, "carry", after=True):
        container, cold = await bucket.container(), Attributes("", {}, {STORAGE_CLASS: "GLACIER"})
        record = await bucket.store.put_object(container, "o", cold, BytesBody(DATA))
        assert not await bucket.store.tiers.reclaim(ACCOUNT, tier_object_of(record))
    assert await bucket.get("o") == DATA
