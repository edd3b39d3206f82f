"""Two clouds: what was acknowledged by one is in the other once, whoever is killed in between."""

from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.distinct import distinct_bytes
from tests.tiers import needs

pytestmark = pytest.mark.slow

ARN = "arn:atoll:replication::there:copies"
PART_BYTES = 5 * 2**20
ROUNDS = (("here", "keeper"), ("there", "worker-0"), ("here", "worker-0"), ("here", "keeper"))
RULE = {
    "Priority": 1,
    "Status": "Enabled",
    "Filter": {"Prefix": ""},
    "DeleteMarkerReplication": {"Status": "Enabled"},
    "ExistingObjectReplication": {"Status": "Enabled"},
    "Destination": {"Bucket": ARN},
}


@pytest.fixture
@needs("process")
def there(tmp_path: Path) -> Iterator[RunningCloud]:
    """A second cloud that has not been started."""
    cloud = RunningCloud(tmp_path / "there")
    yield cloud
    cloud.end()
    assert cloud.surprises() == []


def s3_client(cloud: RunningCloud) -> Any:
    known = cloud.credentials()
    return boto3.client(
        "s3",
        endpoint_url=known["AWS_ENDPOINT_URL"],
        region_name=known["AWS_REGION"],
        aws_access_key_id=known["AWS_ACCESS_KEY_ID"],
        aws_secret_access_key=known["AWS_SECRET_ACCESS_KEY"],
        config=Config(retries={"total_max_attempts": 1}, read_timeout=20),
    )


def make_bucket(s3: Any, name: str) -> None:
    s3.create_bucket(Bucket=name)
    s3.put_bucket_versioning(Bucket=name, VersioningConfiguration={"Status": "Enabled"})


def put(s3: Any, key: str, body: bytes) -> str | None:
    """Store an object; return its entity tag, or nothing where none was promised."""
    try:
        etag: str = s3.put_object(Bucket="photos", Key=key, Body=body)["ETag"]
    except (ClientError, BotoCoreError):
        return None
    return etag


def put_parts(s3: Any, key: str) -> str:
    where = {"Bucket": "photos", "Key": key}
    where["UploadId"] = s3.create_multipart_upload(**where)["UploadId"]
    parts = []
    for number, body in enumerate((distinct_bytes(PART_BYTES), b"b" * 1000), 1):
        part = s3.upload_part(**where, PartNumber=number, Body=body)
        parts.append({"PartNumber": number, "ETag": part["ETag"]})
    done = s3.complete_multipart_upload(**where, MultipartUpload={"Parts": parts})
    return str(done["ETag"])


def is_seen(s3: Any, key: str) -> bool:
    try:
        s3.head_object(Bucket="copies", Key=key)
    except ClientError:
        return False
    return True


def listed(s3: Any, bucket: str) -> Counter[tuple[str, str]]:
    """Return how often each version of an object is there: (key, entity tag) → count."""
    found = Counter[tuple[str, str]]()
    for page in s3.get_paginator("list_object_versions").paginate(Bucket=bucket):
        found.update((one["Key"], one["ETag"]) for one in page.get("Versions", ()))
        found.update((one["Key"], "deleted") for one in page.get("DeleteMarkers", ()))
    return found


def replicates(here: RunningCloud, there: RunningCloud) -> None:
    """Start both clouds, one with a target in the other."""
    there.start("--workers", "1")
    make_bucket(s3_client(there), "copies")
    known = there.credentials()
    keys = f"{known['AWS_ACCESS_KEY_ID']}:{known['AWS_SECRET_ACCESS_KEY']}"
    target = f"http://{keys}@127.0.0.1:{there.port}/copies"
    here.start(
        "--workers", "1",
        "--set", f's3.replication_targets={{"{ARN}" = "{target}"}}',
        "--set", "s3.replication_interval_s=0.2",
        "--set", "s3.notification_interval_s=0.05",
    )  # fmt: skip
    make_bucket(s3_client(here), "photos")


def test_nothing_is_lost_and_nothing_is_there_twice(
    cloud: RunningCloud, there: RunningCloud
) -> None:
    replicates(cloud, there)
    source, copies = s3_client(cloud), s3_client(there)
    stored = {(key, put(source, key, key.encode())) for key in map(str, range(40))}
    configuration = {"Role": "arn:aws:iam::test:role/r", "Rules": [RULE]}
    source.put_bucket_replication(Bucket="photos", ReplicationConfiguration=configuration)
    clouds = {"here": cloud, "there": there}
    for number, (where, victim) in enumerate(ROUNDS):
        stored.add((f"{number}/parts", put_parts(source, f"{number}/parts")))
        for one in range(12):
            key = f"{number}/{one}"
            if one == 6:
                clouds[where].kill(victim)
            stored |= {(key, put(source, key, body)) for body in (b"old", b"new")}
        deleted = f"{number}/0"
        cloud.wait_until_running()
        source.delete_object(Bucket="photos", Key=deleted)
        stored.add((deleted, "deleted"))
        there.wait_until_running()
    promised = {(key, etag) for key, etag in stored if etag is not None}
    assert len(promised) > 100
    wait_for(lambda: promised <= set(listed(copies, "copies")))
    wait_for(lambda: "events_waiting" not in cloud.role("keeper")["status"])
    twice = [found for found, count in listed(copies, "copies").items() if count > 1]
    assert twice == []
    for key, _ in promised:
        assert is_seen(copies, key) is ((key, "deleted") not in promised)
    where = {"Bucket": "copies", "Key": "0/1"}
    assert copies.get_object(**where)["Body"].read() == b"new"


@pytest.mark.long
def test_sending_much_holds_up_no_other_duty(cloud: RunningCloud, there: RunningCloud) -> None:
    replicates(cloud, there)
    source, copies = s3_client(cloud), s3_client(there)
    configuration = {"Role": "arn:aws:iam::test:role/r", "Rules": [RULE]}
    source.put_bucket_replication(Bucket="photos", ReplicationConfiguration=configuration)
    put_parts(source, "large")
    wait_for(lambda: is_seen(copies, "large"))
    wait_for(lambda: cloud.role("keeper")["status"].get("replicated_bytes"))
    for number in range(3):
        reports = cloud.role("keeper")["status"].get("reports", 0)
        put(source, str(number), b"small")
        wait_for(lambda seen=reports: cloud.role("keeper")["status"].get("reports", 0) > seen)
