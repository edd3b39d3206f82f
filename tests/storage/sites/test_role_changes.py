"""Following, switching and failing back destroy nothing, even if the other site has lost data."""

import json
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
import trio

from atoll.errors import OperatorError
from storage.auth.access_keys import AccessKeys
from storage.auth.users_file import User
from storage.model.container import IMPORT
from storage.model.errors import ContainerMissingError
from storage.model.mutation import UpdateChangeLog
from storage.node.site_record import Checkpoint, Role, SiteRecord, update_site
from storage.s3.encryption.keyring import Keyring
from storage.s3.encryption.node_keys import install_keys
from storage.s3.iam.store import DirectoryStore
from storage.sites import exports, uploads
from storage.sites.site import Site
from tests.distinct import distinct_bytes
from tests.storage.proxy.moving_env import move_bucket
from tests.storage.s3.s3_harness import ApiError
from tests.storage.sites import test_standby
from tests.storage.sites.test_standby import CORS, CUSTOMER, assert_equal
from tests.storage.sites.two_sites import two_sites

pytestmark = pytest.mark.slow
sites = test_standby.sites


async def recovered(site):
    return {
        entry.name: (await site.client.request("GET", f"/{bucket.name}/{entry.name}")).body
        async for bucket, entry in site.operations.recovered()
    }


async def start_upload(site, key, **headers):
    upload = {"UploadId": (await site.call("CreateMultipartUpload", key, **headers))["UploadId"]}
    upload |= headers if headers == CUSTOMER else {}
    await site.call("UploadPart", key, PartNumber=1, Body=bytes(1000), **upload)
    return upload


async def test_an_emptied_primary_is_not_followed(sites, autojump_clock):
    a, b = sites
    await a.put("key")
    await b.follow(a)
    await update_site(a.store, lambda _: SiteRecord())  # new disks, and the same cluster id
    with pytest.raises(OperatorError, match="lost its data"):
        await b.follow(a)


@pytest.mark.parametrize("loss", ["object", "last write", "bucket"])
async def test_what_the_primary_has_lost_is_set_aside(sites, monkeypatch, loss, autojump_clock):
    a, b = sites
    await a.put("deleted")
    await a.put("lost", b"")
    older = await a.store.object(await a.store.container("AUTH_test", "photos"), "lost")
    await a.put("lost", b"last copy")
    await b.follow(a)
    version, settings = exports.Exports._version, exports.Exports._settings

    async def lost_version(self, container, subject, *rest):
        if self._store is not a.store or (subject.name != "lost" and loss != "bucket"):
            return await version(self, container, subject, *rest)
        if loss == "bucket":
            return await version(self, None, subject, *rest)
        state = (older.changed, older[: exports.LOCATION_FIELD])
        return exports.State(*(exports.ZERO, None) if loss == "object" else state, container.latest)

    async def lost_bucket(self, subject):
        is_lost = self._store is a.store and subject.container == "photos" and loss == "bucket"
        return exports.State(exports.ZERO) if is_lost else await settings(self, subject)

    monkeypatch.setattr(exports.Exports, "_version", lost_version)
    monkeypatch.setattr(exports.Exports, "_settings", lost_bucket)
    await a.store.records.context.voters.write({0: [UpdateChangeLog((), b"")]}, [0])
    await a.call("DeleteObject", "deleted")
    await b.catch_up()
    kept = await recovered(b)
    assert kept["lost"] == b"last copy"
    assert "deleted" not in kept or loss == "bucket"
    assert (await b.operations.record()).has_recovered


async def test_a_new_token_keeps_the_stated_time(sites, autojump_clock):
    a, b = sites
    await b.follow(a)
    before = await b.operations.record()
    await b.operations.follow(await b.examine(a, await a.operations.invite(())))
    assert (await b.operations.promote()).complete_ms >= before.complete_ms


