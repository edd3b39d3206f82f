"""Fixtures of the tests of encryption."""

import pytest

from tests.storage.s3.encryption.s3_encryption import BUCKET
from tests.storage.s3.s3_harness import Client


@pytest.fixture
async def client(tester: Client) -> Client:
    """The administrator of AUTH_test, who has a bucket."""
    await tester.call("CreateBucket", Bucket=BUCKET)
    return tester
