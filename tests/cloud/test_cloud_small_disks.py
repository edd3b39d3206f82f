"""Real file systems that fill up or disappear, for devices and for their indexes."""

import json
import os
import shutil
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from botocore.exceptions import ClientError

from tests.cloud.running_cloud import wait_for
from tests.cloud.swift_client import SwiftClient
from tests.cloud.test_cloud_full_disk import FLAGS, MIB, check, mount_ext4, put_until_full
from tests.cloud.test_cloud_notifications import ARN, receiver, s3_client

pytestmark = [pytest.mark.long, pytest.mark.slow, pytest.mark.sandbox]
STORE = (*FLAGS, "--services", "storage")


def mount(folder, images):
    folder.mkdir(parents=True, exist_ok=True)
    command = mount_ext4(folder, images / f"{folder.name}.image")
    subprocess.run(command, check=True)
    return command


def fill(folder, left_bytes):
    with (folder / "filler").open("wb") as file:
        os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(folder).free - left_bytes)


def checks(cloud):
    return {one["check"] for one in json.loads(cloud.atoll("health", "--json").stdout)["reasons"]}


def succeed(cloud, *words):
    done = cloud.atoll(*map(str, words), patience_s=120)
    assert done.returncode == 0, done.stdout + done.stderr


def refused(call, **arguments):
    began_s = time.monotonic()
    with pytest.raises(ClientError, match="InsufficientStorage"):
        call(**arguments)
    assert time.monotonic() - began_s < 1


def populate(s3, bucket):
    """Return an open upload, and its parts."""
    s3.create_bucket(Bucket=bucket)
    if bucket == "versions":
        s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    if bucket == "events":
        rules = [{"QueueArn": ARN, "Events": ["s3:ObjectCreated:*", "s3:ObjectRemoved:*"]}]
        s3.put_bucket_notification_configuration(
            Bucket=bucket, NotificationConfiguration={"QueueConfigurations": rules}
        )
    for number, size_bytes in enumerate((10, 10, 100_000, 100_000)):
        s3.put_object(Bucket=bucket, Key=str(number), Body=bytes(size_bytes))
    upload = {"Bucket": bucket, "Key": "parts"}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    etag = s3.upload_part(**upload, PartNumber=1, Body=b"part")["ETag"]
    return upload, {"Parts": [{"PartNumber": 1, "ETag": etag}]}


@pytest.mark.parametrize("left_bytes", [6 * MIB, 16384], ids=["floor", "nothing left"])
@pytest.mark.parametrize(("policy", "devices"), [("3", 3), ("ec:2+2", 4)])
def test_all_devices_but_one_are_full(cloud, tmp_path, policy, devices, left_bytes):
    small = [cloud.storage.device(number) for number in range(1, devices)]
    for folder in (cloud.storage.device(0), *small):
        mount(folder, tmp_path)
    with receiver() as hook:
        targets = f's3.notification_targets={{"{ARN}" = "http://127.0.0.1:{hook.port}/"}}'
        cloud.start(*STORE, "--devices", str(devices), "--policy", policy, "--set", targets)
        s3 = s3_client(cloud)
        uploads = {name: populate(s3, name) for name in ("events", "versions", "plain")}
        with SwiftClient(cloud) as swift:
            swift.put("/c", X_Container_Meta_Quota_Bytes="9000000")
            for name in ("a", "b", "segment"):
                assert swift.put(f"/c/{name}", b"data").status == 201
            manifest = b'[{"path": "/c/segment"}]'
            assert swift.request("PUT", "/c/large?multipart-manifest=put", manifest).status == 201
            for folder in small:
                fill(folder, left_bytes)
            for bucket, (upload, parts) in uploads.items():
                for key, size_bytes in (
                    ("3", 300_000),
                    ("new", 9),
                    ("0", 9),
                    ("1", 60_000),
                    ("2", 2 * MIB),
                ):
                    refused(s3.put_object, Bucket=bucket, Key=key, Body=bytes(size_bytes))
                refused(s3.copy_object, Bucket=bucket, Key="new", CopySource=f"{bucket}/2")
                refused(s3.put_object_tagging, Bucket=bucket, Key="0", Tagging={"TagSet": []})
                refused(s3.create_multipart_upload, Bucket=bucket, Key="new")
                refused(s3.upload_part, **upload, PartNumber=2, Body=bytes(300_000))
                refused(s3.complete_multipart_upload, **upload, MultipartUpload=parts)
            refused(s3.create_bucket, Bucket="new")
            answers = swift.put("/c/a", b"new"), swift.post("/c/b"), swift.put("/new")
            assert [one.status for one in answers] == [507] * 3
            assert swift.delete("/c/a").status == 204
            assert (
                swift.request("DELETE", "/c/large?multipart-manifest=delete&async=yes").status
                == 204
            )
            assert b"Deleted: 1" in swift.request("POST", "?bulk-delete", body=b"/c/b").body
            assert swift.delete("/c").status == 204
        for bucket, (upload, _) in uploads.items():
            s3.abort_multipart_upload(**upload)
            assert s3.get_object(Bucket=bucket, Key="0")["Body"].read() == bytes(10)
            s3.delete_object(Bucket=bucket, Key="0")
            listed = s3.list_object_versions(Bucket=bucket)
            versions = [*listed["Versions"], *listed.get("DeleteMarkers", ())]
            names = ("Key", "VersionId") if bucket == "versions" else ("Key",)
            objects = [{name: one[name] for name in names} for one in versions]
            assert "Errors" not in s3.delete_objects(Bucket=bucket, Delete={"Objects": objects})
            wait_for(lambda: len({one["s3"]["object"]["sequencer"] for one in hook.records}) >= 8)
            s3.delete_bucket(Bucket=bucket)
        assert hook.keys() == set("0123")
    assert not s3.list_buckets()["Buckets"]


