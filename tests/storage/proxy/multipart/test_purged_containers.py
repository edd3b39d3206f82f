"""Requests that find a hidden container gone, or the uploads of an earlier bucket in it."""

import pytest

from storage.model.errors import ContainerMissingError
from storage.model.reserved import hidden_of, parts_of, uploads_of
from storage.proxy.multipart.errors import NoSuchUploadError
from storage.proxy.multipart.uploads import UploadQuery, Uploads
from tests.distinct import distinct_bytes
from tests.storage.pauses import paused
from tests.storage.proxy.multipart.multipart_env import ACCOUNT, BUCKET, multipart_env

OLD, NEW = distinct_bytes(100, "old"), distinct_bytes(100, "new")


@pytest.fixture
async def env(autojump_clock):
    async with multipart_env() as made:
        yield made


async def purge(env):
    """Delete the bucket and its hidden containers, and create the bucket again."""
    await env.store.delete_container(ACCOUNT, BUCKET)
    for name in hidden_of(env.bucket):
        if container := await env.store.container(ACCOUNT, name):
            await env.store.delete_objects(container, await env.names(name))
            await env.store.delete_container(ACCOUNT, name)
    await env.store.create_container(ACCOUNT, BUCKET, {})


async def test_an_upload_survives_the_late_deletion_of_its_empty_container_of_parts(
    env, autojump_clock
):
    upload = await env.begin("k")
    await env.store.delete_container(ACCOUNT, parts_of(env.bucket))
    await env.complete(upload, [await env.part(upload, 1, NEW)])
    assert await env.get("k") == NEW


async def test_a_late_part_does_not_bring_back_the_container_of_a_deleted_bucket(
    env, autojump_clock
):
    upload = await env.begin("k")
    await purge(env)
    with pytest.raises(ContainerMissingError):
        await env.part(upload, 1, OLD)
    assert await env.store.container(ACCOUNT, parts_of(env.bucket)) is None


async def test_an_upload_is_not_acknowledged_if_its_container_has_just_been_deleted(
    env, autojump_clock
):
    async def begin():
        with pytest.raises(ContainerMissingError):
            await env.begin("k")

    async with paused(begin, Uploads, "create"):
        await env.store.delete_container(ACCOUNT, uploads_of(env.bucket))
    upload = await env.begin("k")
    assert await env.upload_names() == [upload.name]


@pytest.mark.parametrize(("request_name", "step"), [("abort", "delete"), ("complete", "prepare")])
async def test_a_stalled_request_spares_the_upload_of_a_new_bucket(
    env, autojump_clock, request_name, step
):
    old_bucket, old = env.bucket, await env.begin("k")
    old_part = await env.part(old, 1, OLD)

    async def stalled():
        if request_name == "abort":
            await env.multipart.abort(old_bucket, "k", old.id)
        else:
            with pytest.raises(NoSuchUploadError):
                await env.multipart.complete(old_bucket, "k", old.id, [old_part])

    async with paused(stalled, Uploads, step):
        await purge(env)
        env.bucket = await env.store.container(ACCOUNT, BUCKET)
        new = await env.begin("k")
        new_part = await env.part(new, 1, NEW)
    assert await env.get("k") is None
    await env.complete(new, [new_part])
    assert await env.get("k") == NEW


async def test_a_shared_container_lists_only_the_uploads_of_the_present_bucket():
    async with multipart_env(by_id=False) as env:
        await env.begin("old")
        await env.store.delete_container(ACCOUNT, BUCKET)
        await env.store.create_container(ACCOUNT, BUCKET, {})
        env.bucket = await env.store.container(ACCOUNT, BUCKET)
        new = await env.begin("new")
        assert len(await env.upload_names()) == 2
        page = await env.multipart.list_uploads(env.bucket, UploadQuery())
        assert [upload.id for upload in page.uploads] == [new.id]