async def test_multipart_uploads_continue_after_a_switch(sites, monkeypatch, autojump_clock):
    a, b = sites
    monkeypatch.setattr(uploads, "PAGE", 2)
    a.store.keys._secrets.secrets.append(b"d" * 32)  # a version that the other site lacks
    kinds = {"plain": {}, "kms": {"ServerSideEncryption": "aws:kms"}, "customer": CUSTOMER}
    kinds["cluster"] = {"ServerSideEncryption": "AES256"}
    started = {key: await start_upload(a, key, **headers) for key, headers in kinds.items()}
    returning = await start_upload(a, "returning")
    await b.follow(a)
    await b.operations.switch()
    for operation, arguments in (
        ("CreateMultipartUpload", {}),
        ("UploadPart", {"PartNumber": 2, "Body": b"x", **returning}),
        ("AbortMultipartUpload", returning),
    ):
        with pytest.raises(ApiError, match="read-only"):
            await a.call(operation, "returning", **arguments)

    async def finish(site, key, upload):
        await site.call("UploadPart", key, PartNumber=2, Body=b"end", **upload)
        listed = (await site.call("ListParts", key, **upload))["Parts"]
        parts = [{name: part[name] for name in ("PartNumber", "ETag")} for part in listed]
        completion = {"UploadId": upload["UploadId"], "MultipartUpload": {"Parts": parts}}
        await site.call("CompleteMultipartUpload", key, **completion)
        return await site.get(key, **CUSTOMER if key == "customer" else {})

    for key, upload in started.items():
        assert await finish(b, key, upload) == bytes(1000) + b"end"
    await b.call("UploadPart", "returning", PartNumber=1, Body=b"b" * 1000, **returning)
    await a.follow(b)
    await a.operations.switch()
    assert await finish(a, "returning", returning) == b"b" * 1000 + b"end"
    assert not (await a.call("ListMultipartUploads")).get("Uploads")
    assert await a.get("kms") == bytes(1000) + b"end"


async def test_a_bucket_may_move_while_its_uploads_are_copied(monkeypatch, autojump_clock):
    """The primary still lists an upload that is complete here; its object must keep its parts."""
    async with two_sites(policies=("old=1,default", "new=1")) as (a, b):
        await a.call("CreateBucket")
        upload = await start_upload(a, "key")
        listed = (await a.call("ListParts", "key", **upload))["Parts"]
        parts = [{name: part[name] for name in ("PartNumber", "ETag")} for part in listed]
        await a.call("CompleteMultipartUpload", "key", MultipartUpload={"Parts": parts}, **upload)
        await b.follow(a)
        await b.operations.switch()
        await a.follow(b)
        pages = [[], [("key", upload["UploadId"], "", ("", {}, {}), "", [])]]

        async def call(*_):
            if pages[-1]:
                await move_bucket(a.s3.memory, "AUTH_test", "photos", 1)
            return pages.pop()

        await uploads.UploadCopy(a.site, SimpleNamespace(call=call)).run(["AUTH_test"])
        assert not pages
        assert await a.get("key") == bytes(1000)


async def test_a_switch_fails_if_parts_cannot_be_copied(sites, monkeypatch, autojump_clock):
    a, b = sites
    await start_upload(a, "key")
    await b.follow(a)
    monkeypatch.setattr(uploads.UploadCopy, "_part", AsyncMock(side_effect=ContainerMissingError))
    with pytest.raises(ContainerMissingError):
        await b.operations.switch()
    assert (await a.operations.record()).is_writable


async def test_a_switch_is_refused_during_an_import(sites, autojump_clock):
    a, b = sites
    await b.follow(a)
    await a.store.update_container("AUTH_test", "photos", {IMPORT: "running"})
    with pytest.raises(OperatorError, match="photos is being imported"):
        await b.operations.switch()
    assert (await a.operations.record()).is_writable


@pytest.mark.parametrize("is_detached", [False, True])
async def test_a_primary_that_returns_is_demoted(sites, is_detached, autojump_clock):
    a, b = sites
    await b.follow(a)
    a.is_cut = True
    await b.operations.promote(demotes=True)
    await a.put("late")
    if is_detached:
        await b.operations.detach()
    await trio.sleep(3)
    a.is_cut = False
    await trio.sleep(3)
    assert (await a.operations.record()).role is (Role.PRIMARY if is_detached else Role.DEMOTED)
    assert (await b.operations.record()).former is None
    await a.follow(b)
    assert await recovered(a) == {"late": b"data"}


async def test_failing_back_keeps_settings_without_secrets(sites, autojump_clock):
    a, b = sites
    a.users["test:u"] = User("test:u", "password", "AUTH_test")
    keys = AccessKeys(a.store, a.users, a.site.secret, a.store.world)
    revoked = await keys.create("test:u")
    await a.client.call("CreateBucket", Bucket="shared")
    await b.follow(a)
    await b.operations.promote()
    await b.client.call("PutBucketCors", Bucket="shared", CORSConfiguration=CORS)
    await a.call("PutBucketCors", CORSConfiguration=CORS)
    await a.store.update_account("AUTH_test", {"x-account-meta-temp-url-key": "hidden"})
    await keys.delete(revoked.access_key)
    created = await keys.create("test:u")
    await DirectoryStore(a.store).change("AUTH_test", lambda new: new.fixed_keys.update(ann=()))
    await a.follow(b)
    kept = {name: json.loads(data) for name, data in (await recovered(a)).items()}
    assert created.secret not in str(kept)
    assert "AllowedOrigin" in kept.pop("buckets/photos.json")["documents"]["cors"]
    assert kept.pop("iam.json")["fixed_keys"] == {"ann": []}
    assert kept == {
        "account.json": {"x-account-meta-temp-url-key": "(secret)"},
        f"keys/{revoked.access_key}.json": None,
        f"keys/{created.access_key}.json": {"user": "test:u"},
    }
    assert await a.differences() == []


