"""The collector deletes only proven writes, and only inferred deletions use the trash."""

from unittest.mock import AsyncMock

import pytest

from atoll.features import FixedFeatures
from storage.model.features import TRASH
from storage.model.reserved import parts_of
from storage.model.trash import walk_trash
from storage.proxy.garbage import DeviceFragments
from storage.proxy.hidden_containers import purge_bucket
from storage.reaper.parts import PartSweeper
from storage.reaper.reaper import reap
from storage.writer.client import DeviceUnavailableError
from tests.storage.proxy.erasure.erasure_env import coded, some_bytes
from tests.storage.proxy.multipart.multipart_env import ACCOUNT, BUCKET, multipart_env
from tests.storage.reaper.test_part_sweeper import AGE_S, WAIT_S, fill, later, settle, sweep
from tests.storage.reconstructor.reconstruction import RESENT_S_MAX, Keeper

DATA = some_bytes(5000)


async def proven():
    return True


def enable_trash(memory):
    for device in memory.devices.values():
        device.writer.trash.is_enabled = True


def trashed(memory):
    entries = []
    for device in memory.devices.values():
        with device.index.snapshot() as snapshot:
            entries += walk_trash(snapshot)
    return entries


async def test_only_proven_and_unchanged_writes_are_deleted(autojump_clock):
    async with coded() as env:
        store, names = env.memory.store, ["garbage", "needed", "replaced"]
        for name in names:
            await env.put(name, b"old")
        candidates = await store.collector.identify(env.container, names)
        await env.put("replaced", b"new")
        assert (
            await store.collector.collect(candidates, AsyncMock(return_value=[True, False, True]))
            == 1
        )
        assert await store.object(env.container, "garbage") is None
        assert [await env.get(name) for name in names[1:]] == [b"old", b"new"]


@pytest.mark.parametrize("is_upgraded", [False, True])
async def test_a_failed_device_does_not_keep_the_others_from_deleting(autojump_clock, is_upgraded):
    async with coded() as env:
        memory, record = env.memory, await env.put("o", DATA)
        enable_trash(memory)
        memory.store.features = FixedFeatures([] if is_upgraded else [TRASH])
        write = env.container.policy, env.prefix("o")[2:], record.write_id
        candidates = [DeviceFragments(device.replica, *write) for device in memory.devices.values()]
        memory.devices[0].replica.failed = "pulled"
        with pytest.raises(DeviceUnavailableError):
            await memory.store.collector.collect(candidates, proven)
        assert list(env.held("o", record.write_id)) == [0]
        assert len(trashed(memory)) == 5 * is_upgraded


@pytest.mark.parametrize("is_inferred", [False, True])
async def test_fragments_go_where_their_record_went(autojump_clock, is_inferred):
    async with coded() as env:
        store, record = env.memory.store, await env.put("o", DATA)
        enable_trash(env.memory)
        if is_inferred:
            await store.collector.collect(
                await store.collector.identify(env.container, ["o"]), proven
            )
        else:
            await store.delete_object(env.container, "o")
        later(env, RESENT_S_MAX)
        await Keeper(env).settle()
        assert not env.held("o", record.write_id)
        assert len(env.archives(record.write_id)) == 6 * is_inferred


@pytest.mark.parametrize("end", ["abort", "deletion", "sweep", "purge", "account"])
async def test_only_the_parts_that_a_client_deletes_bypass_the_trash(autojump_clock, end):
    async with multipart_env() as env:
        enable_trash(env.memory)
        store, (upload, parts) = env.store, await fill(env)
        if end == "abort":
            await env.multipart.abort(env.bucket, "k", upload.id)
        elif end == "purge":
            await store.delete_container(ACCOUNT, BUCKET)
            await purge_bucket(store, env.bucket)
        elif end == "account":
            await env.complete(upload, parts)
            await store.delete_account(ACCOUNT)
            for _ in range(2):  # the second round deletes the bucket
                await reap(store, [env.memory.devices[0].index])
            await sweep(env)
        else:
            await env.complete(upload, parts)
            await store.delete_object(env.bucket, "k")
            later(env, AGE_S + 1)
            await (settle if end == "deletion" else sweep)(env)
        assert not await env.part_names()
        kept = [entry.record.container for entry in trashed(env.memory)]
        assert kept.count(parts_of(env.bucket)) == (0 if end in ("abort", "deletion") else 2)


async def test_parts_whose_object_was_briefly_invisible_stay(autojump_clock, monkeypatch):
    async with multipart_env() as env:
        await env.complete(*await fill(env))
        later(env, AGE_S + 1)
        indexes = {0: env.memory.devices[0].index}
        sweeper = PartSweeper(env.memory.world, env.store, env.placement, indexes, AGE_S)
        with monkeypatch.context() as patch:
            patch.setattr(sweeper._reclaimer, "composites_of", blind := AsyncMock(return_value=[]))
            patch.setattr(env.store, "all_copies", blind)
            for _ in range(8):
                await sweeper.run_once()
        assert blind.called
        later(env, WAIT_S + 1)
        await sweeper.run_once()
        assert len(await env.part_names()) == 2


async def test_the_sweeper_does_not_overtake_a_clients_deletion(autojump_clock):
    async with multipart_env() as env:
        enable_trash(env.memory)
        await env.complete(*await fill(env))
        later(env, AGE_S + 1)
        await env.store.delete_object(env.bucket, "k")
        indexes = {0: env.memory.devices[0].index}
        sweeper = PartSweeper(env.memory.world, env.store, env.placement, indexes, AGE_S)
        for _ in range(60):
            await sweeper.run_once()
            await settle(env)
            later(env, 30)
        assert not await env.part_names()
        assert not trashed(env.memory)
