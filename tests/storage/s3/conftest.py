"""Fixtures of the S3 API's tests."""

from collections.abc import AsyncIterator

import pytest

from tests.storage.s3.s3_harness import S3, Client, s3_api


@pytest.fixture
async def s3() -> AsyncIterator[S3]:
    """The API over an empty store in memory."""
    async with s3_api() as api:
        yield api


@pytest.fixture
def tester(s3: S3) -> Client:
    """The administrator of AUTH_test."""
    return s3.clients["test:tester"]
