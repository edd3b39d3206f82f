"""A stalled clean-up spares the parts of an upload that a switch of sites has copied since."""

from contextlib import aclosing
from functools import partial

import pytest

from storage.model.reserved import bucket_of_parts
from storage.model.sites import is_following
from storage.proxy.multipart.multipart import Multipart
from storage.proxy.multipart.part_reclaim import PartReclaimer
from storage.proxy.multipart.parts import Parts
from storage.proxy.multipart.uploads import Uploads
from storage.sites.uploads import UploadCopy
from tests.distinct import distinct_bytes
from tests.storage.pauses import paused
from tests.storage.proxy.test_garbage import enable_trash, trashed
from tests.storage.sites import test_standby

pytestmark = pytest.mark.slow
sites = test_standby.sites
DATA = distinct_bytes(2000)


async def start(site):
    upload = {"UploadId": (await site.call("CreateMultipartUpload", "key"))["UploadId"]}
    return upload, await add_part(site, upload, 1)


async def add_part(site, upload, number):
    body = DATA[1000 * (number - 1) :][:1000]
    part = await site.call("UploadPart", "key", PartNumber=number, Body=body, **upload)
    return {"PartNumber": number, "ETag": part["ETag"]}


async def finish(site, upload, parts):
    await site.call("CompleteMultipartUpload", "key", MultipartUpload={"Parts": parts}, **upload)
    return await site.get("key")


async def copy_uploads(standby):
    client = standby.operations._primary(await standby.operations.record())
    async with aclosing(client):
        await UploadCopy(standby.site, client).run(["AUTH_test"])


@pytest.mark.parametrize("step", ["list_objects", "delete"])
@pytest.mark.parametrize("cleaner", ["reclaimer", "abort"])
async def test_a_stalled_clean_up_spares_a_new_copy(sites, autojump_clock, cleaner, step):
    a, b = sites
    upload, part = await start(a)
    await b.follow(a)
    await copy_uploads(b)
    store, upload_id = b.store, upload["UploadId"]
    bucket, delete = await store.container("AUTH_test", "photos"), store.delete_object

    async def delete_object(container, *arguments, **options):
        route = store.delete if bucket_of_parts(container.name) else delete
        return await route(container, *arguments, **options)

    async def clean_up():
        is_following.set(True)
        if cleaner == "abort":
            await Multipart(store.world, store.clock, store).abort(bucket, "key", upload_id)
        else:
            await Uploads(store).delete(bucket, await Uploads(store).find(bucket, "key", upload_id))
            await PartReclaimer(store).reclaim("AUTH_test", "photos", "key", upload_id)

    store.delete, store.delete_object = delete, delete_object  # to pause only for a part
    async with paused(clean_up, store, step):
        await b.operations.switch()
    assert await finish(b, upload, [part]) == DATA[:1000]


async def test_a_stalled_copy_spares_the_parts_of_the_promoted_site(sites, autojump_clock):
    a, b = sites
    upload, first = await start(a)
    await b.follow(a)
    async with paused(partial(copy_uploads, b), UploadCopy, "_upload"):
        await b.operations.switch()
        second = await add_part(b, upload, 2)
    assert await finish(b, upload, [first, second]) == DATA


async def test_a_second_run_copies_only_new_parts(sites, autojump_clock):
    a, b = sites
    upload, _ = await start(a)
    await b.follow(a)
    bucket = await b.store.container("AUTH_test", "photos")
    list_parts = partial(Parts(b.store).of_upload, bucket, "key", upload["UploadId"])
    await copy_uploads(b)
    [first] = await list_parts()
    await add_part(a, upload, 2)
    await copy_uploads(b)
    assert (await list_parts())[:-1] == [first]


async def test_an_outdated_listing_spares_what_another_run_has_copied(sites, autojump_clock):
    a, b = sites
    upload, first = await start(a)
    await b.follow(a)
    async with paused(partial(copy_uploads, b), UploadCopy, "_upload"):
        second = await add_part(a, upload, 2)
        await copy_uploads(b)
    await b.operations.promote()
    assert await finish(b, upload, [first, second]) == DATA


async def test_a_replaced_part_does_not_return_from_the_trash(sites, autojump_clock):
    a, b = sites
    enable_trash(b.s3.memory)
    upload, _ = await start(a)
    await b.follow(a)
    await copy_uploads(b)
    await add_part(a, upload, 1)
    await b.operations.switch()
    assert not any([await b.store.trash.review(entry) for entry in trashed(b.s3.memory)])
    bucket = await b.store.container("AUTH_test", "photos")
    assert len(await Parts(b.store).of_upload(bucket, "key", upload["UploadId"])) == 1


@pytest.mark.parametrize("resends_part", [False, True])
async def test_an_upload_that_a_stalled_copy_reopens_keeps_its_object(
    sites, autojump_clock, resends_part
):
    a, b = sites
    upload, part = await start(a)
    await b.follow(a)
    await copy_uploads(b)
    async with paused(partial(copy_uploads, b), Uploads, "create"):
        await b.operations.promote()
        await finish(b, upload, [part])
    if resends_part:
        await add_part(b, upload, 1)
    await b.call("AbortMultipartUpload", "key", **upload)
    assert await b.get("key") == DATA[:1000]
