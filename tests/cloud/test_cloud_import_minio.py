"""A real MinIO is imported while a client reads and writes through Atoll with its old key."""

import json
import random
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from botocore.exceptions import ClientError

from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.cloud.swift_client import SwiftClient
from tests.distinct import distinct_bytes
from tests.minio_server import Minio, minio_server, s3_client
from tests.tiers import needs

pytestmark = pytest.mark.long
MIB = 2**20
KEYS = [f"dir{number % 3}/{number:03}" for number in range(120)]
ODD_KEYS = ["a b+c%d", "dir0.", "folder/", "é/ü?#&"]
SECRET = "secret-of-a-user"
POLICY = {
    "Version": "2012-10-17",
    "Statement": [
        {
            "Effect": "Allow",
            "Action": ["s3:GetObject", "s3:DeleteObject", "s3:ListBucket"],
            "Resource": ["arn:aws:s3:::history/*"],
        }
    ],
}


@pytest.fixture
@needs("process")
def minio(tmp_path: Path) -> Iterator[Minio]:
    with minio_server(tmp_path / "minio") as server:
        fill(server.client())
        add_users(server)
        yield server


def upload(s3: Any, key: str, **more: Any) -> None:
    names = {"Bucket": "plain", "Key": key}
    names["UploadId"] = s3.create_multipart_upload(**names, **more)["UploadId"]
    parts = []
    for number, size in enumerate((6 * MIB, 5 * MIB, 7), 1):
        body = random.Random(number).randbytes(size)
        etag = s3.upload_part(**names, PartNumber=number, Body=body)["ETag"]
        parts.append({"PartNumber": number, "ETag": etag})
    s3.complete_multipart_upload(**names, MultipartUpload={"Parts": parts})


def fill(s3: Any) -> None:
    s3.create_bucket(Bucket="plain")
    s3.create_bucket(Bucket="history")
    s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    for key in KEYS + ODD_KEYS:
        body = b"" if key.endswith("/") else distinct_bytes(3000 * len(key.encode()), seed=key)
        s3.put_object(Bucket="plain", Key=key, Body=body, Tagging="k=v", Metadata={"m": "1"})
    upload(s3, "parts")
    upload(s3, "sealed-parts", ServerSideEncryption="AES256")
    s3.put_object(Bucket="plain", Key="sealed", Body=b"s" * 99, ServerSideEncryption="AES256")
    s3.put_object(Bucket="plain", Key="kms", Body=b"k" * 99, ServerSideEncryption="aws:kms")
    s3.put_object(Bucket="history", Key=KEYS[0], Body=b"before versioning")
    s3.put_bucket_versioning(Bucket="history", VersioningConfiguration={"Status": "Enabled"})
    for number, key in enumerate(KEYS[:30] * 3):
        s3.put_object(Bucket="history", Key=key, Body=b"%d" % number, ContentType="text/plain")
        if number % 7 == 0:
            s3.delete_object(Bucket="history", Key=key)
    rule = {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 2}}
    lock = {"ObjectLockEnabled": "Enabled", "Rule": rule}
    s3.put_object_lock_configuration(Bucket="locked", ObjectLockConfiguration=lock)
    s3.put_object(Bucket="locked", Key="default", Body=b"1")
    s3.put_object(
        Bucket="locked",
        Key="held",
        Body=b"2",
        ObjectLockLegalHoldStatus="ON",
        ObjectLockMode="COMPLIANCE",
        ObjectLockRetainUntilDate=datetime.now(UTC).replace(microsecond=0) + timedelta(days=9),
    )
    s3.put_bucket_tagging(Bucket="plain", Tagging={"TagSet": [{"Key": "team", "Value": "x"}]})


def add_users(minio: Minio) -> None:
    (minio.folder / "policy.json").write_text(json.dumps(POLICY))
    for command in (
        "anonymous set download m/locked",
        "ilm rule add --expire-days 300 --prefix tmp/ m/plain",
        "admin policy create m cleaner policy.json",
        f"admin user add m alice {SECRET}",
        f"admin user add m bob {SECRET}",
        "admin group add m devs alice",
        "admin policy attach m readwrite --group devs",
        "admin policy attach m cleaner --user bob",
        f"admin user svcacct add m alice --access-key app --secret-key {SECRET}",
        f"admin user svcacct add m alice --access-key job --secret-key {SECRET}",
        "admin user svcacct edit m job --policy policy.json",
        "admin cluster iam export m",
    ):
        minio.mc(*command.split())


