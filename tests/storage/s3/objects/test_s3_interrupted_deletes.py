"""The retry of a deletion removes the rows that an interrupted attempt has left."""

from unittest.mock import patch

import pytest

from storage.model.errors import OutcomeUnknownError
from storage.model.quotas import CONTAINER_BYTES
from storage.proxy.registers.writes import Writes
from tests.storage.s3.s3_harness import ApiError, s3_api

BUCKET = "bucket"
KEYS = [f"k{number}" for number in range(4)]


async def delete_one(client, **named):
    await client.call("DeleteObject", Bucket=BUCKET, **named)


async def delete_many(client, **named):
    result = await client.call("DeleteObjects", Bucket=BUCKET, Delete={"Objects": [named]})
    return result.get("Errors")


async def interrupt(delete, client, **named):
    """Store the tombstone, but send no row to other devices; return whether the request failed."""
    with patch.object(Writes, "_follow", side_effect=OutcomeUnknownError("killed")):
        try:
            return bool(await delete(client, **named))
        except ApiError:
            return True


@pytest.mark.parametrize("delete", [delete_one, delete_many])
@pytest.mark.parametrize("kind", ["plain", "only", "current", "noncurrent", "over null", "null"])
async def test_a_retry_frees_the_quota(delete, kind, autojump_clock):
    async def put(key):
        return await client.call("PutObject", Bucket=BUCKET, Key=key, Body=b"12345")

    async def set_versioning(status):
        configuration = {"Status": status}
        await client.call(
            "PutBucketVersioning", Bucket=BUCKET, VersioningConfiguration=configuration
        )

    async with s3_api(devices=4, replicas=1) as s3:
        client, store = s3.clients["test:tester"], s3.memory.store
        await client.call("CreateBucket", Bucket=BUCKET)
        has_two = kind not in ("plain", "only")
        if kind not in ("plain", "over null"):
            await set_versioning("Enabled")
        doomed = [await put(key) for key in KEYS]
        if has_two:
            await set_versioning("Suspended" if kind == "null" else "Enabled")
            newer = [await put(key) for key in KEYS]
            doomed = doomed if kind == "noncurrent" else newer
        quota = {CONTAINER_BYTES: str(5 * len(KEYS) * (1 + has_two))}
        await store.update_container("AUTH_test", BUCKET, quota)
        failures = 0
        for key, written in zip(KEYS, doomed, strict=True):
            version = {} if kind == "plain" else {"VersionId": written.get("VersionId", "null")}
            failures += await interrupt(delete, client, Key=key, **version)
            assert not await delete(client, Key=key, **version)
        assert failures
        listed = await client.call("ListObjectsV2", Bucket=BUCKET)
        for key in KEYS:
            await put(f"new-{key}")
        assert listed["KeyCount"] == len(KEYS) * has_two
        with pytest.raises(ApiError, match="QuotaExceeded"):
            await put("more")
