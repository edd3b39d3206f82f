"""CreateBucket in an account that was deleted, and is not reaped yet."""

import pytest
import trio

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
