"""What a repeated import must leave alone when the source fails, or a client comes between."""

from datetime import UTC, datetime

import pytest
import trio

from storage.importer import runner
from storage.importer.catalog import ImportState
from storage.importer.copier import Copier
from storage.importer.names import NameImporter
from storage.model.errors import PreconditionFailedError
from tests.storage.importer.migration import BUCKET, foreign
from tests.storage.importer.test_import_unlisted import HIDDEN, like_minio
from tests.storage.pauses import paused
from tests.storage.proxy.multipart.multipart_env import Env


async def stored(both, key):
    """Return the content that is stored here. A client's read might fall through to the source."""
    memory = both.target.memory
    container = await memory.store.container("AUTH_test", BUCKET)
    return await Env(memory, None, container.local, memory.placement).get(key)


async def reasons(both):
    return {failure.name: failure.reason for failure in await both.failures()}


async def import_keys(both, *keys):
    await both.create()
    for key in keys:
        await both.old.put(key, key.encode())
    await both.run()
    await trio.sleep(2)


def refuse(answer, status=403):
    answer.status, answer.body = status, b""
    answer.headers["content-length"] = "0"


def drop(_answer):
    raise ConnectionError


@pytest.mark.parametrize("fault", [refuse, drop])
async def test_a_copy_stays_unless_the_source_confirms_its_deletion(both, autojump_clock, fault):
    await import_keys(both, "doubtful", "gone")
    for key in ("doubtful", "gone"):
        await both.old.call("DeleteObject", key)
    both.tamper = lambda _, target, answer: fault(answer) if "doubtful" in target else None
    assert (await both.run(deletes=True)).state is ImportState.INCOMPLETE
    assert list(await reasons(both)) == ["doubtful"]
    assert (await stored(both, "doubtful"), await stored(both, "gone")) == (b"doubtful", None)


@pytest.mark.parametrize(("fault", "is_down"), [(refuse, False), (drop, True)])
async def test_no_copy_is_lost_if_the_source_fails_after_its_listing(
    both, autojump_clock, monkeypatch, fault, is_down
):
    def fail_after_listing(_method, target, answer):
        if "first" in target:
            drop(answer)
        if any("first" in request for request in both.requests):
            fault(answer)

    monkeypatch.setattr(runner, "CONNECTIONS_MAX", 1)
    await import_keys(both, "first", "replaced", "second")
    await both.old.put("replaced", b"never read")
    for key in ("first", "second"):
        await both.old.call("DeleteObject", key)
    await both.start(deletes=True)
    both.requests.clear()
    both.tamper = fail_after_listing
    assert (await both.copy()).state is ImportState.INCOMPLETE
    for key in ("first", "replaced", "second"):
        assert key in await reasons(both)
        assert await stored(both, key) == key.encode()
    assert any("second" in request for request in both.requests) is not is_down


async def test_a_locked_version_outlives_its_deletion_at_the_source(both, autojump_clock):
    await both.create(ObjectLockEnabledForBucket=True)
    lock = {"ObjectLockMode": "GOVERNANCE"}
    lock["ObjectLockRetainUntilDate"] = datetime(2100, 1, 1, tzinfo=UTC)
    locked, free = await both.old.put("a", b"locked", **lock), await both.old.put("a", b"free")
    await both.run()
    for version in (locked, free):
        await both.old.call("DeleteObject", "a", VersionId=version, BypassGovernanceRetention=True)
    tally = (await both.run(deletes=True)).progress.tally
    assert (tally.deleted, tally.failed) == (1, 1)
    assert await reasons(both) == {
        "a": "it was not deleted here: object lock protects the version here"
    }
    assert await stored(both, "a") == b"locked"


@pytest.mark.parametrize("change", ["deletion", "overwrite"])
async def test_a_new_bucket_of_the_same_name_is_left_alone(both, autojump_clock, change):
    await import_keys(both, "a")
    if change == "deletion":
        await both.old.call("DeleteObject", "a")
        step = runner._Run, "_is_current"
    else:
        await both.old.put("a", b"from the source")
        step = Copier, "copy"
    await both.start(deletes=True)
    async with paused(both.copy, *step):
        await both.new.call("DeleteObject", "a")
        await both.target.memory.store.delete_container("AUTH_test", BUCKET)
        await both.new.call("CreateBucket")
        await both.new.put("a", b"in the new bucket")
        await trio.sleep(5)
    assert await both.new.get("a") == b"in the new bucket"
    assert await both.failures() == []


