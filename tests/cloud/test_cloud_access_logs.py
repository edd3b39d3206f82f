"""A worker writes the access logs of buckets when it is stopped; killed, in its next life."""

from collections.abc import Iterator
from typing import Any

import boto3
import pytest
from botocore.config import Config

from tests.cloud.running_cloud import RunningCloud, wait_for

pytestmark = pytest.mark.slow


def s3_client(cloud: RunningCloud) -> Any:
    known = cloud.credentials()
    return boto3.client(
        "s3",
        endpoint_url=known["AWS_ENDPOINT_URL"],
        region_name=known["AWS_REGION"],
        aws_access_key_id=known["AWS_ACCESS_KEY_ID"],
        aws_secret_access_key=known["AWS_SECRET_ACCESS_KEY"],
        config=Config(retries={"total_max_attempts": 1}),
    )


def logged_bucket(cloud: RunningCloud) -> Any:
    """Return a client, once its bucket photos is logged."""
    s3 = s3_client(cloud)
    for bucket in ("photos", "logs"):
        s3.create_bucket(Bucket=bucket)
    s3.put_bucket_acl(Bucket="logs", ACL="log-delivery-write")
    enabled = {"TargetBucket": "logs", "TargetPrefix": ""}
    s3.put_bucket_logging(Bucket="photos", BucketLoggingStatus={"LoggingEnabled": enabled})
    return s3


def lines_logged(s3: Any) -> Iterator[str]:
    for entry in s3.list_objects_v2(Bucket="logs").get("Contents", ()):
        text = s3.get_object(Bucket="logs", Key=entry["Key"])["Body"].read().decode()
        yield from text.splitlines()


@pytest.mark.long
def test_a_killed_worker_takes_one_second_with_it(cloud: RunningCloud) -> None:
    flags = ("--workers", "1", "--set", "s3.access_log_interval_s=15")
    cloud.start(*flags)
    s3 = logged_bucket(cloud)
    spool = cloud.storage.access_logs
    for number in range(50):
        s3.put_object(Bucket="photos", Key=f"key-{number}", Body=b"x")
    wait_for(lambda: any(b"key-49" in path.read_bytes() for path in spool.iterdir()))
    assert not list(lines_logged(s3))
    cloud.kill("worker-0")
    cloud.wait_until_running()
    wait_for(lambda: len(list(lines_logged(s3))) >= 50)
    found = [line.split()[8] for line in lines_logged(s3) if "REST.PUT.OBJECT" in line]
    assert sorted(found) == sorted(f"key-{number}" for number in range(50))
    wait_for(lambda: not list(spool.iterdir()))


def test_what_was_asked_is_logged_when_the_worker_stops(cloud: RunningCloud) -> None:
    cloud.start("--workers", "1")
    s3 = logged_bucket(cloud)
    s3.put_object(Bucket="photos", Key="a", Body=b"x")
    s3.get_object(Bucket="photos", Key="a")["Body"].read()
    cloud.restart("--workers", "1")
    s3 = s3_client(cloud)
    (entry,) = s3.list_objects_v2(Bucket="logs")["Contents"]
    text = s3.get_object(Bucket="logs", Key=entry["Key"])["Body"].read().decode()
    asked = [line.split('"')[0].split()[-2:] for line in text.splitlines()]
    assert [what for what in asked if what[0].endswith("OBJECT")] == [
        ["REST.PUT.OBJECT", "a"],
        ["REST.GET.OBJECT", "a"],
    ]
