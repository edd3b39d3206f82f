"""Replication outlasts its queue, takes new targets, and is verified and repaired."""

import pytest
import trio

from storage.importer.copier import Copier
from storage.model.errors import UnavailableError
from storage.s3.replication.deferred import DeferredChanges
from storage.s3.replication.parts import PartLimits
from storage.s3.replication.replicator import Replicator
from storage.s3.replication.targets import StoredTargets
from storage.sites import equal_pages, rule_commands
from storage.sites.resync import Resync
from storage.sites.rule_commands import Check
from tests.storage.importer.migration import Bucket
from tests.storage.proxy.moving_env import move_bucket
from tests.storage.s3.replication import conftest
from tests.storage.s3.replication.replication_steps import (
    AWAY,
    BACK,
    KEYS,
    SETTINGS,
    SLOW,
    Manners,
    replicate,
    rule,
    serve,
    settle,
)

s3, tester = conftest.s3, conftest.tester


def replicator(s3, stored=None):
    memory, limits = s3.memory, PartLimits(part_bytes_min=1000)
    return Replicator(memory.world, memory.store, SETTINGS, lambda *_: None, limits, stored)


async def check(s3, direction="", bucket="photos", *, is_plan=False):
    copier, urls = Copier(s3.memory.store, s3.memory.store.keys), SETTINGS.replication_targets
    run = Check(replicator(s3), copier, urls, direction, is_plan or not direction)
    return await run.run([bucket], None)


async def contents(client, bucket):
    listing, versions = await client.call("ListObjectVersions", Bucket=bucket), []
    for entry in listing.get("Versions", ()):
        version = {"Bucket": bucket, "Key": entry["Key"], "VersionId": entry["VersionId"]}
        stored = await client.call("GetObject", **version)
        facts = entry["IsLatest"], stored.get("TagCount"), stored["Body"].read()
        versions.append((entry["Key"], *facts))
    return versions


async def empty(client, bucket):
    listing = await client.call("ListObjectVersions", Bucket=bucket)
    for entry in (*listing["Versions"], *listing.get("DeleteMarkers", ())):
        version = {"Key": entry["Key"], "VersionId": entry["VersionId"]}
        await client.call("DeleteObject", Bucket=bucket, **version)


async def fill(client):
    photos = Bucket(client)
    for key, body in ("a", b"1"), ("a", b"2"), ("deleted", b"3"):
        await photos.put(key, body)
    await photos.tag("a", "value")
    await photos.call("DeleteObject", "deleted")
    await photos.put("kms", ServerSideEncryption="aws:kms")
    await photos.upload("parts", [bytes(1000), b"end"])


async def test_changes_outlast_the_queue(s3, tester, nursery, monkeypatch, autojump_clock):
    await replicate(tester, rule(AWAY))
    await fill(tester)

    async def fail(*_):
        raise UnavailableError

    for owner, name in (Replicator, "route"), (DeferredChanges, "add"):
        with monkeypatch.context() as patch:
            patch.setattr(owner, name, fail)
            await settle(s3, 40, age_s_max=20)
    await settle(s3, age_s_max=20)
    deferred = DeferredChanges(s3.memory.store)
    await deferred.send(AWAY, replicator(s3).replay)
    count, oldest = await deferred.survey()
    assert (count, list(oldest)) == (7, [AWAY])
    nursery.start_soon(serve, s3, "away:80")
    await trio.sleep(1)
    await deferred.send(AWAY, replicator(s3).replay)
    assert await contents(tester, "copies") == await contents(tester, "photos")
    assert await deferred.survey() == (0, {})


async def test_a_running_keeper_finds_a_new_target(s3, tester, autojump_clock):
    stored, arn = StoredTargets(s3.memory.store, bytes(32)), "arn:aws:s3:::new"
    running = replicator(s3, stored)
    await stored.write(arn, f"{KEYS}s3.localhost:80/copies")
    await replicate(tester, rule(arn))
    await fill(tester)
    await settle(s3, 60, age_s_max=20)  # by a keeper that does not know the target
    await DeferredChanges(s3.memory.store).send(arn, running.replay)
    assert await contents(tester, "copies") == await contents(tester, "photos")