async def test_each_site_encrypts_and_rotates_by_itself(sites, monkeypatch, autojump_clock):
    a, b = sites
    secrets, read = [b"b" * 32], exports.Exports.read
    install_keys(b.store, Keyring(secrets))
    b.store.encryption.is_default = True
    b.s3.app.services.keyring._secrets = b.store.keys._secrets

    async def rotate_and_read(*arguments):
        secrets[:] = b"", b"c" * 32
        return await read(*arguments)

    monkeypatch.setattr(exports.Exports, "read", rotate_and_read)
    await a.put("large", distinct_bytes(200_000), ServerSideEncryption="AES256")
    await b.follow(a)
    await a.put("plain")
    await a.upload("parts", [bytes(1000), b"end"])
    await assert_equal(a, b)
    assert (await b.call("HeadObject", "plain"))["ServerSideEncryption"] == "AES256"
    a.calls, bucket = [], await a.store.container("AUTH_test", "photos")
    a.store.keys._secrets.secrets.append(b"d" * 32)
    await a.store.reseal(bucket, "large", test_standby.NULL_VERSION, a.store.keys.rewrap)
    await assert_equal(a, b)
    assert "read" not in a.calls


async def test_an_import_that_starts_during_a_switch_stops_it(sites, monkeypatch, autojump_clock):
    a, b = sites
    await b.follow(a)

    async def start_import(*_):
        await a.store.containers.update("AUTH_test", "photos", {IMPORT: "running"})

    monkeypatch.setattr(uploads.UploadCopy, "run", start_import)
    with pytest.raises(OperatorError, match="photos is being imported"):
        await b.operations.switch()
    assert (await b.operations.record()).role is Role.STANDBY


async def test_a_bucket_with_the_longest_name_is_recovered(sites, autojump_clock):
    (a, b), bucket = sites, "b" * 63
    await a.client.call("CreateBucket", Bucket=bucket)
    await b.follow(a)
    await b.operations.promote()
    await a.client.call("PutObject", Bucket=bucket, Key="late", Body=b"data")
    await a.follow(b)
    assert await recovered(a) == {"late": b"data"}


@pytest.mark.parametrize("is_drill", [False, True])
async def test_a_slow_keeper_sets_the_last_writes_aside(
    sites, monkeypatch, is_drill, autojump_clock
):
    a, b = sites
    await b.follow(a)
    await b.operations.promote()
    former, primary = (b, a) if is_drill else (a, b)
    await former.put("both", b"only here")
    await trio.sleep(0.1)
    await primary.put("both", b"later")
    now_ms = Site.now_ms
    monkeypatch.setattr(Site, "now_ms", lambda site: now_ms(site) - 8000 * (site is former.site))
    await former.follow(primary)
    assert await recovered(former) == {"both": b"only here"}


async def test_the_writes_of_a_drill_are_set_aside_within_the_configured_drift(
    sites, monkeypatch, autojump_clock
):
    a, b = sites
    b.store.clock.drift_ms_max = 60_000
    await b.follow(a)
    now_ms = Site.now_ms
    with monkeypatch.context() as patch:  # the promoting node's clock is ahead of the writer's
        patch.setattr(Site, "now_ms", lambda site: now_ms(site) + 50_000 * (site is b.site))
        await b.operations.promote()
    await b.put("both", b"only here")
    await trio.sleep(60)
    await a.put("both", b"later")
    await b.follow(a)
    assert await recovered(b) == {"both": b"only here"}


@pytest.mark.parametrize("is_repeated", [False, True])
async def test_a_write_from_a_fast_clock_is_set_aside_without_a_checkpoint(
    sites, monkeypatch, is_repeated, autojump_clock
):
    a, b = sites
    await b.follow(a)
    await b.operations.promote()
    await a.put("both", b"only here")
    await trio.sleep(0.1)
    await b.put("both", b"later")
    now_ms = Site.now_ms
    monkeypatch.setattr(Site, "now_ms", lambda site: now_ms(site) - 9000 * (site is a.site))
    monkeypatch.setattr(type(a.store.clock), "latest_ms", 0)  # another node took the write
    if is_repeated:  # the first attempt closes the logs, but compares nothing
        with monkeypatch.context() as patch:
            patch.setattr("storage.sites.follower.Follower.run", lambda _: trio.sleep_forever())
            await a.operations.follow(await a.examine(b, await b.operations.invite(())))
            await trio.sleep(1)
    else:
        await update_site(b.store, lambda record: record._replace(checkpoint=Checkpoint()))
    await a.follow(b)
    assert await recovered(a) == {"both": b"only here"}
