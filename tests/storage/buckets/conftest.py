"""A bucket of a store in memory, reached through HTTP."""

import pytest

from atoll.aws.s3_client import S3Client
from storage.buckets.bucket import Bucket
from storage.s3.settings import S3Settings
from tests.storage.s3.replication.replication_steps import serve
from tests.storage.s3.s3_harness import s3_api
from tests.storage.s3.test_s3_client import endpoint


@pytest.fixture
def like_minio():
    return False


@pytest.fixture
async def s3(like_minio):
    async with s3_api(S3Settings(minio_compatibility=like_minio)) as api:
        yield api


@pytest.fixture
def tester(s3):
    return s3.clients["test:tester"]


@pytest.fixture
async def client(s3, nursery):
    nursery.start_soon(serve, s3)
    client = S3Client(s3.memory.world, endpoint("s3.localhost"))
    yield client
    await client.aclose()


@pytest.fixture
async def bucket(client):
    await client.request("PUT", "photos")
    return Bucket(client, "photos")
