"""What released versions were made to store, and how it is found again.

Objects of all sizes in copies and in fragments, a multipart upload, versions under a legal hold,
tags, rules for their lifecycle, an encrypted object, and an IAM user with an access key.
"""

import tarfile
from pathlib import Path
from typing import Any, TypedDict

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError

from tests.cloud.running_cloud import RunningCloud

FLAGS = ("--services", "identity", "--set", "control.listen=127.0.0.1:0")
BUCKETS = {"plain": "", "cold": "cold"}
"""Buckets, and their storage policies."""
SIZES = {"empty": 0, "one": 1, "small": 4096, "edge": 16384, "mid": 300_000, "big": 2_000_000}


def unpack(path: Path, target: Path) -> Path:
    """Extract a data folder below the target; return it."""
    with tarfile.open(path) as archive:
        archive.extraction_filter = getattr(tarfile, "data_filter", None)  # Python 3.11.4 has it
        archive.extractall(target)  # noqa: S202
    return target / path.name.removesuffix(".tar.xz")


def content(size_bytes: int, seed: str) -> bytes:
    return (seed.encode() * (size_bytes // len(seed) + 1))[:size_bytes]


PARTS = content(5 << 20, "p1"), content(5 << 20, "p2")
SECRET = b"secret" * 999


def client(cloud: RunningCloud, service: str, key: tuple[str, str] | None = None) -> Any:
    known = cloud.credentials()
    own = known["AWS_ACCESS_KEY_ID"], known["AWS_SECRET_ACCESS_KEY"]
    access_key, secret_key = key or own
    return boto3.client(
        service,
        endpoint_url=f"http://127.0.0.1:{cloud.port}",
        region_name=known["AWS_REGION"],
        aws_access_key_id=access_key,
        aws_secret_access_key=secret_key,
        config=Config(retries={"total_max_attempts": 3}, s3={"addressing_style": "path"}),
    )


class Facts(TypedDict):
    """What only the cloud that stored it knows.

    Attributes:
        versions: ids of the versions of one object, oldest first.
        ann: access key and secret of the IAM user.
    """

    versions: list[str]
    ann: tuple[str, str]


def store(cloud: RunningCloud) -> Facts:
    """Fill a new cloud."""
    s3 = client(cloud, "s3")
    for bucket, policy in BUCKETS.items():
        place = {"CreateBucketConfiguration": {"LocationConstraint": policy}} if policy else {}
        s3.create_bucket(Bucket=bucket, **place)
        for name, size_bytes in SIZES.items():
            s3.put_object(
                Bucket=bucket,
                Key=f"dir/{name} ü",
                Body=content(size_bytes, name),
                Metadata={"a": "b c"},
                ContentType="x/y",
            )
        tags = {"TagSet": [{"Key": "k", "Value": "v"}]}
        s3.put_object_tagging(Bucket=bucket, Key="dir/one ü", Tagging=tags)
    store_parts(s3)
    s3.put_object(Bucket="plain", Key="sealed", Body=SECRET, ServerSideEncryption="AES256")
    rule = {"ID": "r", "Status": "Enabled", "Filter": {"Prefix": "x"}, "Expiration": {"Days": 9}}
    rules: Any = {"Rules": [rule]}
    s3.put_bucket_lifecycle_configuration(Bucket="plain", LifecycleConfiguration=rules)
    iam = client(cloud, "iam")
    iam.create_user(UserName="ann")
    key = iam.create_access_key(UserName="ann")["AccessKey"]
    return {"versions": store_versions(s3), "ann": (key["AccessKeyId"], key["SecretAccessKey"])}


def store_parts(s3: Any) -> None:
    at = {"Bucket": "plain", "Key": "parts"}
    at["UploadId"] = s3.create_multipart_upload(**at)["UploadId"]
    parts = [
        {"PartNumber": number, "ETag": s3.upload_part(**at, PartNumber=number, Body=part)["ETag"]}
        for number, part in enumerate(PARTS, 1)
    ]
    s3.complete_multipart_upload(**at, MultipartUpload={"Parts": parts})


def store_versions(s3: Any) -> list[str]:
    s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    versions = [
        s3.put_object(Bucket="locked", Key="v", Body=content(1000 + number, "v"))["VersionId"]
        for number in range(3)
    ]
    hold = {"Status": "ON"}
    s3.put_object_legal_hold(Bucket="locked", Key="v", VersionId=versions[0], LegalHold=hold)
    s3.delete_object(Bucket="locked", Key="v")
    return versions


def check(cloud: RunningCloud, facts: Facts) -> None:
    """Find all of it, and store something new."""
    s3 = client(cloud, "s3")
    for bucket in BUCKETS:
        for name, size_bytes in SIZES.items():
            found = s3.get_object(Bucket=bucket, Key=f"dir/{name} ü")
            assert found["Body"].read() == content(size_bytes, name), (bucket, name)
            assert (found["Metadata"], found["ContentType"]) == ({"a": "b c"}, "x/y")
        tags = s3.get_object_tagging(Bucket=bucket, Key="dir/one ü")["TagSet"]
        assert tags == [{"Key": "k", "Value": "v"}]
        assert s3.list_objects_v2(Bucket=bucket, Prefix="dir/")["KeyCount"] == len(SIZES)
    parts = s3.get_object(Bucket="plain", Key="parts")["Body"].read()
    assert parts == b"".join(PARTS)
    assert s3.get_object(Bucket="plain", Key="sealed")["Body"].read() == SECRET
    rules = s3.get_bucket_lifecycle_configuration(Bucket="plain")["Rules"]
    assert [rule["ID"] for rule in rules] == ["r"]
    check_versions(s3, facts["versions"])
    person = client(cloud, "sts", tuple(facts["ann"])).get_caller_identity()
    assert person["Arn"].endswith("user/ann")
    s3.put_object(Bucket="plain", Key="new", Body=b"new")
    assert s3.get_object(Bucket="plain", Key="new")["Body"].read() == b"new"


def check_versions(s3: Any, versions: list[str]) -> None:
    for number, version in enumerate(versions):
        found = s3.get_object(Bucket="locked", Key="v", VersionId=version)["Body"].read()
        assert found == content(1000 + number, "v")
    assert len(s3.list_object_versions(Bucket="locked")["DeleteMarkers"]) == 1
    with pytest.raises(ClientError, match="AccessDenied"):
        s3.delete_object(Bucket="locked", Key="v", VersionId=versions[0])
