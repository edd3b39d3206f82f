"""The search for unused parts, while their object or bucket changes."""

from functools import partial

import pytest

from storage.model.errors import UnavailableError
from storage.proxy.engine import Attributes
from storage.proxy.hidden_containers import purge_bucket
from storage.proxy.manifest import Manifest
from storage.proxy.multipart.errors import NoSuchUploadError
from storage.proxy.multipart.part_reclaim import PartReclaimer
from tests.storage.memory_store import BytesBody
from tests.storage.pauses import paused
from tests.storage.proxy.multipart.multipart_env import ACCOUNT, BUCKET, PART, multipart_env
from tests.storage.proxy.multipart.test_segments import segment_of


@pytest.fixture
async def env(autojump_clock):
    async with multipart_env() as env:
        env.upload = await env.begin("k")
        env.parts = [await env.part(env.upload, 1, b"data")]
        yield env


async def reclaim(env):
    return await PartReclaimer(env.store).reclaim(ACCOUNT, BUCKET, "k", env.upload.id)


async def put_manifest(env, manifest, attributes=PART):
    await env.store.put_composite(
        env.bucket, "k", attributes, manifest.pack(), size_bytes=manifest.size_bytes, etag="e"
    )


async def test_parts_go_if_their_manifest_is_overwritten_while_it_is_read(env, autojump_clock):
    await env.complete(env.upload, env.parts)
    async with paused(partial(reclaim, env), env.store, "manifest"):
        await env.store.put_object(env.bucket, "k", PART, BytesBody(b"plain"))
    assert await env.part_names() == []
    assert await env.get("k") == b"plain"


@pytest.mark.parametrize("may_return", [False, True])
async def test_parts_stay_if_a_late_completion_replaces_the_manifest_while_it_is_read(
    env, may_return, autojump_clock
):
    async def release():
        with pytest.raises(UnavailableError):
            await PartReclaimer(env.store).release(
                ACCOUNT, BUCKET, "k", env.upload.id, may_return=may_return
            )

    await env.complete(env.upload, env.parts)
    record = await env.store.object(env.bucket, "k")
    async with env.store.open_stored(env.bucket, record) as payload:  # bypasses the cache
        manifest = Manifest.unpack(payload.whole)
    async with paused(release, env.store, "manifest"):
        await put_manifest(env, manifest, Attributes("", {}, record.system))
    assert await env.get("k") == b"data"


async def test_a_static_large_object_does_not_keep_its_predecessors_parts(env, autojump_clock):
    await env.complete(env.upload, env.parts)
    segment = await env.store.put_object(env.bucket, "segment", PART, BytesBody(b"swift"))
    await put_manifest(env, Manifest([segment_of(1, segment)._replace(container=BUCKET)]))
    assert await reclaim(env) == 1
    assert await env.get("k") == b"swift"


async def test_the_parts_of_a_missing_bucket_are_left_to_the_sweeper(env, autojump_clock):
    await env.store.delete_container(ACCOUNT, BUCKET)
    assert await reclaim(env) == 0
    assert len(await env.part_names()) == 1


async def test_a_part_is_refused_if_its_bucket_is_purged_before_the_answer(env, autojump_clock):
    async def upload_part():
        with pytest.raises(NoSuchUploadError):
            await env.part(env.upload, 2, b"late")

    async with paused(upload_part, env.multipart._parts, "put", after=True):
        await env.store.delete_container(ACCOUNT, BUCKET)
        await purge_bucket(env.store, env.bucket)
    assert await env.part_names() == []
