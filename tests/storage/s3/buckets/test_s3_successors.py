"""Work for a deleted bucket never harms a later bucket of the same name, wherever it stalls."""

import inspect
from contextlib import suppress
from contextvars import ContextVar
from itertools import count
from random import Random

import pytest
import trio

from atoll.features import FixedFeatures
from storage.model.errors import ContainerMissingError, StoreError
from storage.model.features import BUCKET_IDS
from storage.model.listing import Query
from storage.model.reserved import hidden_of, parts_of
from storage.model.tiers import tiers_of
from storage.proxy.engine import Engine
from storage.reaper.parts import PartSweeper
from storage.s3.configuration import Configurations
from tests.storage.s3.bucket_steps import BUCKET, make_bucket, policy, set_policy
from tests.storage.s3.s3_harness import ApiError, s3_api

pytestmark = pytest.mark.slow

ACCOUNT = "AUTH_test"
POLICIES = ("1", "cold=1,class=GLACIER")
HERE = {"Bucket": BUCKET}
OLD_RULE = {"Action": "s3:GetObject"}
NEW_RULE = {"Action": "s3:GetObjectTagging", "Effect": "Deny"}
_is_watched = ContextVar("is_watched", default=False)


class Stall:
    """Stops one task, and those that it starts, before their n-th call of the engine."""

    def __init__(self, store, calls):
        self.reached, self.resume, self._left = trio.Event(), trio.Event(), calls
        for name, _ in inspect.getmembers(Engine, inspect.iscoroutinefunction):
            setattr(store, name, self._wrap(getattr(store, name)))

    def _wrap(self, method):
        async def call(*arguments, **options):
            if _is_watched.get():
                self._left -= 1
                if self._left < 0:
                    self.reached.set()
                    await self.resume.wait()
            return await method(*arguments, **options)

        return call

    async def run(self, work):
        _is_watched.set(True)
        with suppress(ApiError, StoreError):  # only what it destroys matters
            await work()
        self.reached.set()

    @property
    def has_stalled(self):
        return self._left < 0


def body_of(key):
    return Random(key).randbytes(2000)


async def begin(client, key, **options):
    upload = await client.call("CreateMultipartUpload", **HERE, Key=key, **options)
    return {**HERE, "Key": key, "UploadId": upload["UploadId"]}


