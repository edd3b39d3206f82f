"""`atoll replication` verifies a real MinIO, and repairs either side."""

import pytest

from tests.cloud.running_cloud import wait_for
from tests.cloud.test_cloud_import_minio import ODD_KEYS, upload
from tests.minio_server import minio_server, s3_client

pytestmark = [pytest.mark.long, pytest.mark.process]
ARN, BUCKET, ENABLED = "arn:aws:s3:::plain", {"Bucket": "plain"}, {"Status": "Enabled"}


def contents(s3):
    return [
        (entry["Key"], entry["IsLatest"], hash(s3.get_object(**version(entry))["Body"].read()))
        for entry in s3.list_object_versions(**BUCKET)["Versions"]
    ]


def version(entry):
    return {**BUCKET, "Key": entry["Key"], "VersionId": entry["VersionId"]}


def test_either_side_is_restored(cloud, tmp_path):
    def replication(*arguments, status=0):
        done = cloud.atoll("replication", *arguments)
        assert done.returncode == status, done.stdout + done.stderr

    cloud.start("--workers", "1")
    names = "AWS_ENDPOINT_URL", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"
    here = s3_client(*map(cloud.credentials().get, names))
    with minio_server(tmp_path / "minio") as minio:
        there = minio.client()
        for s3 in here, there:
            s3.create_bucket(**BUCKET)
            s3.put_bucket_versioning(**BUCKET, VersioningConfiguration=ENABLED)
        (tmp_path / "secret").write_text(minio.secret)
        key = "--user", minio.access_key, "--secret-file", str(tmp_path / "secret")
        replication("add-target", ARN, f"{minio.url}/plain", *key)
        rule = {**ENABLED, "Priority": 1, "Filter": {}, "DeleteMarkerReplication": ENABLED}
        rules = {"Role": "", "Rules": [rule | {"Destination": {"Bucket": ARN}}]}
        here.put_bucket_replication(**BUCKET, ReplicationConfiguration=rules)
        for number, name in enumerate([*ODD_KEYS, "twice", "twice", "deleted"]):
            here.put_object(**BUCKET, Key=name, Body=b"" if name[-1] == "/" else b"%d" % number)
        here.delete_object(**BUCKET, Key="deleted")
        here.put_object(**BUCKET, Key="kms", Body=b"secret", ServerSideEncryption="aws:kms")
        upload(here, "parts")
        wait_for(lambda: not cloud.atoll("replication", "verify").returncode)
        expected = contents(here)
        for lost, flags in (there, ()), (here, ("--pull",)):
            listing = lost.list_object_versions(**BUCKET)
            for entry in listing["Versions"] + listing["DeleteMarkers"]:
                lost.delete_object(**version(entry))
            replication("verify", status=1)
            replication("resync", *flags)
            replication("verify")
            assert contents(here) == contents(there) == expected
