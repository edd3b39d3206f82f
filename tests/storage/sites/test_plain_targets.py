"""Replication and its repair work with destinations that lack versions, tags or MD5s as ETags."""

import pytest
import trio

from storage.s3.events.task import TaskFailedError
from storage.s3.replication.sending import Sender
from tests.storage.importer.migration import Bucket
from tests.storage.s3.replication import conftest
from tests.storage.s3.replication.plain_target import PlainTarget
from tests.storage.s3.replication.replication_steps import AWAY, replicate, rule, serve, settle
from tests.storage.sites.test_resync import check, replicator

s3, tester = conftest.s3, conftest.tester


@pytest.fixture
async def target(s3, tester, nursery):
    plain = PlainTarget(s3.memory)
    nursery.start_soon(serve, plain, "away:80")
    await replicate(tester, rule(AWAY))
    return plain


@pytest.mark.parametrize(
    "statuses",
    [*({"tagging": status} for status in (501, 400, 403, 404, 405, 200)), {"HEAD": 403}],
    ids=str,
)
async def test_a_deletion_needs_no_tagging(s3, tester, target, statuses, autojump_clock):
    photos, target.statuses = Bucket(tester), statuses
    for key in "deleted", "deleted/kept", "returning":
        await photos.put(key)
    await settle(s3)
    for key in "deleted", "never there", "returning":
        await photos.call("DeleteObject", key)
    await photos.put("returning", b"again")
    await settle(s3)
    assert [key for method, key in target.changes if method == "DELETE"] == ["deleted"]
    assert target.objects.keys() == {"deleted/kept", "returning"}
    assert target.changes.count(("PUT", "returning")) == 2


@pytest.mark.parametrize(("head", "tagging"), [(403, 501), (403, 404), (500, 501)])
async def test_a_deletion_waits_for_a_clear_answer(
    s3, tester, target, head, tagging, autojump_clock
):
    await Bucket(tester).put("key")
    await settle(s3)
    target.statuses = {"HEAD": head, "tagging": tagging}
    await Bucket(tester).call("DeleteObject", "key")
    await settle(s3, 60)
    assert "key" in target.objects
    del target.statuses["HEAD"]
    await settle(s3)
    assert not target.objects


@pytest.mark.parametrize("is_answer_lost", [False, True])
async def test_a_late_deletion_does_not_cost_a_newer_replica(
    s3, tester, target, monkeypatch, is_answer_lost, autojump_clock
):
    photos = Bucket(tester)
    target.statuses = {}
    await photos.put("key")
    await settle(s3)
    await photos.call("DeleteObject", "key")

    async def overtaken(*arguments, send=Sender.send_marker):
        version = bytes.fromhex(await photos.put("key", b"newer"))
        bucket = await s3.memory.store.container("AUTH_test", "photos")
        await replicator(s3).send(bucket, "key", version, AWAY, [AWAY])  # another node's keeper
        await send(*arguments)
        if is_answer_lost:
            raise TaskFailedError("the connection broke")

    monkeypatch.setattr(Sender, "send_marker", overtaken)
    await settle(s3, 60)
    assert target.objects["key"][0] == b"newer"


async def test_a_change_of_an_older_version_spares_the_replica(s3, tester, target, autojump_clock):
    photos, target.statuses = Bucket(tester), {}
    older = await photos.put("key", b"older")
    await photos.put("key", b"newer")
    await settle(s3)
    target.changes.clear()
    await photos.tag("key", "expired", VersionId=older)
    await settle(s3)
    assert not target.changes


@pytest.mark.parametrize("headers", [{}, {"x-amz-version-id": "unlisted"}], ids=["S3", "R2"])
@pytest.mark.parametrize("has_md5s", [False, True])
async def test_a_resync_sends_only_what_is_damaged(
    s3, tester, target, has_md5s, headers, autojump_clock
):
    photos, target.has_md5s, target.headers = Bucket(tester), has_md5s, headers
    for body in b"older", b"newer":
        await photos.put("plain", body)
    await photos.put("encrypted", ServerSideEncryption="aws:kms")
    await photos.upload("parts", [bytes(range(250)) * 4, b"end"])
    await settle(s3)
    intact = {key: data for key, (data, _) in target.objects.items()}
    for damaged in None, *intact:
        if damaged:
            target.put(damaged, intact[damaged][::-1])
        target.changes.clear()
        assert await check(s3) is (damaged is None)
        assert await check(s3, "push")
        assert await check(s3)
        assert target.changes == [("PUT", damaged)] * bool(damaged)
        assert {key: data for key, (data, _) in target.objects.items()} == intact


async def test_a_pulled_object_is_not_copied_again(s3, tester, target, autojump_clock):
    target.has_md5s = False
    target.put("key", b"only there")
    await trio.sleep(1)
    assert await check(s3, "pull")
    assert await Bucket(tester).get("key") == b"only there"
    assert await check(s3)