def test_one_device_is_full_and_one_is_down(cloud, tmp_path):
    mount(cloud.storage.device(1), tmp_path)
    cloud.start(*STORE, "--devices", "3", "--replicas", "3")
    s3 = s3_client(cloud)
    populate(s3, "plain")
    (cloud.storage.device(2) / "failed").write_text("injected")
    wait_for(lambda: "device_down" in checks(cloud))
    fill(cloud.storage.device(1), 6 * MIB)
    refused(s3.put_object, Bucket="plain", Key="0", Body=bytes(300_000))
    assert s3.get_object(Bucket="plain", Key="0")["Body"].read() == bytes(10)
    # The first inline write cannot be undone without a majority, so the full device completes it.
    s3.put_object(Bucket="plain", Key="0", Body=b"first")
    for size_bytes in (300_000, 10, 2 * MIB):
        refused(s3.put_object, Bucket="plain", Key="0", Body=bytes(size_bytes))
    assert s3.get_object(Bucket="plain", Key="0")["Body"].read() == b"first"
    s3.delete_object(Bucket="plain", Key="0")


def test_a_full_index_disk_warns_refuses_and_gets_its_space_back(cloud, tmp_path):
    mount(ssd := tmp_path / "ssd", tmp_path)
    cloud.start(*STORE, "--set", f'device.index_folders=["{ssd}"]')
    with SwiftClient(cloud) as client:
        client.put("/c")
        fill(ssd, 20 * MIB)

        def put(stem):
            with SwiftClient(cloud) as own:
                return put_until_full(own, stem, 4000)

        with ThreadPoolExecutor(4) as pool:
            paths = [path for stored in pool.map(put, "abcd") for path in stored]
        wait_for(lambda: {"index_nearly_full", "device_full"} <= checks(cloud))
        full_bytes = cloud.fleet()["devices"][0]["index_bytes"]
        for path in paths:
            assert client.delete(path).status == 204
        wait_for(lambda: cloud.fleet()["devices"][0]["index_bytes"] < full_bytes / 3)
        assert client.put("/c/later", b"data").status == 201
        check(client, {"/c/later": b"data"})


def test_losing_the_index_disk_is_a_failure_of_its_device(cloud, tmp_path):
    # Unprivileged roles have their own mounts here, and would not see the disk disappear.
    flags = (*STORE, "--devices", "3", "--replicas", "3", "--set", "supervisor.user=root")
    command = mount(ssd := tmp_path / "ssd", tmp_path)
    stored = {f"/c/{size_bytes}": os.urandom(size_bytes) for size_bytes in (10, 50_000, 2 * MIB)}
    cloud.start(*flags)
    with SwiftClient(cloud) as client:
        client.put("/c")
        assert {client.put(*item).status for item in stored.items()} == {201}
    assert cloud.stop() == 0
    assert "reserved space" in cloud.atoll("device", "move-index", "1", str(ssd)).stderr
    cloud.folder.config_file.write_text(f"[device]\nreserve_size_bytes = {4 * MIB}")
    succeed(cloud, "device", "move-index", 1, ssd)
    subprocess.run(["umount", ssd], check=True)
    assert "its index is missing" in cloud.atoll("doctor").stdout
    assert "its index is missing" in cloud.atoll("fsck").stdout
    cloud.start(*flags)
    assert "its index is missing" in cloud.fleet()["devices"][1]["reason"]
    assert not any(ssd.iterdir())
    subprocess.run(command, check=True)
    succeed(cloud, "reload")
    wait_for(lambda: cloud.fleet()["devices"][1]["state"] == "up")
    subprocess.run(["umount", "--lazy", ssd], check=True)
    wait_for(lambda: "device_down" in checks(cloud))
    with SwiftClient(cloud) as client:
        check(client, stored)
    mount(spare := tmp_path / "spare", tmp_path)
    shutil.rmtree(cloud.storage.device(1))
    succeed(cloud, "device", "replace", 1, "--index-folder", spare)
    assert cloud.fleet()["devices"][1]["index_folder"].startswith(str(spare))
    succeed(cloud, "fsck")


def test_listings_move_to_a_new_device_with_its_index_elsewhere(cloud):
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", "/mnt"], check=True)  # open to any user
    cloud.start(*STORE, "--device-class", "hdd", "--set", "storage.write_deadline_s=3")
    with SwiftClient(cloud) as client:
        client.put("/c")
        client.put("/c/o", b"data")
    assert "of class ssd" in cloud.atoll("policy", "listings", "--devices", "ssd").stderr
    succeed(cloud, "device", "add", "--class", "ssd", "--index-folder", "/mnt")
    succeed(cloud, "policy", "listings", "--devices", "ssd")
    assert cloud.fleet()["devices"][1]["index_folder"].startswith("/mnt/")
    wait_for(lambda: not cloud.role("disk-0")["status"]["containers"])
    with SwiftClient(cloud) as client:
        check(client, {"/c/o": b"data"})