async def test_a_version_that_the_source_lists_again_is_not_deleted(both, autojump_clock):
    await import_keys(both, "a")
    await both.old.call("DeleteObject", "a")
    await both.start(deletes=True)
    async with paused(both.copy, NameImporter, "_delete"):
        await both.old.put("a", b"again")
    assert await stored(both, "a") == b"a"


async def test_an_unlisted_key_that_the_source_has_deleted_does_not_block_the_finish(
    both, autojump_clock
):
    await both.create()
    for key in ("photo", HIDDEN):
        await both.old.put(key, key.encode())
    both.tamper = like_minio
    await both.start(keys={BUCKET: [HIDDEN]})
    await both.old.call("DeleteObject", HIDDEN)
    await both.operations.finish(await both.copy(), force=False)
    assert (await both.new.keys(), await both.new.get("photo")) == (["photo"], b"photo")


async def test_a_version_is_not_replaced_by_other_content_under_its_id(both, autojump_clock):
    def list_another_size(_method, _target, answer):
        answer.body = answer.body.replace(b"<Size>8<", b"<Size>9<")

    await both.create(versioned=True)
    await both.old.put("a", b"old")
    await both.old.put("a", b"original")
    await both.run()
    both.tamper = list_another_size
    tally = (await both.run(deletes=True)).progress.tally
    assert (tally.failed, tally.unchanged) == (1, 1)
    assert await reasons(both) == {"a": "the source now has other content under this version id"}
    assert await stored(both, "a") == b"original"


async def test_a_version_that_returns_to_the_source_is_reported(both, autojump_clock):
    """Its tombstone would hide a new copy, so the import must not claim to be complete."""

    def hide(method, target, answer):
        if method == "HEAD" and target.startswith(f"/{BUCKET}/a"):
            answer.status = 404
        elif "versions=" in target:
            start, stop = answer.body.find(b"<Version>"), answer.body.find(b"</Version>")
            answer.body = answer.body[:start] + answer.body[stop + len(b"</Version>") :]
            answer.headers["content-length"] = str(len(answer.body))

    await both.create(versioned=True)
    await both.old.put("a", b"old")
    await both.old.put("a", b"new")
    await both.run()
    both.tamper = hide
    assert (await both.run(deletes=True)).progress.tally.deleted == 1
    both.tamper = lambda *_: None
    assert (await both.run()).state is ImportState.INCOMPLETE
    assert "deleted here recently" in (await reasons(both))["a"]
    assert await stored(both, "a") == b"old"


async def test_a_name_that_is_listed_again_keeps_the_versions_already_copied(both, autojump_clock):
    await both.create(versioned=True)
    versions = [await both.old.put("a", body) for body in (b"oldest", b"deleted", b"newest")]
    await both.start()

    async def delete_at_source(*_):
        if await stored(both, "a"):
            await both.old.call("DeleteObject", "a", VersionId=versions[1])

    job = await both.copy(delete_at_source)
    tally = job.progress.tally
    assert (job.state, tally.copied, tally.unchanged) == (ImportState.COMPLETE, 2, 0)
    assert await both.new.get("a", VersionId=foreign(versions[0])) == b"oldest"
    assert await stored(both, "a") == b"newest"


async def test_a_copy_that_loses_to_a_failed_write_is_repeated(both, autojump_clock, monkeypatch):
    copy = Copier.copy

    async def lose_once(*_):
        monkeypatch.setattr(Copier, "copy", copy)
        raise PreconditionFailedError("a")

    monkeypatch.setattr(Copier, "copy", lose_once)
    await import_keys(both, "a")
    assert (await stored(both, "a"), await both.failures()) == (b"a", [])


async def test_tags_stay_if_the_source_no_longer_supports_them(both, autojump_clock):
    refused = []

    def lack_tagging(_method, target, answer):
        answer.headers.pop("x-amz-tagging-count", None)
        if "/a?tagging" in target:
            refused.append(target)
            refuse(answer, 501)

    await both.create()
    await both.old.put("a", b"tagged", Tagging="k=imported")
    await both.run()
    both.tamper = lack_tagging
    assert (await both.run()).progress.tally.unchanged == 1
    assert refused
    assert await both.new.tags("a") == ["imported"]


async def test_an_update_does_not_replace_tags_that_a_client_sets_meanwhile(both, autojump_clock):
    await import_keys(both, "contested", "updated")
    await both.old.tag("updated", "there")
    await both.run()
    await both.old.tag("contested", "there")
    await both.start()
    async with paused(both.copy, NameImporter, "_writable"):
        await both.new.tag("contested", "here")
    assert await both.new.tags("contested") == ["here"]
    assert await both.new.tags("updated") == ["there"]
