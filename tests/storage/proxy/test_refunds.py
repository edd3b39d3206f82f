"""The parts and tier objects of a replaced object stop counting at once, but stay readable."""

from contextlib import asynccontextmanager
from unittest.mock import AsyncMock

import pytest
import trio

from atoll.concurrency import gather
from atoll.features import FixedFeatures
from storage.model.errors import OutcomeUnknownError, QuotaExceededError, UnavailableError
from storage.model.features import REFUNDS
from storage.model.quotas import ACCOUNT_BYTES, CONTAINER_BYTES
from storage.model.refunds import refund_of
from storage.model.row import STORAGE_CLASS
from storage.placement.epochs import Epochs
from storage.proxy.engine import Attributes, Versioning
from storage.proxy.registers.reachable import for_reader
from storage.replica import reads
from storage.replica.interface import ReplicaFailedError
from storage.updater.refunds import RefundDuty
from tests.distinct import distinct_bytes
from tests.storage.memory_store import BytesBody
from tests.storage.proxy.multipart.multipart_env import ACCOUNT, BUCKET, PART, multipart_env

DATA = distinct_bytes(3000)
COLD = Attributes("", {}, {STORAGE_CLASS: "GLACIER"})


@asynccontextmanager
async def limited(quota=CONTAINER_BYTES, limit=4000, devices=1, **options):
    policies = (str(devices), f"cold={devices},class=GLACIER")
    async with multipart_env(
        devices=devices, replicas=devices, policies=policies, **options
    ) as env:
        if quota == CONTAINER_BYTES:
            await env.store.update_container(ACCOUNT, BUCKET, {quota: str(limit)})
        else:
            await env.store.update_account(ACCOUNT, {quota: str(limit)})
        env.bucket = await env.store.container(ACCOUNT, BUCKET)
        yield env


async def put(env, key="k", attributes=PART, data=DATA, **options):
    return await env.store.put_object(env.bucket, key, attributes, BytesBody(data), **options)


async def parts(env, key="k", attributes=PART, **options):
    upload = await env.multipart.create(env.bucket, key, attributes)
    done = [await env.part(upload, 1, DATA[:2000]), await env.part(upload, 2, DATA[2000:])]
    return await env.complete(upload, done, **options)


async def cold_parts(env):
    await parts(env, attributes=COLD)


async def cold(env):
    await put(env, attributes=COLD)


async def used(env):
    return (await env.store.counters(env.bucket)).size_bytes


def replicas(env):
    return [device.replica for device in env.memory.devices.values()]


async def notes(env):
    return [note for one in replicas(env) for note in await one.read(reads.REFUNDS, b"", b"", 99)]


@pytest.mark.parametrize("first", ["bucket", "account", CONTAINER_BYTES, ACCOUNT_BYTES, "keeper"])
@pytest.mark.parametrize(
    ("store", "overwrites", "by_id"),
    [(parts, False, True), (parts, True, False), (cold_parts, True, True), (cold, False, True)],
)
async def test_whoever_looks_first_sees_no_bytes(first, store, overwrites, by_id, autojump_clock):
    async with limited(first if first == ACCOUNT_BYTES else CONTAINER_BYTES, by_id=by_id) as env:
        await store(env)
        with pytest.raises(QuotaExceededError):
            await put(env, "more")
        record, opened = await env.store.get_object(env.bucket, "k")
        async with opened as payload:
            await (put(env, data=b"") if overwrites else env.store.delete_object(env.bucket, "k"))
            if first == "bucket":
                assert await used(env) == 0
            elif first == "account":
                assert (await env.store.account(ACCOUNT))[1].size_bytes == 0
            elif first == "keeper":
                await RefundDuty(env.store, replicas(env), Epochs()).run_once()
                assert (await env.store.containers.counters(env.bucket)).size_bytes == 0
            await put(env, "more")
            assert b"".join([bytes(one) async for one in payload.read(0, len(DATA))]) == DATA
        assert await notes(env) == []
        if record.parts:
            assert await env.multipart.reclaim_parts(ACCOUNT, BUCKET, "k", record.parts) == 2
        assert await used(env) == len(DATA)


