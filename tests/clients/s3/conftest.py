"""Fixtures of the tests of S3's clients."""

from __future__ import annotations

from itertools import count
from pathlib import Path
from typing import Any

import boto3
import pytest
from botocore.config import Config

from tests.clients.s3.bench import Bench
from tests.cloud.running_cloud import RunningCloud

_numbers = count(1)


@pytest.fixture
def bench(shared_cloud: RunningCloud, tmp_path: Path) -> Bench:
    """Where the test's client works."""
    return Bench(shared_cloud, tmp_path)


@pytest.fixture(scope="module")
def s3(shared_cloud: RunningCloud) -> Any:
    """A client beside the tried one, which makes buckets and looks at what is there."""
    known = shared_cloud.credentials()
    return boto3.client(
        "s3",
        endpoint_url=known["AWS_ENDPOINT_URL"],
        region_name=known["AWS_REGION"],
        aws_access_key_id=known["AWS_ACCESS_KEY_ID"],
        aws_secret_access_key=known["AWS_SECRET_ACCESS_KEY"],
        config=Config(retries={"total_max_attempts": 1}),
    )


@pytest.fixture
def bucket(s3: Any) -> str:
    """The name of a new, empty bucket."""
    name = f"bucket-{next(_numbers)}"
    s3.create_bucket(Bucket=name)
    return name
