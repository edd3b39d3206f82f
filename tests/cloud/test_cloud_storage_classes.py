"""An operator adds a cold tier to a running cloud, and a rule moves objects there."""

import json

import pytest

from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.cloud.swift_client import SwiftClient
from tests.cloud.test_cloud_lifecycle import RESTLESS, s3_client
from tests.distinct import distinct_bytes

pytestmark = pytest.mark.long
FLAGS = ("--workers", "1", "--devices", "4", "--device-class", "hdd", *RESTLESS)
QUICK = ("--set", "storage.write_deadline_s=2")
BODY = distinct_bytes(512_000)


def test_objects_move_to_a_policy_that_was_added_later(cloud: RunningCloud) -> None:
    def atoll(*arguments: str) -> str:
        done = cloud.atoll(*arguments)
        assert done.returncode == 0, done.stderr
        return done.stdout

    cloud.start(*FLAGS, *QUICK, "--set", "storage.trash_age_s=1")
    s3, keys = s3_client(cloud), [f"{number:02}" for number in range(20)]
    s3.create_bucket(Bucket="photos")
    for key in keys:
        s3.put_object(Bucket="photos", Key=key, Body=BODY)
    with SwiftClient(cloud) as swift:
        before = swift.head("/photos/00").headers

    atoll("device", "class", "0", "ssd")
    refused = cloud.atoll("policy", "add", "cold=ec:3+1,devices=hdd")
    assert refused.returncode == 2
    assert "needs 4 devices of class hdd; there are 3" in refused.stderr
    atoll("policy", "add", "cold=ec:2+1,devices=hdd,class=GLACIER")
    atoll("policy", "set", "Policy-0", "--devices", "ssd")
    devices = json.loads(atoll("device", "list", "--json"))
    assert [one["class"] for one in devices] == ["ssd", "hdd", "hdd", "hdd"]
    assert "GLACIER" in atoll("policy", "list")
    wait_for(lambda: not any(map(cloud.payload_files, (1, 2, 3))), patience_s=60)
    assert len(cloud.payload_files(0)) == len(keys) + 1  # the rings are an object, too

    def moved() -> int:
        listed = s3.list_objects_v2(Bucket="photos")["Contents"]
        return sum(one["StorageClass"] == "GLACIER" for one in listed)

    transition = {"Days": 0, "StorageClass": "GLACIER"}
    rule = {"Status": "Enabled", "Filter": {}, "Transitions": [transition]}
    s3.put_bucket_lifecycle_configuration(Bucket="photos", LifecycleConfiguration={"Rules": [rule]})
    wait_for(moved, patience_s=30)
    cloud.kill("keeper")
    wait_for(lambda: moved() == len(keys), patience_s=30)
    wait_for(lambda: len(cloud.payload_files(0)) == 1)
    with SwiftClient(cloud) as swift:
        assert all(swift.get(f"/photos/{key}").body == BODY for key in keys)
        after = swift.head("/photos/00").headers
        for name in ("etag", "last-modified", "x-timestamp", "content-length"):
            assert after[name] == before[name]
        cold_bytes = swift.head("").headers["x-account-storage-policy-cold-bytes-used"]
        assert int(cold_bytes) >= len(keys) * len(BODY)  # the killed keeper may have left copies

    def is_whole() -> bool:
        """A write that the kill interrupted may lack copies until the next replication pass."""
        done = cloud.atoll("fsck", "--read-only")
        assert done.returncode in (0, 1), done.stdout + done.stderr
        assert " 0 payloads damaged" in done.stdout
        return done.returncode == 0

    wait_for(is_whole, patience_s=90)
    assert not list(cloud.folder.root.rglob("quarantine/*"))