@pytest.mark.parametrize(
    ("lost", "direction", "bucket"),
    [("copies", "push", "photos"), ("photos", "pull", "photos"), ("photos", "push", "copies")],
)
async def test_an_emptied_side_is_restored(s3, tester, lost, direction, bucket, autojump_clock):
    await replicate(tester, rule())
    await replicate(tester, rule(BACK), bucket="copies")
    await fill(tester)
    await settle(s3)
    expected = await contents(tester, "photos")
    assert await check(s3, "", bucket)
    await empty(tester, lost)
    assert await check(s3, direction, bucket, is_plan=True)
    assert not await check(s3, "", bucket)
    assert await check(s3, direction, bucket)
    await settle(s3)
    assert await check(s3, "", bucket)
    assert await contents(tester, "photos") == await contents(tester, "copies") == expected


@pytest.mark.parametrize(("direction", "winner"), [("push", b"here"), ("pull", b"there")])
async def test_the_direction_decides_a_conflict(
    s3, tester, nursery, direction, winner, autojump_clock
):
    nursery.start_soon(serve, s3, "slow:80", manners := Manners())
    await replicate(tester, rule(SLOW))
    await Bucket(tester).put("a", b"here")
    await settle(s3)
    await tester.call("PutObject", Bucket="copies", Key="a", Body=b"there")
    manners.asked.clear()
    assert not await check(s3)
    assert not [target for _, target, _ in manners.asked if target.startswith("/copies/")]
    assert await check(s3, direction)
    assert await check(s3)
    for bucket in "photos", "copies":
        assert (await contents(tester, bucket))[0][-1] == winner


async def test_a_push_does_not_bury_a_newer_write(s3, tester, monkeypatch, autojump_clock):
    await replicate(tester, rule())
    await Bucket(tester).put("a", b"old")
    push = Resync.push

    async def late_push(*arguments):
        await Bucket(tester).put("a", b"new")
        await settle(s3)
        await push(*arguments)

    monkeypatch.setattr(Resync, "push", late_push)
    assert not await check(s3, "push")
    assert (await contents(tester, "copies"))[0][-1] == b"new"


@pytest.mark.parametrize("s3", [{"policies": ("old=1,default", "new=1")}], indirect=True)
@pytest.mark.parametrize(("direction", "copy"), [("push", b"newer"), ("pull", b"old")])
async def test_a_bucket_may_move_during_a_resync(
    s3, tester, monkeypatch, direction, copy, autojump_clock
):
    await replicate(tester, rule())
    await Bucket(tester).put("a", b"old")
    await settle(s3)
    await Bucket(tester).put("a", b"newer")

    async def list_and_move(store, list_rules=rule_commands._destinations):
        found = await list_rules(store)
        await move_bucket(s3.memory, "AUTH_test", "photos", 1)
        return found

    monkeypatch.setattr(rule_commands, "_destinations", list_and_move)
    await check(s3, direction)
    assert (await contents(tester, "photos"))[0][-1] == b"newer"
    assert (await contents(tester, "copies"))[0][-1] == copy


@pytest.mark.parametrize("s3", [{"policies": ("old=1,default", "new=1")}], indirect=True)
async def test_a_push_is_whole_if_the_bucket_moves_meanwhile(
    s3, tester, monkeypatch, autojump_clock
):
    """If older versions seemed deleted, only the delete marker would be sent."""
    await replicate(tester, rule())
    await Bucket(tester).put("a", b"old")
    await Bucket(tester).call("DeleteObject", "a")

    async def move_and_resend(*arguments, resend=Replicator.resend):
        await move_bucket(s3.memory, "AUTH_test", "photos", 1)
        await resend(*arguments)

    monkeypatch.setattr(Replicator, "resend", move_and_resend)
    assert await check(s3, "push")
    assert await contents(tester, "copies") == await contents(tester, "photos")


async def test_equal_pages_hide_no_difference(s3, tester, monkeypatch, capsys, autojump_clock):
    monkeypatch.setattr(equal_pages, "PAGE", 2)
    await replicate(tester, rule())
    for number, key in enumerate(["a +&", *"bbbcde"]):
        await Bucket(tester).put(key, b"%d" % number)
    await settle(s3)
    store, (url, *_) = s3.memory.store, SETTINGS.replication_targets.values()
    bucket = await store.container("AUTH_test", "photos")
    assert await equal_pages.skip_equal(store, bucket, url, ("",)) == ("d", 4)
    damaged = set()
    for entry in (await tester.call("ListObjectVersions", Bucket="copies"))["Versions"][::-1]:
        version = {name: entry[name] for name in ("Key", "VersionId")}
        await tester.call("DeleteObject", Bucket="copies", **version)
        damaged.add(entry["Key"])
        assert not await check(s3)
        assert f"{len(damaged)} of 5 keys differ" in capsys.readouterr().out
