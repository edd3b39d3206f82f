"""A bucket of a deleted account keeps its hidden containers for as long as it exists."""

import pytest
import trio

from storage.model.errors import LockedError
from storage.model.reserved import configuration_of
from storage.reaper import reaper
from storage.s3.configuration import Configurations
from tests.storage.proxy.multipart.multipart_env import ACCOUNT, BUCKET, multipart_env
from tests.storage.proxy.test_transitions import sweep


@pytest.mark.parametrize("page", [1, 1000])
async def test_a_bucket_that_outlives_its_account_keeps_its_policy(
    autojump_clock, monkeypatch, page
):
    monkeypatch.setattr(reaper, "PAGE", page)
    async with multipart_env() as env:
        upload = await env.begin("o")
        await env.complete(upload, [await env.part(upload, 1, b"data")])
        await Configurations(env.store).put(env.bucket, "policy", b"deny")
        await env.store.delete_account(ACCOUNT)
        collect = env.store.collector.collect

        async def refuse_locked(candidates, proof):
            if getattr(candidates[0], "name", "") == "o":
                raise LockedError("o")
            return await collect(candidates, proof)

        async def reap():
            for _ in range(3):
                await reaper.reap(env.store, [env.memory.devices[0].index])
                await trio.sleep(1)

        env.store.collector.collect = refuse_locked
        await reap()
        assert await env.names(configuration_of(env.bucket))
        env.store.collector.collect = collect
        await reap()
        assert await env.store.container(ACCOUNT, BUCKET) is None
        await sweep(env.memory)
        assert not await env.names(configuration_of(env.bucket))
