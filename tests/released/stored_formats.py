"""The formats that 0.4.0 wrote first, and how their contents are found again.

A cluster has packs with holes, a bucket that was created twice, an encrypted volume, incremental
backups and a cluster setting. Two further clouds are a primary site and its standby.
"""

import json
from contextlib import contextmanager

from tests.cloud.running_cloud import ATOLL, RunningCloud, wait_for
from tests.cloud.volume_commands import qemu_io
from tests.released.stored import client
from tests.released.stored_cluster import CLASSES, FLAGS, WRITES, atoll, check_volume, history

PRIMARY = "127.0.0.1:9101"
SIZES = {"plain": (20_000, 40_000, 300_000), "encrypted": (17_000,)}
PACKED = [
    (f"{class_}/{kind}/{size_bytes}/{number}", size_bytes, number == 1)
    for class_ in CLASSES
    for kind, sizes in SIZES.items()
    for size_bytes in sizes
    for number in range(3)
]
"""The key and size of each object, and whether it is deleted to leave a hole in its pack."""
OPEN = {"Bucket": "twice", "Key": "open"}
TAGS = [{"Key": "generation", "Value": "second"}]
SETTING = "s3.buckets_max"


def numbered(name, size_bytes):
    """Return data in which every 256 bytes differ, but which shrinks in an archive."""
    lines = (f"{name} {offset}".ljust(256) for offset in range(0, size_bytes, 256))
    return "".join(lines).encode()[:size_bytes]


def fill(cloud):
    """Add the new formats to a cluster; return what the checks need."""
    s3 = client(cloud, "s3")
    s3.create_bucket(Bucket="packed")
    for key, size_bytes, _ in PACKED:
        class_, kind, *_ = key.split("/")
        encryption = {"ServerSideEncryption": "AES256"} if kind == "encrypted" else {}
        body = numbered(key, size_bytes)
        s3.put_object(Bucket="packed", Key=key, Body=body, StorageClass=class_, **encryption)
    for key, _, is_deleted in PACKED:
        if is_deleted:
            s3.delete_object(Bucket="packed", Key=key)
    _fill_volumes(cloud)
    atoll(cloud, "config", "set", f"{SETTING}=123")
    return _create_bucket_twice(s3)


def _create_bucket_twice(s3):
    s3.create_bucket(Bucket="twice")
    s3.create_multipart_upload(Bucket="twice", Key="abandoned")
    s3.delete_bucket(Bucket="twice")
    s3.create_bucket(Bucket="twice")
    s3.put_bucket_tagging(Bucket="twice", Tagging={"TagSet": TAGS})
    upload = s3.create_multipart_upload(**OPEN)["UploadId"]
    part = s3.upload_part(**OPEN, UploadId=upload, PartNumber=1, Body=numbered("part", 70_000))
    return {"upload": upload, "etag": part["ETag"]}


def _fill_volumes(cloud):
    """Back up a plain and an encrypted volume twice, so that the second backup has patches."""
    writes = [f"write -P {pattern} {offset} 4k" for offset, pattern in WRITES]
    for name, flags in (("clear", ()), ("secret", ("--encrypted",))):
        atoll(cloud, "volume", "create", name, "--size", "1M", *flags)
        uri = json.loads(atoll(cloud, "volume", "attach", name, "--json"))["uri"]
        for step, commands in enumerate((writes[:20], writes[20:22])):
            qemu_io(uri, *commands)
            atoll(cloud, "volume", "snapshot", name, f"step{step}")
            atoll(cloud, "volume", "backup", f"{name}@step{step}", f"{name}{step}")
        qemu_io(uri, *writes[22:])


def check_objects(cloud, facts):
    s3 = client(cloud, "s3")
    kept = {key: size_bytes for key, size_bytes, is_deleted in PACKED if not is_deleted}
    assert [one["Key"] for one in s3.list_objects_v2(Bucket="packed")["Contents"]] == sorted(kept)
    for key, size_bytes in kept.items():
        assert s3.get_object(Bucket="packed", Key=key)["Body"].read() == numbered(key, size_bytes)
    assert s3.get_bucket_tagging(Bucket="twice")["TagSet"] == TAGS
    assert [one["Key"] for one in s3.list_multipart_uploads(Bucket="twice")["Uploads"]] == ["open"]
    parts = {"Parts": [{"PartNumber": 1, "ETag": facts["etag"]}]}
    s3.complete_multipart_upload(**OPEN, UploadId=facts["upload"], MultipartUpload=parts)
    assert s3.get_object(**OPEN)["Body"].read() == numbered("part", 70_000)
    assert "123" in atoll(cloud, "config", "get", SETTING)


def check_volumes(cloud):
    for name in ("clear", "secret"):
        atoll(cloud, "volume", "restore", f"{name}1", f"{name}-restored")
        check_volume(cloud, f"{name}-restored", WRITES[:22])
        check_volume(cloud, f"{name}@step0", WRITES[:20])
        check_volume(cloud, name, WRITES)


@contextmanager
def running_sites(folder, program=ATOLL):
    """Yield the primary and the standby; end both with SIGKILL."""
    primary, standby = RunningCloud(folder / "primary"), RunningCloud(folder / "standby")
    primary.program = standby.program = program
    try:
        primary.start(*FLAGS, "--listen", PRIMARY)
        standby.start(*FLAGS)
        yield primary, standby
    finally:
        primary.end()
        standby.end()


def _clients(primary, standby):
    """Return an S3 client of each site; the primary's key is valid at both."""
    known = primary.credentials()
    key = known["AWS_ACCESS_KEY_ID"], known["AWS_SECRET_ACCESS_KEY"]
    return client(primary, "s3"), client(standby, "s3", key)


def _write_and_follow(primary, standby, keys):
    source, copy = _clients(primary, standby)
    for key in keys:
        source.put_object(Bucket="followed", Key=key, Body=numbered(key, 30_000))
    wait_for(lambda: "complete up to" in atoll(standby, "site", "status", node=None), 120)
    wait_for(lambda: history(copy, "followed") == history(source, "followed"), 120)


def fill_sites(primary, standby):
    """Let a standby follow; return what the check needs."""
    s3, token = client(primary, "s3"), primary.folder.root.with_name("token")
    s3.create_bucket(Bucket="followed")
    s3.put_bucket_versioning(Bucket="followed", VersioningConfiguration={"Status": "Enabled"})
    token.write_text(atoll(primary, "site", "token", node=None))
    atoll(standby, "site", "follow", f"http://{PRIMARY}", "--token-file", token, node=None)
    token.unlink()
    _write_and_follow(primary, standby, ["a", "b", "a"])
    return history(s3, "followed")


def check_sites(primary, standby, facts):
    """The standby has its copy, goes on following, and can take over."""
    _, copy = _clients(primary, standby)
    assert history(copy, "followed") == facts
    _write_and_follow(primary, standby, ["c"])
    atoll(standby, "site", "promote", node=None)
    copy.put_object(Bucket="followed", Key="d", Body=numbered("d", 30_000))
    for key in "abcd":
        assert copy.get_object(Bucket="followed", Key=key)["Body"].read() == numbered(key, 30_000)
