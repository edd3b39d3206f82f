"""Fixtures of the tests of replication."""

from collections.abc import AsyncIterator

import pytest
import trio

from tests.storage.s3.replication.replication_steps import SETTINGS, serve
from tests.storage.s3.s3_harness import S3, Client, s3_api


@pytest.fixture
async def s3(request: pytest.FixtureRequest, nursery: trio.Nursery) -> AsyncIterator[S3]:
    async with s3_api(SETTINGS, **getattr(request, "param", {})) as api:
        nursery.start_soon(serve, api)
        yield api


@pytest.fixture
async def tester(s3: S3) -> Client:
    client = s3.clients["test:tester"]
    for bucket in ("photos", "copies"):
        await client.call("CreateBucket", Bucket=bucket)
        await client.call(
            "PutBucketVersioning", Bucket=bucket, VersioningConfiguration={"Status": "Enabled"}
        )
    return client
