"""A restore of Swift's large objects and symlinks, whose data is in other objects."""

import json

import pytest

from atoll.errors import OperatorError
from storage.buckets import restore as restore_module
from storage.buckets.keep_deleted import keep_deleted
from storage.buckets.restore_command import _exact, restore_bucket
from storage.buckets.versions import deleted_keys, undelete
from tests.storage.buckets.test_restore import contents, now_ms, restore, write
from tests.storage.s3.encryption import test_s3_encryption_doors as doors

swift = doors.swift


@pytest.fixture(params=["dynamic", "static"])
async def time_ms(request, bucket, swift, monkeypatch):
    """A time at which the objects `big` and `huge` consisted of the segments `s1` and `s2`."""
    monkeypatch.setattr(restore_module, "AT_ONCE", 1)
    await keep_deleted(bucket, 7)
    await write(bucket, s1="one", s2="two", z="last")
    manifest = json.dumps([{"path": "/photos/s1"}, {"path": "/photos/s2"}]).encode()
    for path in "/v1/AUTH_test/photos/big", "/v1/AUTH_test/photos/huge":
        if request.param == "dynamic":
            await swift.request("PUT", path, {"x-object-manifest": "photos/s"}, b"")
        else:
            await swift.request("PUT", path, {}, manifest, query="multipart-manifest=put")
    return await now_ms(bucket)


@pytest.mark.parametrize("segments", [{"s1": None, "s2": None}, {"s2": None}, {"s1": "wrong"}])
async def test_segments_are_restored_first(bucket, client, time_ms, segments, autojump_clock):
    expected = await contents(client)
    assert expected["big"] == "onetwo"
    await write(bucket, big=None, **segments)
    assert await restore(bucket, time_ms) == dict.fromkeys(["big", *segments], "restore")
    assert await contents(client) == expected
    assert await restore(bucket, time_ms) == {}


async def test_an_unreadable_version_does_not_stop_the_restore(bucket, time_ms, autojump_clock):
    await write(bucket, big=None, huge=None, z=None)
    async for segment in bucket.versions("s"):
        await bucket.request("DELETE", segment.key, {"versionId": segment.version_id})
    assert await restore(bucket, time_ms) == {"big": "skip", "huge": "skip", "z": "restore"}


async def test_a_folder_is_undeleted_with_segments_first(bucket, client, time_ms, autojump_clock):
    expected = await contents(client)
    await write(bucket, big=None, s2=None)
    async for key in deleted_keys(bucket, ""):
        await undelete(bucket, key)
    assert await contents(client) == expected


async def link(swift, name, target):
    headers = {"x-symlink-target": f"photos/{target}"}
    await swift.request("PUT", f"/v1/AUTH_test/photos/{name}", headers, b"")


@pytest.mark.parametrize("target", [None, "wrong"])
async def test_targets_are_restored_first(bucket, client, swift, time_ms, target, autojump_clock):
    await link(swift, "a", "z")
    time_ms, expected = await now_ms(bucket), await contents(client)
    await write(bucket, a=None, z=target)
    assert await restore(bucket, time_ms) == {"a": "restore", "z": "restore"}
    assert await contents(client) == expected


async def test_a_chain_asks_for_another_run(bucket, client, swift, time_ms, autojump_clock):
    await link(swift, "a", "big")
    time_ms, expected = await now_ms(bucket), await contents(client)
    await write(bucket, a=None, big="wrong")
    with pytest.raises(OperatorError, match="changed during the restore"):
        await restore(bucket, time_ms)
    assert await restore(bucket, time_ms) == {"a": "restore"}
    assert await contents(client) == expected


async def test_a_link_is_no_copy_of_the_object_that_it_replaced(
    bucket, client, swift, autojump_clock
):
    await keep_deleted(bucket, 7)
    await write(bucket, a="moved")
    time_ms = await now_ms(bucket)
    await write(bucket, z="moved")
    await link(swift, "a", "z")
    assert await restore(bucket, time_ms) == {"a": "restore", "z": "delete"}
    assert await contents(client) == {"a": "moved"}


async def test_a_link_that_seems_unchanged_in_the_preview(bucket, client, swift, autojump_clock):
    await keep_deleted(bucket, 7)
    await write(bucket, z="good")
    await link(swift, "a", "z")
    time = _exact(await now_ms(bucket))
    await write(bucket, a=None, z="wrong")
    for prefix in "a", "":
        await now_ms(bucket)
        await restore_bucket(bucket, time, prefix, [], best_effort=False, dry_run=False, yes=True)
    assert await contents(client) == {"a": "good", "z": "good"}


async def test_an_equal_upload_with_other_segments(bucket, client, swift, time_ms, autojump_clock):
    expected = await contents(client)
    await write(bucket, n1="one", n2="two")
    manifest = json.dumps([{"path": "/photos/n1"}, {"path": "/photos/n2"}]).encode()
    await swift.request(
        "PUT", "/v1/AUTH_test/photos/big", {}, manifest, query="multipart-manifest=put"
    )
    assert await restore(bucket, time_ms) == {"big": "restore", "n1": "delete", "n2": "delete"}
    assert await contents(client) == expected


@pytest.mark.parametrize("body", [b"", b"zero"])
@pytest.mark.parametrize("now", [None, "wrong"])
async def test_a_manifest_among_its_segments_is_left_to_swift(
    bucket, client, swift, body, now, autojump_clock
):
    await keep_deleted(bucket, 7)
    await write(bucket, big1="one", big2="two")
    path = "/v1/AUTH_test/photos/big"
    await swift.request("PUT", path, {"x-object-manifest": "photos/big"}, body)
    version, *_ = [one async for one in bucket.versions("big")]
    time_ms, expected = await now_ms(bucket), await contents(client)
    await write(bucket, big=now)
    assert await restore(bucket, time_ms) == {"big": "skip"}
    await swift.request("PUT", path, {}, b"", query=f"version-id={version.version_id}")
    assert await contents(client) == expected


async def test_a_version_that_is_removed_before_its_turn_is_noticed(
    bucket, time_ms, monkeypatch, autojump_clock
):
    [version] = [one async for one in bucket.versions("big")]
    await write(bucket, big=None, z=None)

    async def remove(*_):
        await bucket.request("DELETE", "big", {"versionId": version.version_id})

    monkeypatch.setattr(restore_module, "restore_version", remove)
    with pytest.raises(OperatorError, match="changed during the restore"):
        await restore(bucket, time_ms)
