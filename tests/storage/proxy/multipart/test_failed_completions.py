"""The record of a failed completion may still win, so its parts must stay until that is known."""

from contextlib import suppress
from hashlib import md5

import pytest
import trio

from storage.model.errors import (
    ContainerMissingError,
    ContainerNotEmptyError,
    OutcomeUnknownError,
    UnavailableError,
)
from storage.model.mutation import Authority
from storage.model.version_rows import VersionQuery
from storage.proxy.engine import Versioning
from storage.proxy.multipart.completion import CompletedPart
from storage.proxy.multipart.errors import InvalidPartError, NoSuchUploadError
from tests.storage.pauses import paused
from tests.storage.proxy.multipart.multipart_env import ACCOUNT, BUCKET, multipart_env
from tests.storage.proxy.test_transitions import sweep

DATA = b"the only part"


@pytest.fixture
async def env():
    async with multipart_env(devices=3, replicas=3) as env:
        yield env


def keep_only(env, *devices):
    for number, device in env.memory.devices.items():
        device.replica.failed = None if number in devices else "pulled"


async def deliver(env, request, *devices):
    for number in devices:
        await env.memory.devices[number].replica.commit([request], 5)


async def fail(env, upload, parts=(), **options):
    """Let a completion time out; return the record that is on its way."""
    writes, sent = env.store.records.writes, []
    parts, send = parts or [await env.part(upload, 1, DATA)], writes.send

    async def time_out(target, requests, *arguments, **options):
        if target.container.name != BUCKET:
            return await send(target, requests, *arguments, **options)
        sent.append(requests[0])
        raise OutcomeUnknownError("no device has answered")

    writes.send = time_out
    with pytest.raises(OutcomeUnknownError):
        await env.complete(upload, parts, **options)
    writes.send = send
    return sent[0]


async def fail_and_abort(env, **options):
    upload = await env.begin("o")
    request = await fail(env, upload, **options)
    await env.multipart.abort(env.bucket, "o", upload.id)
    return request


async def clean_up(env):
    for _ in range(2):
        with suppress(UnavailableError):
            await sweep(env.memory)


async def test_a_record_that_arrives_after_the_abort_is_readable(autojump_clock, env):
    await deliver(env, await fail_and_abort(env), 0, 1)
    assert await env.get("o") == DATA


@pytest.mark.parametrize("versioned", [Versioning.OFF, Versioning.ENABLED])
@pytest.mark.parametrize("holder", range(3))
async def test_a_record_on_a_silent_device_keeps_its_parts(autojump_clock, env, holder, versioned):
    await deliver(env, await fail_and_abort(env, versioned=versioned), holder)
    keep_only(env, *{0, 1, 2} - {holder})
    await clean_up(env)
    keep_only(env, holder, (holder + 1) % 3)
    assert await env.get("o") == DATA


async def test_a_record_that_outlasts_its_claim_is_readable(autojump_clock, env, monkeypatch):
    async def stay_claimed(*_):  # as a stalled process does
        return True

    monkeypatch.setattr(env.multipart, "_release", stay_claimed)
    await deliver(env, await fail_and_abort(env), 0, 1)
    assert await env.get("o") == DATA


async def test_the_parts_go_once_no_device_has_the_record(autojump_clock, env):
    await fail_and_abort(env)
    await clean_up(env)
    assert await env.part_names() == []


async def resend_past_deletion(env, request):
    await deliver(env, request, 0, 1, 2)
    await env.store.delete_object(env.bucket, "o")
    await trio.sleep(1)
    now = env.memory.clock.now()
    record = request.record._replace(created=now, changed=now)
    await deliver(env, request._replace(record=record, authority=Authority.PEER), 0)
    keep_only(env, 1, 2)
    await clean_up(env)
    keep_only(env, 0, 1)


async def test_a_record_that_was_resent_past_its_deletion_is_readable(autojump_clock, env):
    await resend_past_deletion(env, await fail_and_abort(env))
    assert await env.get("o") == DATA


async def test_deleting_an_old_object_frees_its_parts_during_an_outage(autojump_clock, env):
    upload = await env.begin("o")
    await env.complete(upload, [await env.part(upload, 1, DATA)])
    await clean_up(env)
    keep_only(env, 1, 2)
    await env.store.delete_object(env.bucket, "o")
    await clean_up(env)
    assert await env.part_names() == []


async def test_an_abort_after_a_refusal_frees_the_parts_during_an_outage(autojump_clock, env):
    upload = await env.begin("o")
    part = await env.part(upload, 1, DATA)
    keep_only(env, 1, 2)
    with pytest.raises(InvalidPartError):
        await env.complete(upload, [part._replace(number=2)])
    await env.multipart.abort(env.bucket, "o", upload.id)
    assert await env.part_names() == []


async def test_a_completion_that_had_to_wait_may_be_resent_too(autojump_clock, env):
    """Its write id is chosen before it waits for other completions."""
    write_id = env.memory.clock.now()
    env.memory.world.clock.skipped_s += 600
    await resend_past_deletion(env, await fail_and_abort(env, write_id=write_id))
    assert await env.get("o") == DATA