def code_of(call: Any, **parameters: Any) -> str:
    try:
        call(**parameters)
    except ClientError as error:
        return str(error.response["Error"]["Code"])
    return "allowed"


def rights(url: str, key: str, version: str) -> list[str]:
    def ask(operation: str, **parameters: Any) -> str:
        # MinIO sometimes drops a connection after an answer, so each request gets its own.
        return code_of(getattr(s3_client(url, key, SECRET), operation), **parameters)

    old = {"Bucket": "history", "Key": KEYS[1]}
    return [
        ask("list_objects_v2", Bucket="history"),
        ask("list_objects_v2", Bucket="plain"),
        ask("list_object_versions", Bucket="history"),
        ask("get_object", **old, VersionId=version),
        ask("get_object", Bucket="plain", Key="sealed"),
        ask("delete_object", **old, VersionId="00000000-0000-4000-8000-000000000000"),
    ]


def history(s3: Any, bucket: str) -> dict[str, list[dict[str, Any]]]:
    """Return all that clients see of the versions of each name; delete markers come last."""
    names: dict[str, list[dict[str, Any]]] = {}
    for page in s3.get_paginator("list_object_versions").paginate(Bucket=bucket, MaxKeys=50):
        for line in page.get("Versions", []) + page.get("DeleteMarkers", []):
            view = {name: line.get(name) for name in ("VersionId", "LastModified", "ETag")}
            if "ETag" in line and "Size" in line:
                which = {"Bucket": bucket, "Key": line["Key"], "VersionId": line["VersionId"]}
                answer = s3.get_object(**which)
                view["Body"] = answer["Body"].read()
                shown = ("ObjectLock", "Metadata", "ContentType")
                view |= {name: answer[name] for name in answer if name.startswith(shown)}
                if until := view.get("ObjectLockRetainUntilDate"):
                    view["ObjectLockRetainUntilDate"] = until.replace(microsecond=0)
                view["Tags"] = s3.get_object_tagging(**which)["TagSet"]
            names.setdefault(line["Key"], []).append(view)
    return {key: sorted(views, key=lambda view: "Body" not in view) for key, views in names.items()}


class CheckingClient:
    """Reads and changes the bucket "plain", and compares every answer with a model."""

    def __init__(self, s3: Any, before: dict[str, list[dict[str, Any]]]) -> None:
        self._s3 = s3
        self._random = random.Random(1)
        self.contents = {key: views[0]["Body"] for key, views in before.items()}
        self.changed: set[str] = set()

    def step(self) -> None:
        s3, key, action = self._s3, self._random.choice(KEYS), self._random.random()
        which = {"Bucket": "plain", "Key": key}
        if action < 0.3:
            self.changed.add(key)
        if action < 0.1:
            self.contents[key] = self._random.randbytes(9)
            s3.put_object(**which, Body=self.contents[key])
        elif action < 0.2 or (action < 0.3 and key not in self.contents):
            self.contents.pop(key, None)
            s3.delete_object(**which)
        elif action < 0.3:
            s3.put_object_tagging(**which, Tagging={"TagSet": [{"Key": "new", "Value": "1"}]})
        elif action < 0.4:
            pages = s3.get_paginator("list_objects_v2").paginate(Bucket="plain", MaxKeys=70)
            assert [line["Key"] for line in pages.search("Contents")] == sorted(self.contents)
        elif key in self.contents:
            assert s3.get_object(**which)["Body"].read() == self.contents[key]
        else:
            assert code_of(s3.get_object, **which) == "NoSuchKey"