async def send_part(client, upload):
    part = await client.call("UploadPart", **upload, PartNumber=1, Body=body_of(upload["Key"]))
    return {"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]}


async def complete(client, upload):
    parts = await send_part(client, upload)
    await client.call("CompleteMultipartUpload", **upload, MultipartUpload=parts)


async def fill_predecessor(client):
    """Create a bucket that may be deleted, with something in each hidden container."""
    await make_bucket(client)
    await set_policy(client, OLD_RULE)
    await send_part(client, await begin(client, "abandoned", StorageClass="GLACIER"))


async def sweep(s3):
    memory = s3.memory
    indexes = {number: device.index for number, device in memory.devices.items()}
    sweeper = PartSweeper(memory.world, memory.store, memory.placement, indexes, 3600)
    for _ in range(8):
        await sweeper.run_once()


async def store_objects(client):
    await set_policy(client, NEW_RULE)
    await complete(client, await begin(client, "parts"))
    await complete(client, await begin(client, "cold parts", StorageClass="GLACIER"))
    await client.call("PutObject", **HERE, Key="cold", Body=body_of("cold"), StorageClass="GLACIER")
    return ["parts", "cold parts", "cold"]


async def store_only_a_policy(client):
    await set_policy(client, NEW_RULE)
    return []


async def stored_policy(s3):
    """Return the bucket's policy as a process without a cache reads it."""
    bucket = await s3.memory.store.container(ACCOUNT, BUCKET)
    assert bucket is not None
    return await Configurations(s3.memory.store).get(bucket, "policy", bytes.decode)


async def race(work, api, fill, calls):
    """Replace the bucket while some work stalls; return whether it did stall."""
    async with s3_api(policies=POLICIES) as s3:
        client, store = s3.clients["test:tester"], s3.memory.store
        store.features = FixedFeatures([BUCKET_IDS])  # so that both buckets share the containers
        await fill_predecessor(client)
        if work != "DeleteBucket":
            await store.delete_container(ACCOUNT, BUCKET)  # as Swift does
        stall = Stall(store, calls)
        act = (lambda: sweep(s3)) if work == "sweeper" else (lambda: client.call(work, **HERE))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(stall.run, act)
            await stall.reached.wait()
            if work == "DeleteBucket" and calls == 0:
                stall.resume.set()  # it has not looked yet, so it may delete either bucket
                return True
            with suppress(StoreError):
                await store.delete_container(ACCOUNT, BUCKET)
            if api == "swift":
                await store.create_container(ACCOUNT, BUCKET, {})
            else:
                await make_bucket(client)
            keys = await fill(client)
            still_open = await begin(client, "open")
            stall.resume.set()
        await complete(client, still_open)
        for key in (*keys, "open"):
            stored = await client.call("GetObject", **HERE, Key=key)
            assert stored["Body"].read() == body_of(key), (calls, key)
        assert await stored_policy(s3) == policy(NEW_RULE), calls
    return stall.has_stalled


@pytest.mark.parametrize("fill", [store_objects, store_only_a_policy])
@pytest.mark.parametrize(
    ("work", "api"), [("DeleteBucket", "swift"), ("CreateBucket", "s3"), ("sweeper", "s3")]
)
@pytest.mark.sample(work=["DeleteBucket"], fill=[store_objects])
async def test_a_stalled_clean_up_spares_the_next_bucket(work, api, fill, autojump_clock):
    for calls in count():
        if not await race(work, api, fill, calls):
            break
    assert calls > 20


async def test_a_stalled_deletion_of_a_policy_spares_the_next_one(autojump_clock):
    for calls in count():
        async with s3_api() as s3:
            client = s3.clients["test:tester"]
            await make_bucket(client)
            await set_policy(client, OLD_RULE)
            stall = Stall(s3.memory.store, calls)
            async with trio.open_nursery() as nursery:
                nursery.start_soon(stall.run, lambda c=client: c.call("DeleteBucketPolicy", **HERE))
                await stall.reached.wait()
                is_removed = await stored_policy(s3) is None
                await set_policy(client, NEW_RULE)
                stall.resume.set()
            if is_removed:  # so the new policy came after the deletion
                assert await stored_policy(s3) == policy(NEW_RULE)
        if not stall.has_stalled:
            break


async def test_a_failed_creation_does_not_take_back_an_acknowledged_bucket(s3, tester, monkeypatch):
    store, counted = s3.memory.store, s3.memory.store.account

    async def too_many(account, **_):
        """Let another request get the bucket, just before the first finds too many."""
        record, counters = await counted(account) or (None, None)
        if record is None or await store.container(account, BUCKET) is None:
            return None
        monkeypatch.undo()
        await make_bucket(tester)
        await set_policy(tester, NEW_RULE)
        return record, counters._replace(rows=10**9)

    monkeypatch.setattr(store, "account", too_many)
    await make_bucket(tester)
    assert await stored_policy(s3) == policy(NEW_RULE)


async def test_a_new_bucket_does_not_inherit_a_policy(s3, tester):
    store = s3.memory.store
    await make_bucket(tester)
    await set_policy(tester, OLD_RULE)
    await store.delete_container(ACCOUNT, BUCKET)
    await store.create_container(ACCOUNT, BUCKET, {})
    bucket = await store.container(ACCOUNT, BUCKET)
    await Configurations(store).update(bucket, "policy", lambda document: document)
    assert await stored_policy(s3) is None


@pytest.mark.parametrize("work", ["DeleteBucket", "CreateBucket", "sweeper"])
async def test_nothing_of_a_deleted_bucket_stays(work):
    async with s3_api(policies=POLICIES) as s3:
        client, store = s3.clients["test:tester"], s3.memory.store
        await fill_predecessor(client)
        bucket = await store.container(ACCOUNT, BUCKET)
        hidden = (*hidden_of(bucket), tiers_of(bucket, store.policies)[1])
        for name in hidden:
            assert await store.list_objects(await store.container(ACCOUNT, name), Query(1))
        if work != "DeleteBucket":
            await store.delete_container(ACCOUNT, BUCKET)
        if work != "sweeper":
            await client.call(work, **HERE)
        if work != "DeleteBucket":
            await sweep(s3)
        assert [name for name in hidden if await store.container(ACCOUNT, name)] == []


@pytest.mark.parametrize("without", [(), (BUCKET_IDS,)])
async def test_a_container_from_swift_shares_nothing_with_its_predecessor(without):
    async with s3_api(policies=POLICIES) as s3:
        client, store = s3.clients["test:tester"], s3.memory.store
        store.features = FixedFeatures(without)
        await fill_predecessor(client)
        await send_part(client, await begin(client, "abandoned"))
        old = await store.container(ACCOUNT, BUCKET)
        await store.delete_container(ACCOUNT, BUCKET)
        store.features = FixedFeatures()
        await store.create_container(ACCOUNT, BUCKET, {}, 1)
        new = await store.container(ACCOUNT, BUCKET)
        assert (await store.counters(new)).size_bytes == 0

        keys = await store_objects(client)
        assert (await store.container(ACCOUNT, parts_of(new))).policy == 1
        with pytest.raises(ContainerMissingError):
            await Configurations(store).put(old, "policy", b"late")
        with pytest.raises(ContainerMissingError):
            await Configurations(store).delete(old, "policy")
        await sweep(s3)
        assert await stored_policy(s3) == policy(NEW_RULE)
        for key in keys:
            assert (await client.call("GetObject", **HERE, Key=key))["Body"].read() == body_of(key)


async def test_a_bucket_from_before_the_upgrade_keeps_its_hidden_containers():
    async with s3_api(policies=POLICIES) as s3:
        client, store = s3.clients["test:tester"], s3.memory.store
        store.features = FixedFeatures([BUCKET_IDS])
        await make_bucket(client)
        keys, still_open = await store_objects(client), await begin(client, "open")
        store.features = FixedFeatures()
        await store.create_container(ACCOUNT, BUCKET, {"x-container-meta-again": "yes"})
        await sweep(s3)
        await complete(client, still_open)
        assert await stored_policy(s3) == policy(NEW_RULE)
        for key in (*keys, "open"):
            assert (await client.call("GetObject", **HERE, Key=key))["Body"].read() == body_of(key)


@pytest.mark.parametrize("is_swept_first", [False, True])
@pytest.mark.parametrize(("had_ids", "has_ids"), [(False, False), (False, True), (True, True)])
async def test_a_bucket_whose_record_was_lost_returns_whole(had_ids, has_ids, is_swept_first):
    async with s3_api(policies=POLICIES) as s3:
        client, store = s3.clients["test:tester"], s3.memory.store
        store.features = FixedFeatures([] if had_ids else [BUCKET_IDS])
        await make_bucket(client)
        keys = await store_objects(client)
        with s3.memory.devices[0].index.batch() as batch:  # as a salvage may leave it
            batch.delete("containers", store.hasher(ACCOUNT, BUCKET))
        assert await store.container(ACCOUNT, BUCKET) is None
        store.features = FixedFeatures([] if has_ids else [BUCKET_IDS])
        if is_swept_first:
            await sweep(s3)
        await make_bucket(client)
        await sweep(s3)
        for key in keys:
            assert (await client.call("GetObject", **HERE, Key=key))["Body"].read() == body_of(key)