async def test_a_part_that_arrives_after_the_abort_removes_only_itself(autojump_clock, env):
    upload = await env.begin("o")
    await fail(env, upload)
    needed = await env.part_names()
    await env.multipart.abort(env.bucket, "o", upload.id)
    with pytest.raises(NoSuchUploadError):
        await env.part(upload, 2, b"late")
    assert await env.part_names() == needed


@pytest.mark.parametrize("has_arrived", [False, True])
async def test_a_completion_with_other_parts_spares_those_of_the_failed_one(
    autojump_clock, env, has_arrived
):
    upload = await env.begin("o")
    request = await fail(env, upload, versioned=Versioning.ENABLED)
    if has_arrived:
        await deliver(env, request, 0)
        keep_only(env, 1, 2)
    await env.complete(upload, [await env.part(upload, 1, b"other")], versioned=Versioning.ENABLED)
    if has_arrived:
        await clean_up(env)
    assert len(await env.part_names()) == 2


async def test_a_first_completion_frees_unused_parts_during_an_outage(autojump_clock, env):
    upload = await env.begin("o")
    parts = [await env.part(upload, number, DATA) for number in (1, 2)]
    keep_only(env, 1, 2)
    await env.complete(upload, parts[:1])
    assert len(await env.part_names()) == 1


async def test_a_stalled_abort_spares_an_object_whose_upload_is_forgotten(autojump_clock, env):
    upload = await env.begin("o")
    await deliver(env, await fail(env, upload), 0, 1, 2)

    async def abort():
        with pytest.raises(NoSuchUploadError):
            await env.multipart.abort(env.bucket, "o", upload.id)

    async with paused(abort, env.multipart._reclaimer, "composites_of", after=True):
        await env.complete(upload, [CompletedPart(1, md5(DATA, usedforsecurity=False).hexdigest())])
        await trio.sleep(3601)
    assert await env.get("o") == DATA


async def test_a_stalled_completion_spares_the_parts_of_its_failed_successor(autojump_clock, env):
    upload = await env.begin("o")
    parts = [await env.part(upload, number, b"first") for number in (2, 3)]
    async with paused(lambda: env.complete(upload, parts[:1]), env.store, "put_composite"):
        env.memory.world.clock.skipped_s += 1000
        await fail(env, upload)
    assert len(await env.part_names()) == 3
    await clean_up(env)
    assert len(await env.part_names()) == 1


async def test_a_repeated_part_that_a_failed_completion_has_chosen_stays(autojump_clock, env):
    upload = await env.begin("o")
    parts = [await env.part(upload, 1, DATA)]

    async def repeat():
        with pytest.raises(NoSuchUploadError):
            await env.part(upload, 1, DATA)

    async with paused(repeat, env.multipart._parts, "put", after=True):
        request = await fail(env, upload, parts)
        await env.multipart.abort(env.bucket, "o", upload.id)
    assert len(await env.part_names()) == 2
    await deliver(env, request, 0, 1)
    assert await env.get("o") == DATA


async def store_unlisted(env, **options):
    """Let a completion store its record without its rows; return the upload and its parts."""
    upload = await env.begin("o")
    parts = [await env.part(upload, 1, DATA)]
    await deliver(env, await fail(env, upload, parts, **options), 0, 1, 2)
    assert await env.names(BUCKET) == []
    return upload, parts


@pytest.mark.parametrize("versioned", [Versioning.OFF, Versioning.ENABLED])
@pytest.mark.parametrize("is_aborted", [False, True])
async def test_a_repeated_completion_lists_the_object_of_the_failed_one(
    autojump_clock, env, versioned, is_aborted
):
    upload, parts = await store_unlisted(env, versioned=versioned)
    if is_aborted:  # the abort finds the object, and marks the upload as completed
        with pytest.raises(NoSuchUploadError):
            await env.multipart.abort(env.bucket, "o", upload.id)
    completion = await env.complete(upload, parts, versioned=versioned)
    assert await env.names(BUCKET) == ["o"]
    (entry,) = await env.store.list_versions(env.bucket, VersionQuery())
    assert entry.row.etag == completion.etag
    with pytest.raises(ContainerNotEmptyError):
        await env.store.delete_container(ACCOUNT, BUCKET)


@pytest.mark.parametrize("step", ["composites_of", "relist"])
async def test_a_repeated_completion_fails_if_the_bucket_is_deleted_meanwhile(
    autojump_clock, env, step
):
    upload, parts = await store_unlisted(env)
    owner = env.multipart._reclaimer if step == "composites_of" else env.store._listing_repair

    async def complete():
        with pytest.raises((ContainerMissingError, OutcomeUnknownError)):
            await env.complete(upload, parts)

    async with paused(complete, owner, step, after=step == "composites_of"):
        await env.store.delete_container(ACCOUNT, BUCKET)
