"""Restores from the trash that meet failing devices, moves and unusual entries."""

from copy import copy
from itertools import count
from pathlib import Path
from unittest.mock import Mock

import pytest
import trio

from atoll.features import FixedFeatures
from atoll.world import DiskError
from storage.model.container import VERSIONING
from storage.model.errors import UnavailableError
from storage.model.features import TRASH
from storage.model.mutation import Authority, PutObject
from storage.model.trash import TrashEntry, inferred
from storage.placement.voters import Placement
from storage.proxy.engine import Versioning
from tests.distinct import distinct_bytes
from tests.storage.memory_store import build_ring
from tests.storage.pauses import paused
from tests.storage.proxy import test_restores
from tests.storage.proxy.moving_env import ACCOUNT, CONTAINER
from tests.storage.proxy.test_restores import CODED, DATA, ONE, SMALL, THREE
from tests.storage.replicator.test_handoff_return import rot

bucket, policy = test_restores.bucket, test_restores.policy


async def trash_on_one_voter(bucket):
    """Delete an object so that only one device keeps it in its trash; return that device."""
    holder, *others = (bucket.memory.devices[n] for n in (await bucket.where()).voters)
    for device in others:
        device.writer.trash.is_enabled = False
    await bucket.trash()
    return holder


async def reap_version(bucket):
    """Store a version, and delete it as if its account had been deleted."""
    record, container = await bucket.put("o", SMALL, Versioning.ENABLED), await bucket.container()
    await bucket.store.delete_version(container, "o", record.version_id, marked=inferred(None))
    await trio.sleep(1)
    return record


async def test_the_last_file_is_copied_to_the_other_voters(autojump_clock, bucket):
    await bucket.put("o", DATA)
    holder = await trash_on_one_voter(bucket)
    assert await bucket.review() == 1
    holder.replica.failed = "pulled"
    assert (await bucket.get("o"), bucket.unnamed()) == (DATA, set())


@pytest.mark.parametrize("policy", [CODED])
async def test_the_last_record_of_a_coded_object_is_copied_to_its_voters(autojump_clock, bucket):
    await bucket.put("o", DATA)
    holder, *others = (await bucket.where()).voters
    for number in others:
        bucket.memory.devices[number].writer.trash.is_enabled = False
    await bucket.trash(fragments=False)
    assert await bucket.review() == 1
    bucket.replicas[holder].failed = "pulled"
    assert await bucket.get("o") == DATA


async def test_a_damaged_file_is_not_copied_to_the_other_voters(autojump_clock, bucket):
    record = await bucket.put("o", DATA)
    holder = await trash_on_one_voter(bucket)
    path, offset = holder.payloads.locate(record.payload_id)
    bucket.memory.disk.files[path].written[offset + 5] ^= 1
    await bucket.review()
    assert bucket.left_in("three") == [f"device {holder.number}: o"]


@pytest.mark.parametrize("policy", [THREE, CODED])
async def test_a_read_whose_restore_fails_does_not_report_a_missing_object(autojump_clock, bucket):
    async def read():
        with pytest.raises(UnavailableError, match="cannot restore"):
            await bucket.get("o")

    await bucket.put("o", DATA)
    await bucket.trash()
    async with paused(read, bucket.store.trash, "_send"):
        for replica in bucket.replicas:
            replica.failed = "pulled"
    for replica in bucket.replicas:
        replica.failed = None
    assert await bucket.get("o") == DATA


async def test_a_version_returns_to_voters_that_have_only_its_tombstone(autojump_clock, bucket):
    holder, *others = (await bucket.where()).voters
    for number in others:
        bucket.memory.devices[number].writer.trash.is_enabled = False
    await reap_version(bucket)
    assert await bucket.review() == 1
    bucket.replicas[holder].failed = "pulled"
    assert await bucket.get("o") == SMALL


@pytest.mark.parametrize("is_reaped", [False, True])
async def test_a_damaged_copy_in_the_trash_is_replaced(autojump_clock, bucket, is_reaped):
    if is_reaped:
        record = await reap_version(bucket)
    else:
        record = await bucket.put("o", SMALL)
        await bucket.trash()
    *damaged, intact = (await bucket.where()).voters
    for number in damaged:
        rot(bucket.memory, number, record.payload_id)
    restores = [await bucket.reviewer().run_once() for _ in range(3)]
    assert (await bucket.get("o"), restores) == (SMALL, [1, 0, 0])
    bucket.replicas[intact].failed = "pulled"
    assert await bucket.get("o") == SMALL


@pytest.mark.parametrize("policy", [ONE, THREE])
@pytest.mark.parametrize("is_reaped", [False, True])
async def test_a_restore_is_repeated_after_a_read_error(autojump_clock, bucket, is_reaped):
    if is_reaped:
        await reap_version(bucket)
    else:
        await bucket.put("o", SMALL)
        await bucket.trash()
    with pytest.MonkeyPatch.context() as patch:
        error = DiskError("read", Path("pack"), "input/output error")
        patch.setattr("storage.object.trash_server.read_inline", Mock(side_effect=error))
        await bucket.review()
    await bucket.review()
    assert await bucket.get("o") == SMALL