def test_minio_is_imported_while_a_client_uses_its_old_keys(
    cloud: RunningCloud, minio: Minio, tmp_path: Path
) -> None:
    def state() -> dict[str, Any]:
        return dict(json.loads(cloud.atoll("import", "status", "old", "--json").stdout))

    cloud.folder.root.mkdir()
    cloud.folder.config_file.write_text("[storage]\nkeeper_operations_per_s_max = 40\n")
    cloud.start("--workers", "2")
    url, old = cloud.credentials()["AWS_ENDPOINT_URL"], minio.client()
    before = {bucket: history(old, bucket) for bucket in ("plain", "history", "locked")}
    (tmp_path / "secret").write_text(f"{minio.secret}\n")
    run = ["import", "run", "old", "--from", minio.url, "--user", minio.access_key]
    run += ["--secret-file", str(tmp_path / "secret")]
    export = ("--iam-export", str(minio.folder / "m-iam-info.zip"))
    plan = json.loads(cloud.atoll(*run, *export, "--plan", "--json").stdout)
    views = [view for names in before.values() for views in names.values() for view in views]
    assert plan["new_bytes"] == sum(len(view.get("Body", b"")) for view in views)
    assert plan["iam"]["keys"] == ["alice", "app", "bob", "job"]
    others = [text for text in plan["omissions"] if "administration of MinIO" not in text]
    assert all("additional checksums" in text for text in others), "boto3 adds them by default"

    assert cloud.atoll("keeper", "pause", "importer").returncode == 0
    started = cloud.atoll(*run, "--iam", "--no-wait")
    assert started.returncode == 0, started.stderr
    new = s3_client(url, "app", SECRET)
    assert {bucket: history(new, bucket) for bucket in before} == before, "all falls through"
    version = before["history"][KEYS[1]][0]["VersionId"]
    for key in ("alice", "bob", "app", "job"):
        assert rights(url, key, version) == rights(minio.url, key, version), key
    gone = before["history"][KEYS[2]].pop(0)["VersionId"]
    new.delete_object(Bucket="history", Key=KEYS[2], VersionId=gone)

    client = CheckingClient(new, before["plain"])
    assert cloud.atoll("keeper", "resume", "importer").returncode == 0
    wait_for(lambda: state()["copied"])
    assert state()["state"] == "running"
    cloud.kill("keeper")

    def use_until_complete() -> bool:
        for _ in range(60):
            client.step()
        return bool(state()["state"] != "running")

    wait_for(use_until_complete, 120)
    assert (state()["state"], state()["failures"]) == ("complete", [])
    verified = cloud.atoll("import", "run", "old", "--verify")
    assert verified.returncode == 0, verified.stdout + verified.stderr

    root = s3_client(url, minio.access_key, minio.secret)
    after = {bucket: history(root, bucket) for bucket in before}
    assert {key: views[0]["Body"] for key, views in after["plain"].items()} == client.contents
    for key in client.changed:
        assert after["plain"].pop(key, None) != before["plain"].pop(key)
    assert after == before
    check_configuration(old, root)
    check_failures(cloud, old, root)
    assert minio.secret not in cloud.errors


def check_configuration(old: Any, new: Any) -> None:
    for call, bucket, field in (
        ("get_object_lock_configuration", "locked", "ObjectLockConfiguration"),
        ("get_bucket_lifecycle_configuration", "plain", "Rules"),
        ("get_bucket_tagging", "plain", "TagSet"),
        ("get_bucket_versioning", "history", "Status"),
    ):
        assert getattr(new, call)(Bucket=bucket)[field] == getattr(old, call)(Bucket=bucket)[field]
    here, there = (side.get_bucket_policy(Bucket="locked")["Policy"] for side in (new, old))
    assert sorted(here.split('"')[1::2]) == sorted(there.split('"')[1::2]), "the same strings"
    version = new.head_object(Bucket="locked", Key="held")["VersionId"]
    assert code_of(new.delete_object, Bucket="locked", Key="held", VersionId=version) != "allowed"


def check_failures(cloud: RunningCloud, old: Any, new: Any) -> None:
    """An object that cannot be stored is named, and a later run takes it."""
    old.put_object(Bucket="locked", Key="late", Body=b"late")
    differs = cloud.atoll("import", "run", "old", "--verify", "--bucket", "locked")
    assert (differs.returncode, "locked/late" in differs.stdout) == (1, True)
    with SwiftClient(cloud) as swift:
        assert swift.post("/locked", X_Container_Meta_Quota_Bytes="3").status == 204
        failed = cloud.atoll("import", "run", "old", "--bucket", "locked")
        assert (failed.returncode, "not copied: locked/late" in failed.stdout) == (1, True)
        assert cloud.atoll("import", "finish", "old").returncode == 2
        assert swift.post("/locked", X_Container_Meta_Quota_Bytes="").status == 204
    assert cloud.atoll("import", "run", "old").returncode == 0
    assert cloud.atoll("import", "finish", "old").returncode == 0
    assert new.get_object(Bucket="locked", Key="late")["Body"].read() == b"late"
