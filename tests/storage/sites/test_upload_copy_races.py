"""Uploads, buckets and roles may change while a switch copies the unfinished uploads."""

from functools import partial
from unittest.mock import AsyncMock

import pytest

from storage.importer.source import SourceError
from storage.sites import exports
from storage.sites.protocol import PrimaryClient
from storage.sites.uploads import UploadCopy
from storage.sites.versions import Versions
from tests.distinct import distinct_bytes
from tests.storage.pauses import paused
from tests.storage.sites import test_standby
from tests.storage.sites.test_copied_uploads import DATA, add_part, copy_uploads, finish, start

sites = test_standby.sites


@pytest.fixture(autouse=True)
def separate_payloads(monkeypatch):
    """Fetch a part's bytes in another call than its record, as for parts of a realistic size."""
    monkeypatch.setattr(exports, "INLINE_BYTES_MAX", 0)


async def open_uploads(site):
    listed = await site.call("ListMultipartUploads")
    return [{"UploadId": upload["UploadId"]} for upload in listed.get("Uploads", ())]


async def test_only_uploads_that_have_ended_at_the_primary_are_aborted(sites, autojump_clock):
    (a, b), body = sites, distinct_bytes(1000, "completed")
    (aborted, _), (completed, _), (unfinished, part) = [await start(a) for _ in range(3)]
    etag = (await a.call("UploadPart", "key", PartNumber=1, Body=body, **completed))["ETag"]
    await b.follow(a)
    await copy_uploads(b)
    assert len(await open_uploads(b)) == 3
    await a.call("AbortMultipartUpload", "key", **aborted)
    await finish(a, completed, [{"PartNumber": 1, "ETag": etag}])
    await b.operations.switch()
    assert await open_uploads(b) == [unfinished]
    assert await b.get("key") == body
    assert await finish(b, unfinished, [part]) == DATA[:1000]


async def test_a_stalled_copy_spares_an_upload_that_began_after_the_promotion(
    sites, autojump_clock
):
    a, b = sites
    await b.follow(a)
    async with paused(partial(copy_uploads, b), UploadCopy, "_bucket"):
        await b.operations.switch()
        upload, part = await start(b)
    assert await finish(b, upload, [part]) == DATA[:1000]


async def test_a_stalled_copy_spares_an_upload_that_a_client_continues(sites, autojump_clock):
    a, b = sites
    (ended, first), _ = await start(a), await start(a)
    await b.follow(a)
    await copy_uploads(b)
    await a.call("AbortMultipartUpload", "key", **ended)
    async with paused(partial(copy_uploads, b), UploadCopy, "_upload"):
        await b.operations.promote()
        second = await add_part(b, ended, 2)
    assert await finish(b, ended, [first, second]) == DATA


@pytest.mark.parametrize(("owner", "method"), [(UploadCopy, "_bucket"), (Versions, "copy")])
async def test_a_bucket_that_is_deleted_meanwhile_does_not_fail_the_copy(
    sites, owner, method, autojump_clock
):
    a, b = sites
    upload, _ = await start(a)
    await b.follow(a)
    async with paused(partial(copy_uploads, b), owner, method):
        await a.call("AbortMultipartUpload", "key", **upload)
        await a.call("DeleteBucket")
        await b.catch_up()
    assert not (await b.client.call("ListBuckets"))["Buckets"]


@pytest.mark.parametrize(("owner", "method"), [(UploadCopy, "_part"), (Versions, "copy")])
async def test_a_part_that_disappears_meanwhile_does_not_fail_the_switch(
    sites, owner, method, autojump_clock
):
    (a, b), body = sites, distinct_bytes(1000, "completed")
    upload, _ = await start(a)
    await b.follow(a)
    async with paused(b.operations.switch, owner, method):
        await a.call("AbortMultipartUpload", "key", **upload)
        await a.put("key", body)
        later, part = await start(a)
    assert await open_uploads(b) == [later]
    assert await b.get("key") == body
    assert await finish(b, later, [part]) == DATA[:1000]


async def test_a_part_that_cannot_be_read_stops_the_switch(sites, monkeypatch, autojump_clock):
    a, b = sites
    upload, first = await start(a)
    await b.follow(a)
    with monkeypatch.context() as patch:
        patch.setattr(PrimaryClient, "read", AsyncMock(side_effect=SourceError("unreadable")))
        with pytest.raises(SourceError, match="unreadable"):
            await b.operations.switch()
    second = await add_part(a, upload, 2)
    await b.operations.switch()
    assert await finish(b, upload, [first, second]) == DATA
