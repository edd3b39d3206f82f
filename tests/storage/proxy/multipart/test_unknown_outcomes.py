"""An abort or a claim whose outcome is unknown acts only on what the upload's record then says."""

import pytest

from storage.model.errors import OutcomeUnknownError
from storage.proxy.multipart.errors import NoSuchUploadError
from tests.distinct import distinct_bytes
from tests.storage.proxy.multipart.multipart_env import multipart_env
from tests.storage.proxy.multipart.test_races import around, raising

OURS, THEIRS = distinct_bytes(100, "ours"), distinct_bytes(100, "theirs")
time_out = raising(OutcomeUnknownError("too few devices answered"))


@pytest.fixture
async def env(autojump_clock):
    async with multipart_env() as made:
        yield made


async def test_an_abort_that_may_have_failed_keeps_the_parts(env, autojump_clock):
    upload = await env.begin("k")
    part = await env.part(upload, 1, OURS)
    with pytest.raises(OutcomeUnknownError):
        await around(env, "delete_object", before=time_out).abort(env.bucket, "k", upload.id)
    await env.complete(upload, [part])
    assert await env.get("k") == OURS


async def test_a_claim_that_loses_to_an_abort_makes_no_object(env, autojump_clock):
    async def abort_first():
        await env.multipart.abort(env.bucket, "k", upload.id)
        await time_out()

    earlier = await env.begin("k")
    await env.complete(earlier, [await env.part(earlier, 1, THEIRS)])
    upload = await env.begin("k")
    part = await env.part(upload, 1, OURS)
    with pytest.raises(NoSuchUploadError):
        await around(env, "amend_object", abort_first).complete(env.bucket, "k", upload.id, [part])
    assert await env.get("k") == THEIRS


async def test_a_claim_that_loses_to_another_completion_keeps_that_ones_object(env, autojump_clock):
    async def complete_first():
        await env.complete(upload, [theirs])
        await time_out()

    upload = await env.begin("k")
    ours, theirs = await env.part(upload, 1, OURS), await env.part(upload, 2, THEIRS)
    loser = around(env, "amend_object", complete_first)
    with pytest.raises(NoSuchUploadError, match="other parts"):
        await loser.complete(env.bucket, "k", upload.id, [ours])
    assert await env.get("k") == THEIRS
