"""Writes to an account that was deleted, and is not reaped yet."""

import pytest
import trio

from storage.model.errors import ContainerMissingError
from storage.proxy.engine import BytesBody
from tests.storage.proxy.multipart.multipart_env import ACCOUNT, OBJECT, multipart_env
from tests.storage.simulation.sites import BUCKET, OWNER, run_sites


@pytest.mark.slow
def test_the_reaper_spares_a_bucket_whose_creation_was_acknowledged():
    async def work(sites, _):
        site = sites[0]
        await site.store.delete_account(OWNER.account)
        await site.owner.call("CreateBucket", **BUCKET)
        await site.owner.call("PutObject", **BUCKET, Key="new", Body=b"kept")
        await trio.sleep(5)
        assert (await site.owner.request("GET", "/bucket/new")).body == b"kept"
        assert len((await site.owner.call("ListBuckets"))["Buckets"]) == 1

    run_sites(work)


async def test_a_bucket_takes_no_object_until_it_is_created_again(s3, tester):
    await tester.call("CreateBucket", Bucket="photos")
    await s3.memory.store.delete_account("AUTH_test")
    assert (await tester.request("PUT", "/photos/new")).status == 404
    await tester.call("CreateBucket", Bucket="photos")
    assert (await tester.request("PUT", "/photos/new")).status == 200


async def test_a_bucket_that_is_created_again_is_listed(s3, tester):
    await tester.call("CreateBucket", Bucket="photos")
    await s3.memory.store.delete_account("AUTH_test")
    await tester.call("CreateBucket", Bucket="photos")
    assert len((await tester.call("ListBuckets"))["Buckets"]) == 1


async def test_no_lease_on_the_account_outlasts_its_deletion(autojump_clock):
    async with multipart_env(devices=3, replicas=3) as env:
        upload = await env.begin("o")
        part = await env.part(upload, 1, b"data")
        await env.store.delete_account(ACCOUNT)
        with pytest.raises(ContainerMissingError):
            await env.store.put_object(env.bucket, "plain", OBJECT, BytesBody(b"data"))
        with pytest.raises(ContainerMissingError):
            await env.complete(upload, [part])