async def test_a_version_counts_until_it_is_deleted_for_good(autojump_clock):
    async with limited(limit=6000, devices=3) as env:
        versions = [await parts(env, versioned=Versioning.ENABLED) for _ in range(2)]
        await env.store.delete_object(env.bucket, "k", versioned=Versioning.ENABLED)
        for left in (6000, 3000):
            assert await used(env) == left
            await env.store.delete_version(env.bucket, "k", versions.pop().write_id)
        assert await used(env) == 0


@pytest.mark.parametrize("store", [parts, cold])
async def test_a_deletion_that_did_not_take_effect_refunds_nothing(store, autojump_clock):
    async with limited() as env:
        await store(env)
        record = await env.store.object(env.bucket, "k")
        await env.store.refunds.settle(refund_of(b"", record, env.store.clock.now()), [0])
        assert await used(env) == len(DATA)


async def test_an_object_that_is_deleted_before_its_completion_ends(autojump_clock, monkeypatch):
    async with limited() as env:
        finish = env.multipart._finish

        async def delete_first(*arguments):
            await env.store.delete_object(env.bucket, "k")
            assert await used(env) == len(DATA)  # the upload could still be completed again
            return await finish(*arguments)

        monkeypatch.setattr(env.multipart, "_finish", delete_first)
        await parts(env)
        assert await used(env) == 0


@pytest.mark.parametrize("fault", ["slow", "failing", "silent"])
async def test_a_store_that_cannot_tell_asks_for_a_retry(fault, autojump_clock, monkeypatch):
    async with limited() as env:
        await parts(env)
        await env.store.delete_object(env.bucket, "k")
        replica = replicas(env)[0]
        read = type(replica).read

        async def fail(*_):
            await trio.sleep(3600 if fault == "slow" else 0)
            raise OutcomeUnknownError("lost")

        def read_no_notes(self, what, *arguments):
            if what is reads.REFUNDS:
                raise ReplicaFailedError(0, "is silent")
            return read(self, what, *arguments)

        if fault == "silent":
            monkeypatch.setattr(type(replica), "read", read_no_notes)
        else:
            monkeypatch.setattr(env.store.refunds, "settle", fail)
        with trio.fail_after(30):
            assert await used(env) == len(DATA)
            with pytest.raises(UnavailableError):
                await put(env)
        monkeypatch.undo()
        await put(env)


async def test_many_readers_settle_many_pages_at_once(autojump_clock, monkeypatch):
    monkeypatch.setattr("storage.proxy.objects.refunds.PAGE", 2)
    monkeypatch.setattr("storage.proxy.objects.refunds._PARTS_PAGE", 1)
    async with limited(limit=10**6, devices=3) as env:
        for key in "abcdef":
            await parts(env, key)
        await env.store.delete_objects(env.bucket, "abcde")
        assert await gather(used, [env] * 3) == [len(DATA)] * 3


async def test_no_part_is_amended_before_the_upgrade_is_finished(autojump_clock):
    async with limited() as env:
        env.store.features = FixedFeatures([REFUNDS])
        await parts(env)
        await env.store.delete_object(env.bucket, "k")
        await RefundDuty(env.store, replicas(env), Epochs()).run_once()
        assert (await used(env), await notes(env)) == (len(DATA), [])


async def test_a_reader_refunds_nothing_without_a_majority(autojump_clock, monkeypatch):
    async with multipart_env(policies=("1,available", "cold=1,class=GLACIER")) as env:
        await cold(env)
        await env.store.delete_object(env.bucket, "k")
        no_majority = AsyncMock(side_effect=UnavailableError("only a minority answers"))
        monkeypatch.setattr(env.store.records.registers, "version", no_majority)
        for_reader.set(True)
        assert await used(env) == len(DATA)
        assert for_reader.get()