async def test_a_review_ends_although_voters_keep_the_tombstone(
    autojump_clock, bucket, monkeypatch
):
    """Their tombstone spreads, and puts the version into the trash again."""
    await reap_version(bucket)
    holder, send, attempts = (await bucket.where()).voters[0], bucket.store.trash._send, count()

    async def reach_one_voter(groups):
        assert next(attempts) < 100
        return await send([group for group in groups if group[0] == holder])

    with monkeypatch.context() as patch:
        patch.setattr(bucket.store.trash, "_send", reach_one_voter)
        reviewer = bucket.reviewer()
        await reviewer.run_whole()
    assert "deleted again" in reviewer.failures[holder]
    await bucket.review()
    assert await bucket.get("o") == SMALL


async def test_a_restore_from_the_old_policy_is_no_failure(autojump_clock, bucket):
    await bucket.put("o", DATA)
    await bucket.trash()
    await bucket.move("one")
    reviewer = bucket.reviewer()
    assert await reviewer.run_whole()
    assert (await bucket.get("o"), reviewer.failures) == (DATA, {})


async def test_a_review_ends_although_the_new_policy_is_full(autojump_clock, bucket, monkeypatch):
    await bucket.put("o", DATA)
    await bucket.trash()
    await bucket.move("one")
    (voter,) = (await bucket.where()).voters
    writer = bucket.memory.devices[voter].writer
    review, attempts = bucket.store.trash.review, count()

    async def counted(entry):
        assert next(attempts) < 200, reviewer.failures
        return await review(entry)

    with monkeypatch.context() as patch:
        patch.setattr(bucket.store.trash, "review", counted)
        patch.setattr(writer, "_reserve_bytes", 1 << 60)
        reviewer = bucket.reviewer()
        await reviewer.run_whole()
    assert reviewer.failures


async def test_more_versions_than_fit_a_page_return(autojump_clock, bucket, monkeypatch):
    for module in ("storage.model.trash", "storage.proxy.trash.restorer"):
        monkeypatch.setattr(f"{module}.PAGE", 2)
    await bucket.store.update_container(ACCOUNT, CONTAINER, {VERSIONING: "Enabled"})
    bodies = [distinct_bytes(100, n) for n in range(5)]
    records = [await bucket.put("o", body, Versioning.ENABLED) for body in bodies]
    await bucket.trash()
    assert await bucket.get("o") == bodies[-1]
    assert [await bucket.get("o", record.version_id) for record in records] == bodies


async def test_a_review_follows_an_object_to_its_parts_and_their_tier(autojump_clock, bucket):
    await bucket.fill()
    await bucket.purge()
    await bucket.trash(await bucket.where("parts"))
    assert await bucket.review()
    assert (bucket.total("size_bytes"), await bucket.get("parts")) == (0, DATA + SMALL)


async def test_a_node_restores_nothing_until_it_knows_of_the_feature(autojump_clock, bucket):
    await bucket.put("o", DATA)
    await bucket.trash()
    bucket.store.features = FixedFeatures(without=[TRASH])
    assert not await bucket.review()
    assert not await bucket.store.trash.restore_name((await bucket.where()).hash)
    bucket.store.features = FixedFeatures()
    assert await bucket.get("o") == DATA


async def test_a_review_continues_after_a_file_without_a_record(autojump_clock, bucket):
    leftover = TrashEntry(b"leftover", (await bucket.where()).prefix, b"leftover", 0)
    for device in bucket.memory.devices.values():
        device.writer.transact(lambda txn: txn.trash.add(txn.batch, leftover))
    await bucket.put("o", DATA)
    await bucket.trash()
    assert (await bucket.review(), await bucket.get("o")) == (1, DATA)


@pytest.mark.parametrize("policy", [CODED])
async def test_fragments_stay_in_the_trash_if_their_bucket_is_gone(autojump_clock, bucket):
    record, where = await bucket.put("o", DATA), await bucket.where()
    await bucket.trash(records=False)
    await bucket.store.delete_object(await bucket.container(), "o")
    await bucket.store.delete_container(ACCOUNT, CONTAINER)
    now = bucket.memory.clock.now()
    late = record._replace(created=now, changed=now)
    for number in where.voters:
        put = PutObject(CODED, where.hash, late, authority=Authority.PEER)
        await bucket.replicas[number].take([put], 5)
    assert not await bucket.review()
    await bucket.store.create_container(ACCOUNT, CONTAINER, {}, CODED)
    assert (await bucket.review(), await bucket.get("o")) == (0, None)


@pytest.mark.parametrize("policy", [CODED])
async def test_a_node_that_lacks_a_policy_leaves_its_fragments_for_later(autojump_clock, bucket):
    await bucket.put("o", DATA)
    await bucket.trash(records=False)
    placement, ring = bucket.memory.placement, build_ring(4, 3)
    complete = copy(placement)
    placement.adopt(Placement(ring, ring, {THREE: ring}))
    assert not await bucket.review()
    placement.adopt(complete)
    assert (await bucket.review(), await bucket.get("o")) == (1, DATA)


@pytest.mark.parametrize("policy", [CODED])
async def test_an_inline_payload_needs_no_fragments(autojump_clock, bucket):
    record = await bucket.put("o", SMALL)
    evidence = bucket.store.trash._evidence
    assert await evidence.find_lost(CODED, (await bucket.where()).hash, record.payload_id) is None
