"""A standby's keeper dies during a write, and the next one must finish or undo that write."""

from contextlib import asynccontextmanager
from unittest.mock import AsyncMock

import pytest
import trio

from storage.model.mutation import PutObject
from tests.storage.sites import test_standby
from tests.storage.sites.test_standby import assert_equal
from tests.storage.sites.two_sites import VERSIONED

pytestmark = pytest.mark.slow
sites = test_standby.sites

BUCKET = "AUTH_test", "photos"


@asynccontextmanager
async def interrupted(standby, name="key", kind=PutObject):
    """Store the next record of a name on device 0 only, without rows, and stop the keeper."""
    voters = standby.store.records.context.voters
    write, stopped = voters.write, trio.Event()

    async def interrupt(groups, *arguments, **options):
        for mutation in groups.get(0, ()):
            if isinstance(mutation, kind) and mutation.record.name == name:
                await write({0: [mutation]}, [0])
                standby.stop_keeper()
                stopped.set()
                await trio.sleep_forever()
        return await write(groups, *arguments, **options)

    with pytest.MonkeyPatch.context() as patch, trio.fail_after(10):
        patch.setattr(voters, "write", interrupt)
        yield
        await stopped.wait()


@pytest.mark.parametrize("is_versioned", [False, True])
async def test_the_next_keeper_writes_missing_rows(sites, is_versioned, autojump_clock):
    a, b = sites
    if is_versioned:
        await a.call("PutBucketVersioning", **VERSIONED)
    await b.follow(a)
    async with interrupted(b):
        version = (await a.call("PutObject", "key", Body=b"data")).get("VersionId", "null")
    b.restart_keeper()
    await assert_equal(a, b)
    async with interrupted(b):
        await a.call("DeleteObject", "key", VersionId=version)
    b.restart_keeper()
    await assert_equal(a, b)


async def test_a_comparison_does_not_rewrite_rows(sites, monkeypatch, autojump_clock):
    a, b = sites
    await a.put("current")
    await a.put("noncurrent")
    await a.call("PutBucketVersioning", **VERSIONED)
    await a.put("noncurrent")
    await a.call("DeleteObject", "noncurrent")
    await b.follow(a)
    monkeypatch.setattr(b.store, "relist", AsyncMock())
    await b.operations.rescan()
    await b.catch_up()
    b.store.relist.assert_not_called()


@pytest.mark.parametrize("is_versioned", [False, True])
@pytest.mark.parametrize("is_deleted", [False, True])
async def test_a_record_of_an_earlier_bucket_counts_as_absent(
    sites, is_versioned, is_deleted, autojump_clock
):
    a, b = sites
    if is_versioned:
        await a.call("PutBucketVersioning", **VERSIONED)
    await b.follow(a)
    async with interrupted(b):
        version = (await a.call("PutObject", "key", Body=b"old")).get("VersionId", "null")
    await a.call("DeleteObject", "key", VersionId=version)
    await a.call("DeleteBucket")
    await b.store.containers.delete(*BUCKET)  # it seems to be empty
    await a.call("CreateBucket")
    await a.put("key", b"new")
    if is_deleted:
        await a.call("DeleteObject", "key")
    b.restart_keeper()
    await assert_equal(a, b)
